package replication

import "sync/atomic"

// Shortcuts counts how often the transactions of a node took an optional fast path. Fault-injection tests use the counts to show
// that they exercise those paths.
type Shortcuts struct {
	FilteredIDs       int64 // request IDs that the filters of the current replicas recognized as new without a read
	UnconfirmedReruns int64 // reruns without a read barrier
	HeldCommits       int64 // commits that held their keys in the node's queue before any conflict of their own
	EarlyHandovers    int64 // standalone commits whose successors ran before the sync
}

// shortcutCounters holds the counters of Shortcuts that the Host maintains itself.
type shortcutCounters struct {
	unconfirmedReruns atomic.Int64
	heldCommits       atomic.Int64
}

// Shortcuts returns the counts since the Host was opened.
func (h *Host) Shortcuts() Shortcuts {
	s := Shortcuts{
		UnconfirmedReruns: h.shortcuts.unconfirmedReruns.Load(),
		HeldCommits:       h.shortcuts.heldCommits.Load(),
		EarlyHandovers:    h.updateQueue.Handovers(),
	}
	for _, shard := range h.Shards {
		if r := shard.Replica(); r != nil {
			s.FilteredIDs += r.Machine.FilteredIDs()
		}
	}
	return s
}
