package transport

import (
	"sync"

	"github.com/lni/dragonboat/v4/raftpb"
)

const (
	// maxBacklogBytes is as much as a leader has of undecided entries. Further messages are lost, and raft sends them again.
	maxBacklogBytes = 64 << 20
	// messageBytes is about what a message without entries takes in memory.
	messageBytes = 400
	// turnBytes ends a batch of the backlog: the peer sees nothing of a frame before its end.
	turnBytes = 1 << 20
)

// backlog has the messages that wait for a connection, and a goroutine that sends them.
type backlog struct {
	stats   *counters
	wake    chan struct{} // buffered; closed by stop
	sending sync.WaitGroup

	mu     sync.Mutex // protects the fields below
	queue  []raftpb.Message
	bytes  int               // of queue, and of the batch that is being sent
	starts map[position]bool // of the entries in both
	err    error             // of the connection; nothing is sent any more
}

// position is where the entries of a message begin.
type position struct {
	destination
	term, index uint64
}

func positionOf(m *raftpb.Message) position {
	return position{destination{m.ShardID, m.To}, m.Term, m.LogIndex}
}

func sizeOf(m *raftpb.Message) int { return messageBytes + commandBytes(m.Entries) }

// startBacklog returns an empty backlog, whose batches have the head of a given one. stop must be called.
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

// add queues messages. It leaves out entries that wait already: a leader repeats them after each heartbeat until a follower
// has acknowledged some.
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
	for bytes := 0; b.err == nil && count < len(b.queue) && bytes < turnBytes; count++ {
		bytes += sizeOf(&b.queue[count])
	}
	batch := b.queue[:count:count]
	b.queue = b.queue[count:]
	return batch
}

// done records that a batch was sent, or has failed.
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
