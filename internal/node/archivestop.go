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
	// offerWait is how long a stop check waits for another node to show that it can archive. A node repeats its test of the object
	// store only after archiver.OfferTime.
	offerWait = archiver.OfferTime + 4*archiver.DutyInterval
	// offerPollInterval is how often the stop check asks the other nodes during that wait.
	offerPollInterval = 250 * time.Millisecond
)

// archiveStopCheck finds out whether stopping a node would leave no node able to archive, so that the bound on loss would stop all writes.
type archiveStopCheck struct {
	n    *Node
	node string // the node to be stopped
}

// whyNeeded returns why the other nodes could not meet the bound on loss without c.node, or "" if they could. It waits for at most half
// of the time that ctx has left.
func (c archiveStopCheck) whyNeeded(ctx context.Context) string {
	wait := offerWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	for began := time.Now(); c.boundIsMet(); {
		others := c.n.askMembers(ctx, archiveRequest{Seek: true})
		if others[c.node].Status == nil { // the node is down or has no archive, so the bound is already met without it
			return ""
		}
		delete(others, c.node)
		if lacking := withoutArchive(others); len(lacking) > 0 { // if such a node led the catalog, it would appoint no node to archive
			return c.objection("these nodes have no --archive: " + strings.Join(lacking, ", "))
		}
		answers := slices.Collect(maps.Values(others))
		if slices.ContainsFunc(answers, func(a archiveAnswer) bool { return a.Able }) {
			return ""
		}
		if time.Since(began) < wait && backoff.Sleep(ctx, offerPollInterval) {
			continue
		}
		if slices.ContainsFunc(answers, archivesWell) { // a node that is already archiving does not report Able
			return ""
		}
		return c.objection("no other node has shown that it can write to the archive")
	}
	return ""
}

// boundIsMet reports whether the bound on loss is enforced and currently met. Only then can stopping a node cause writes to stop.
func (c archiveStopCheck) boundIsMet() bool {
	status := c.n.site.Status()
	enforced := status.Role == base.SitePrimary && c.n.site.StoredMaxLag() > 0 && !status.MaxLagSuspended
	return enforced && !status.LagExceeded
}

func (c archiveStopCheck) objection(cause string) string {
	return fmt.Sprintf("the bound on loss could stop all writes without %s, because %s; correct that, or run cachectl archive max-lag suspend", c.node, cause)
}

// withoutArchive returns the sorted IDs of the nodes that have no archive.
func withoutArchive(answers map[string]archiveAnswer) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(answers)), func(node string) bool { return answers[node].Status != nil })
}

// archivesWell reports whether a response comes from the archiving node and shows no problem.
func archivesWell(a archiveAnswer) bool {
	return a.Status.Node != "" && a.Status.LastError == "" && !a.Stalled && a.Status.Lag < archiver.OfferTime
}
