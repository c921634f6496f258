package transport

import (
	"strings"

	"github.com/lni/dragonboat/v4/raftio"
)

// The time-outs of connections.
const (
	WriteTimeout = writeTimeout
	IdleTimeout  = idleTimeout
)

// OccupySnapshots takes the slots of all snapshots until release is called.
func (t *Transport) OccupySnapshots() (release func()) {
	for range maxSnapshots {
		t.snapshots <- struct{}{}
	}
	return func() {
		for range maxSnapshots {
			<-t.snapshots
		}
	}
}

// Stats are the counters of a Transport.
type Stats struct {
	FramesIn, FramesOut, BytesIn, BytesOut, BatchesIn, BatchesOut, ChunksIn, ChunksOut uint64
	Dropped, Faults, SnapshotsRefused                                                  uint64
	Snapshots                                                                          int // being sent now
}

// Stats returns the counters.
func (t *Transport) Stats() Stats {
	c := &t.stats
	return Stats{
		FramesIn: c.framesIn.Load(), FramesOut: c.framesOut.Load(), BytesIn: c.bytesIn.Load(), BytesOut: c.bytesOut.Load(),
		BatchesIn: c.batchesIn.Load(), BatchesOut: c.batchesOut.Load(), ChunksIn: c.chunksIn.Load(), ChunksOut: c.chunksOut.Load(),
		Dropped: c.dropped.Load(), Faults: c.faults.Load(), SnapshotsRefused: c.snapshotsRefused.Load(), Snapshots: len(t.snapshots),
	}
}

// RemoveAddress removes the address of a node. Nothing is sent to it until SetAddress.
func (r *Registry) RemoveAddress(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.mu.nodes[strings.ToLower(name)]; n != nil {
		n.address.Store(nil)
	}
}

// FirstLane returns a connection that sends each batch as it is, before it returns, however heavy.
func FirstLane(c raftio.IConnection) raftio.IConnection { return c.(*commitDelayer).lanes.main }
