package alerting

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// failoverLag is the lag, beyond two intervals, that is normal during a failover.
	failoverLag = 3 * time.Second
	// backlogShare is the fraction of the history's size limit at which the backlog is at risk. It is low because a full history can
	// drop half of its changes at once.
	backlogShare = 0.25
)

// Backlog describes the changes that wait in the watch history until they are archived.
type Backlog struct {
	Interval time.Duration // between uploads
	Shards   int           // the number of shards of the whole cache
	MaxBytes int64         // History.MaxBytes
	// Bytes returns the size of the backlog in each shard that has a replica on this node.
	Bytes func() []int64
}

// Message returns an alert if the size limit of the history is about to drop changes that are not archived, or else "".
// Under heavy writes, that happens before the lag alone raises an alert.
func (b Backlog) Message(status base.ArchiveStatus) string {
	if status.Node == "" || status.Version == 0 || status.Lag <= failoverLag+2*b.Interval {
		return ""
	}
	var used int64
	switch sizes := b.Bytes(); {
	case len(sizes) == b.Shards: // this node has all shards, which share the limit
		for _, size := range sizes {
			used += size
		}
	case len(sizes) > 0: // each shard gets an equal part of the limit, so the fullest one decides
		used = slices.Max(sizes) * int64(b.Shards)
	}
	if float64(used) < backlogShare*float64(b.MaxBytes) {
		return ""
	}
	return fmt.Sprintf("the archive is %v behind, and the waiting changes fill %d%% of the history, so a gap is near: %s",
		status.Lag.Round(time.Second), min(100*used/b.MaxBytes, 100), cmp.Or(status.LastError, "uploads are slow or blocked"))
}
