package replication

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
)

// RequestBytes returns about how many bytes the request IDs of this node's replicas take. With resample, it reads a few requests
// of each shard for their size. Otherwise it does no I/O.
func (h *Host) RequestBytes(resample bool) (bytes int64) {
	for _, s := range h.Shards {
		if r := s.Replica(); r != nil {
			if resample {
				r.Machine.SampleRequests()
			}
			bytes += r.Machine.RequestBytes()
		}
	}
	return bytes
}

// SetRequestsFull sets whether request IDs have used up the space that this node allows them.
func (h *Host) SetRequestsFull(full bool) { h.requestsFull.Store(full) }

// RequestsFull returns the value that SetRequestsFull has set.
func (h *Host) RequestsFull() bool { return h.requestsFull.Load() }

// SetClusterRequestsFull sets whether request IDs have used up their space on so many nodes that all nodes must refuse new IDs.
func (h *Host) SetClusterRequestsFull(full bool) { h.clusterRequestsFull.Store(full) }

// admitRequest prepares a transaction with a request ID. Before base.Format070, it clears Txn.Home, which older formats cannot
// store. From that format on, it refuses a new caller-supplied ID while there is no room for IDs. Retries are still accepted.
func (h *Host) admitRequest(ctx context.Context, txn *logentry.Txn) error {
	if !h.UsesFormat(base.Format070) {
		txn.Home = 0
		return nil
	}
	full := h.requestsFull.Load() || h.clusterRequestsFull.Load()
	if !full || base.IsGenerated(txn.Request) {
		return nil
	}
	home := h.Shards[txn.Parts[txn.Anchor].Shard].List[:]
	earlier, err := h.findRequest(ctx, txn.Request, home, reads.Local{}, func(*logentry.Remembered) bool { return true })
	if err == nil && earlier == nil {
		err = fmt.Errorf("%w: retained request IDs take half of a disk, or 256 MiB of a cache in memory, so writes with a new ID are "+
			"rejected; lower Requests.Retention (--request-id-retention, and cachectl settings in a cluster), or add disk space", base.ErrNoSpace)
	}
	if err != nil {
		return inflight.NotApplied(err)
	}
	return nil
}
