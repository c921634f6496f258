package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// offerWait is how long a stop check waits for a node that can archive. A node repeats its test of the store only after archiver.OfferTime.
	offerWait = archiver.OfferTime + 4*archiver.DutyInterval
	// offerPollInterval is how often it asks.
	offerPollInterval = 250 * time.Millisecond
)

// archiveStopCheck finds out whether the bound on loss would stop the writes without one node.
type archiveStopCheck struct {
	n    *Node
	node string // the one that is to stop
}

// whyNeeded returns why the others could not meet the bound, or "". It takes at most half of the caller's time.
func (c archiveStopCheck) whyNeeded(ctx context.Context) string {
	wait := offerWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	for began := time.Now(); c.boundIsMet(); {
		others := c.n.askMembers(ctx, archiveRequest{Seek: true})
		if others[c.node].Status == nil { // it is down or has no archive, so the bound is met without it
			return ""
		}
		delete(others, c.node)
		if lacking := withoutArchive(others); len(lacking) > 0 { // as the leader, such a node would appoint no other
			return c.objection("these nodes have no --archive: " + strings.Join(lacking, ", "))
		}
		answers := slices.Collect(maps.Values(others))
		if slices.ContainsFunc(answers, func(a archiveAnswer) bool { return a.Able }) {
			return ""
		}
		if time.Since(began) < wait && backoff.Sleep(ctx, offerPollInterval) {
			continue
		}
		if slices.ContainsFunc(answers, archivesWell) { // the archiving node makes no offer
			return ""
		}
		return c.objection("no other node has shown that it can write to the archive")
	}
	return ""
}

// boundIsMet reports whether the writes depend on the archive, and have not stopped already.
func (c archiveStopCheck) boundIsMet() bool {
	status := c.n.site.Status()
	enforced := status.Role == base.SitePrimary && c.n.site.StoredMaxLag() > 0 && !status.MaxLagSuspended
	return enforced && !status.LagExceeded
}

func (c archiveStopCheck) objection(cause string) string {
	return fmt.Sprintf("the bound on loss could stop all writes without %s, because %s; correct that, or run cachectl archive max-lag suspend", c.node, cause)
}

// withoutArchive returns the nodes that have no archive, in order.
func withoutArchive(answers map[string]archiveAnswer) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(answers)), func(node string) bool { return answers[node].Status != nil })
}

// archivesWell reports whether an answer is that of the archiving node, and shows no problem.
func archivesWell(a archiveAnswer) bool {
	return a.Status.Node != "" && a.Status.LastError == "" && !a.Stalled && a.Status.Lag < archiver.OfferTime
}
