package inflight

import (
	"context"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// gcInterval is how long commit records are collected before they are deleted together.
	gcInterval = 250 * time.Millisecond
	// maxGarbage bounds the records that wait for deletion. Further records are left to the periodic sweep of their anchor.
	maxGarbage = 1 << 14
)

// RecordGC is the garbage collection of commit records: once all shards have applied a transaction,
// its anchor may delete the record of it. The records of an anchor are deleted many at a time. Its
// methods may be called concurrently.
type RecordGC struct {
	tasks       *Tasks
	propose     func(ctx context.Context, anchor base.ShardID, txns []base.RequestID) error
	stopWaiting chan struct{} // closed by StopWaiting

	mu      sync.Mutex // protects what follows
	garbage map[base.ShardID][]base.RequestID
	count   int
	running bool
}

// NewRecordGC returns a RecordGC whose goroutine belongs to tasks. propose deletes records from an anchor. If it fails, the
// periodic sweep of the anchor finds the records again.
func NewRecordGC(tasks *Tasks, propose func(ctx context.Context, anchor base.ShardID, txns []base.RequestID) error) *RecordGC {
	return &RecordGC{tasks: tasks, propose: propose, stopWaiting: make(chan struct{}), garbage: make(map[base.ShardID][]base.RequestID)}
}

// Add schedules the deletion of a transaction's commit record.
func (g *RecordGC) Add(anchor base.ShardID, txn base.RequestID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.count >= maxGarbage {
		return
	}
	g.garbage[anchor] = append(g.garbage[anchor], txn)
	g.count++
	g.running = g.running || g.tasks.Spawn(g.run)
}

// StopWaiting makes all further deletions start immediately. It must be called once, before the tasks are closed.
func (g *RecordGC) StopWaiting() { close(g.stopWaiting) }

// run deletes records until there are none.
func (g *RecordGC) run() {
	timer := time.NewTimer(gcInterval)
	defer timer.Stop()
	// Proposals run concurrently, so that an anchor without a quorum does not hold up the others. Such an anchor commits no new
	// transactions, so only few proposals pile up for it.
	var proposals sync.WaitGroup
	defer proposals.Wait()
	for {
		select {
		case <-timer.C:
			timer.Reset(gcInterval)
		case <-g.stopWaiting:
		}
		garbage := g.take()
		if garbage == nil {
			return
		}
		for anchor, txns := range garbage {
			proposals.Go(func() { _ = g.propose(context.Background(), anchor, txns) })
		}
	}
}

// take removes and returns the waiting records, by anchor. If there are none, it returns nil, and run must exit.
func (g *RecordGC) take() map[base.ShardID][]base.RequestID {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.count == 0 {
		g.running = false
		return nil
	}
	garbage := g.garbage
	g.garbage, g.count = make(map[base.ShardID][]base.RequestID), 0
	return garbage
}
