package replication

import "sync/atomic"

// Shortcuts counts how often the transactions of a node took paths that only save work. Campaigns use it to show that they cover them.
type Shortcuts struct {
	FilteredIDs       int64 // request IDs that the present replicas knew to be new without a read
	UnconfirmedReruns int64 // reruns without a read barrier
	HeldCommits       int64 // commits that held their keys in the node's queue before any conflict of their own
	EarlyHandovers    int64 // standalone commits whose successors ran before the sync
}

// shortcutCounters has those counts of Shortcuts that the Host keeps itself.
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
