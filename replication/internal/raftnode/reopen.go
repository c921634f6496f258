package raftnode

import (
	"reflect"
	"sync"

	"github.com/distributedcache/cache/internal/base"
)

// reopenLog makes the entries before the snapshot available to a replica that was just restarted.
// dragonboat restarts a log after its snapshot, although the log store still has earlier entries.
// Without them, a leader would send a snapshot to each node that was stopped a moment before the
// others, instead of a few entries.
//
// The first stored entry becomes dragonboat's marker, of which only the index and the term are known. The entries after it can be
// read. So a truncated log is never mistaken for one that starts at the beginning.
func (n *Node) reopenLog(id base.GroupID, replica uint64) error {
	first, term, err := n.logs.FirstEntry(RaftID(id), replica)
	if err != nil || first == 0 {
		return err
	}
	reader, err := n.raft.GetLogReader(RaftID(id))
	if err != nil {
		return err
	}
	log := reflect.ValueOf(reader).Elem()
	mu := fieldPtr[sync.Mutex](log, "Mutex")
	mu.Lock()
	defer mu.Unlock()
	// The marker is the entry before the first one that can be read; length counts it.
	marker, markerTerm, length := fieldPtr[uint64](log, "markerIndex"), fieldPtr[uint64](log, "markerTerm"), fieldPtr[uint64](log, "length")
	if first < *marker {
		*length += *marker - first
		*marker, *markerTerm = first, term
	}
	return nil
}
