package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/journal"
)

// deletedRanges summarizes the range deletions of one call.
type deletedRanges struct {
	first base.Range
	count int
}

// noteDeletion adds range deletions that ended with err to the event log, unless they were certainly not applied. The keys come last
// in the message, after ": ", so that hideRanges can remove them. restoreTo is the version to which a restore undoes the deletions, or 0
// if it is unknown.
func (n *Node) noteDeletion(d deletedRanges, restoreTo base.Version, err error) {
	if d.count == 0 || err != nil && !outcomeUnknown(err) {
		return
	}
	what := "deleted a range"
	if d.count > 1 {
		what = fmt.Sprintf("deleted %d ranges", d.count)
	}
	if err != nil {
		what = "may have " + what
	}
	by := process
	if n.who != nil {
		by = n.who.principal.Name
	}
	at := n.cfg.Clock()
	if n.cfg.Archive.Store == nil {
		restoreTo = 0
	}
	if restoreTo != 0 {
		what += fmt.Sprintf(" (restore to version %d)", restoreTo)
		if restoreTo.Time().Before(at) {
			at = restoreTo.Time() // a restore to the event's time must not include the deletion either
		}
	}
	n.journal.Add(base.ClusterEvent{
		At: at, Node: n.id, Kind: journal.KindDeleteRange, By: by, Message: fmt.Sprintf("%s: %v", what, d.first), RestoreTo: restoreTo,
	})
}

// versionBefore returns the version just before commit. It returns 0 if commit is 0, which means unknown.
func versionBefore(commit base.Version) base.Version { return max(commit, 1) - 1 }

// restorePointTimeout bounds the search for a restore point, so that an unavailable Raft group delays the deletion in the other groups
// only briefly.
const restorePointTimeout = 3 * time.Second

// deleteRange deletes a range. Even with an error, it returns the version to which a restore undoes the deletion, or 0 if that is unknown.
func (n *Node) deleteRange(ctx context.Context, r base.Range, id base.RequestID) (restoreTo base.Version, _ error) {
	if _, single := r.SinglePrimary(); single {
		commit, err := n.host.DeleteInPrimary(ctx, r, id)
		return versionBefore(commit), err
	}
	if n.cfg.Archive.Store != nil {
		timeout := restorePointTimeout
		if deadline, ok := ctx.Deadline(); ok {
			timeout = min(timeout, time.Until(deadline)/2)
		}
		bounded, cancel := context.WithTimeout(ctx, timeout)
		restoreTo, _ = n.host.RestorePoint(bounded) // ignore the error: the deletion must still work, such as on a full disk
		cancel()
	}
	return restoreTo, n.host.DeleteRange(ctx, r, id)
}

// hideRanges removes the keys from the messages of range deletion events.
func hideRanges(list []base.ClusterEvent) {
	for i := range list {
		if list[i].Kind == journal.KindDeleteRange {
			list[i].Message, _, _ = strings.Cut(list[i].Message, ": ")
		}
	}
}
