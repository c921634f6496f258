package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// watchInterval is the time between two rounds of the alert loop.
const watchInterval = time.Second

// The names of the alerts.
const (
	alertDisk     = "disk_space"
	alertFenced   = "storage_failed"
	alertDamaged  = "data_damaged"
	alertRepaired = "file_repaired"
	alertKey      = "master_key"
	alertAhead    = "versions_ahead"
)

// roundsPerMinute is the number of rounds of the alert loop per minute. Slowly changing state, such as the certificate, is checked
// only once in that many rounds.
const roundsPerMinute = 60

// refireRounds is the number of rounds within which an alert from before the restart must fire again. Otherwise it counts as resolved.
const refireRounds = 5 * roundsPerMinute

// aheadAlarm is how far versions may run ahead of real time without an alert. Some lead is normal: the clocks in a cluster differ,
// and a restarted node begins a few milliseconds ahead.
const aheadAlarm = 2 * time.Second

// watch is the alert loop. Until ctx ends, it periodically checks this node and raises or clears alerts. It is unrelated to the
// watches of keys, which are in changes.go.
func (n *Node) watch(ctx context.Context) {
	n.cfg.Logger.Info("cache opened", "node", n.id, "directory", n.cfg.Dir, "shards", n.host.NumShards())
	defer n.cfg.Logger.Info("closing cache", "node", n.id)
	if n.cfg.Dir == "" && !n.cfg.noReplicas() {
		n.cfg.Logger.Warn("Options.Dir is empty: data is kept in memory only and will be lost on close")
	}
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	limits, seen := alerting.New(n.cfg.Alerts, n.metrics, time.Now()), &clusterTracker{}
	var saver sync.WaitGroup // the event log is saved in its own goroutine, so that a hanging disk does not stop this loop
	defer saver.Wait()
	saver.Go(func() { n.journal.Run(ctx) })
	var certificateErr error
	var exhausted time.Time
	for round := 0; ; round++ {
		if round%roundsPerMinute == 0 {
			certificateErr = n.certificate.Check(certificateErr)
			n.backupKeys.UpdateAlert()
			if n.member != nil {
				n.member.peers.ForgetGone(n.member.cluster.Participants())
			}
			n.checkWatches()
			n.checkDroppedRequests()
			if round > 0 { // in the first round, no token has been used yet
				n.checkTokenExpiry(n.host.Wall())
			}
		}
		if round == refireRounds {
			n.journal.ResolveEarlierAlerts(n.metrics.Alerts)
		}
		exhausted = n.checkDescriptors(exhausted)
		n.updateAlerts()
		n.checkRequestSpace(round%roundsPerMinute == 0)
		n.startTableWork(ctx, round > 0 && round%roundsPerMinute == 0)
		limits.Evaluate(time.Now(), n.sample(round, seen))
		select {
		case <-ctx.Done():
			n.checkFenced() // the application may close a failed node before the next case is selected
			return
		case <-n.life.Tripped():
			n.updateAlerts()
			<-ctx.Done()
			return
		case <-ticker.C:
		}
	}
}

// updateAlerts runs the checks that are due in every round of the alert loop.
func (n *Node) updateAlerts() {
	if n.member != nil && n.member.port != nil {
		n.member.port.Recheck() // drops the connections of nodes that have been removed
	}
	n.checkClockAhead()
	n.checkUpgrade()
	n.updateSiteAlerts()
	n.checkCallbacks()
	if n.checkFenced() {
		return
	}
	hang, hangs := n.store.Watchdog().Check()
	n.alert(alerting.DiskHangs, hang.String(), hangs)
	damage, repaired := n.store.Damage(), n.store.Findings().Repaired()
	n.alert(alertDamaged, damage, damage != "")
	n.alert(alertRepaired, "the file "+repaired+" was deleted or corrupted while the node was running, and has been rewritten from memory", repaired != "")
	if n.member != nil {
		n.host.Checker.Alerts(n.alert)
	}
	err := n.host.Writable()
	switch {
	case err == nil:
		n.metrics.Clear(alertDisk)
	case lacksDescriptors(err): // see checkDescriptors
	case n.store.Err() == nil && base.Retryable(err):
		n.metrics.Raise(alertDisk, "writes are rejected until disk space is available: "+err.Error())
	}
}

// checkFenced reports whether the node's storage has failed, and raises the alert if so.
func (n *Node) checkFenced() bool {
	err := n.life.Err()
	failed := err != nil && !errors.Is(err, base.ErrClosed) && !errors.Is(err, base.ErrRemoved) && !errors.Is(err, base.ErrInUse)
	if failed {
		n.metrics.Raise(alertFenced, "storage failed and this node has stopped serving; replace the disk or restore a backup: "+err.Error())
	}
	return failed
}

// sample measures the values that have alert thresholds, and records changes of the cluster as events.
func (n *Node) sample(round int, seen *clusterTracker) alerting.Sample {
	var p metrics.Parts
	n.measure(&p)
	n.diskWaits.Store(int64(p.DiskWaits))
	s := alerting.Sample{
		SlowSyncs: p.SlowSyncs, SyncTail: p.SyncTail, Stalled: p.Work.Store.Stalled + p.Work.RaftLog.Stalled, Held: p.Work.Store.Held(), Applied: n.applying.add(p.Work),
		Shards: n.host.NumShards(), LeaderChanges: p.LeaderChanges - p.LeaderTransfers,
		Copies: alerting.Copies{Sending: p.Work.Sending, Limited: p.Work.Limited, Bytes: p.Work.CopyBytes},
	}
	leads := 0
	for _, r := range p.Shards {
		if !r.HasLeader {
			s.Leaderless++
		}
		if r.Leads {
			leads++
		}
	}
	seen.recordChanges(n, leads)
	if round%roundsPerMinute == 0 {
		_, s.FreeBytes = n.store.Sizes()
	}
	if n.member != nil {
		s.Lags, s.MoreGroups, s.Copies.Shards = n.member.cluster.Lags(), n.member.cluster.MoreGroups, n.member.cluster.Copying()
	}
	return s
}

// checkClockAhead raises an alert while versions are ahead of real time, which happens after a clock was temporarily set into the future.
func (n *Node) checkClockAhead() {
	ahead := n.host.ClockAhead()
	if ahead < aheadAlarm {
		n.metrics.Clear(alertAhead)
		return
	}
	n.metrics.Raise(alertAhead, fmt.Sprintf("a clock was temporarily ahead: versions and expiry times are %v ahead of real time, and keys due to expire in "+
		"that window have expired early; new TTLs are not affected", ahead.Round(time.Second)))
}
