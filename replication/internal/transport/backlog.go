package transport

import (
	"sync"

	"github.com/lni/dragonboat/v4/raftpb"
)

const (
	// maxBacklogBytes bounds a backlog. It equals the limit on a leader's uncommitted entries. Messages beyond it are dropped,
	// and Raft resends them.
	maxBacklogBytes = 64 << 20
	// messageBytes is the approximate size in memory of a message without entries.
	messageBytes = 400
	// backlogBatchBytes limits one batch taken from the backlog, because the peer cannot process a frame until all of it has
	// arrived.
	backlogBatchBytes = 1 << 20
)

// backlog queues the messages for a busy connection, and sends them on its own goroutine. See lanes.
type backlog struct {
	stats   *counters
	wake    chan struct{} // buffered; closed by stop
	sending sync.WaitGroup

	mu     sync.Mutex // protects the fields below
	queue  []raftpb.Message
	bytes  int               // size of queue plus the batch that is being sent
	starts map[position]bool // positions of the messages with entries, in queue and in that batch
	err    error             // first error of the connection, after which nothing is sent
}

// position identifies a message with entries by its recipient, its term and the log index that the entries follow.
type position struct {
	destination
	term, index uint64
}

func positionOf(m *raftpb.Message) position {
	return position{destination{m.ShardID, m.To}, m.Term, m.LogIndex}
}

func sizeOf(m *raftpb.Message) int { return messageBytes + commandBytes(m.Entries) }

// startBacklog returns an empty backlog and starts its goroutine. Every batch that it sends has the header fields of head.
// The caller must call stop.
func startBacklog(conn *messageConn, head raftpb.MessageBatch) *backlog {
	b := &backlog{stats: &conn.t.stats, wake: make(chan struct{}, 1), starts: map[position]bool{}}
	b.sending.Go(func() {
		for range b.wake {
			for head.Requests = b.take(); len(head.Requests) > 0; head.Requests = b.take() {
				b.done(head.Requests, conn.SendMessageBatch(head))
			}
		}
	})
	return b
}

// add queues messages. It drops a message whose entries are already queued, because a leader resends its entries after each
// heartbeat until the follower acknowledges some.
func (b *backlog) add(messages []raftpb.Message) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range messages {
		m := &messages[i]
		if b.bytes >= maxBacklogBytes || len(m.Entries) > 0 && b.starts[positionOf(m)] {
			b.stats.dropped.Add(1)
			continue
		}
		if len(m.Entries) > 0 {
			b.starts[positionOf(m)] = true
		}
		b.queue, b.bytes = append(b.queue, *m), b.bytes+sizeOf(m)
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
	return b.err
}

// take removes the next batch from the queue.
func (b *backlog) take() []raftpb.Message {
	b.mu.Lock()
	defer b.mu.Unlock()
	count := 0
	for bytes := 0; b.err == nil && count < len(b.queue) && bytes < backlogBatchBytes; count++ {
		bytes += sizeOf(&b.queue[count])
	}
	batch := b.queue[:count:count]
	b.queue = b.queue[count:]
	return batch
}

// done releases a batch that take returned, and records the result of sending it.
func (b *backlog) done(batch []raftpb.Message, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range batch {
		if b.bytes -= sizeOf(&batch[i]); len(batch[i].Entries) > 0 {
			delete(b.starts, positionOf(&batch[i]))
		}
	}
	clear(batch)
	b.err = err
}

// isEmpty reports whether all messages were sent.
func (b *backlog) isEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes == 0 && b.err == nil
}

// stop returns once all messages were sent, or the connection has failed.
func (b *backlog) stop() {
	close(b.wake)
	b.sending.Wait()
}
