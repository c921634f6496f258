package redis

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// maxBacklog of undelivered messages disconnects a subscriber. It is Redis' default.
	maxBacklog = 32 << 20
	// gatherBytes is how much an outbox copies together for one write. Longer payloads are written from where they are.
	gatherBytes = 8 << 10
	// A message takes messageOverhead besides its bytes, and entryBytes in each outbox.
	messageOverhead = 256
	entryBytes      = 128
)

// storedMessage is a payload that waits in outboxes. It is stored and counted once.
type storedMessage struct {
	hub     *hub
	payload []byte
	memory  memory.Claim
	users   atomic.Int32
}

// release ends one use. The last one gives the memory back.
func (m *storedMessage) release() {
	if m.users.Add(-1) == 0 {
		m.hub.stored.Add(-int64(m.memory.Used()))
		m.memory.Release()
	}
}

// entry is output in an outbox: replies, or a message.
type entry struct {
	head    []byte         // the replies, or the message up to its payload
	message *storedMessage // nil for replies
}

func (e entry) bytes() int {
	if e.message == nil {
		return 0 // their connection accounts for replies
	}
	return len(e.head) + len(e.message.payload) + len("\r\n")
}

// outbox orders the output of a connection that other goroutines also write to. A goroutine
// sends it, and exists only while there is something to send.
type outbox struct {
	c     *conn
	resp3 atomic.Bool
	pumps sync.WaitGroup

	mu      sync.Mutex // protects the fields below
	drained sync.Cond  // signaled when sent grows
	queue   []entry
	partial bool    // queue ends within a reply
	delayed []entry // what follows that reply
	backlog int     // bytes of the messages that have not been written
	queued  int64   // entries ever queued
	sent    int64
	pumping bool
	ending  bool // disconnect once queue is sent
	broken  bool
}

func newOutbox(c *conn) *outbox {
	o := &outbox{c: c}
	o.drained.L = &o.mu
	o.resp3.Store(c.resp3)
	return o
}

// push queues a message or a confirmation. It disconnects a subscriber that has fallen too far behind.
func (o *outbox) push(e entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.broken || o.ending:
	case o.backlog+e.bytes() > maxBacklog:
		o.dropLocked()
	default:
		if e.message != nil {
			e.message.users.Add(1)
			o.backlog += e.bytes()
			o.c.account.AddShared(e.bytes())
		}
		o.addBetweenReplies(e)
	}
}

func (o *outbox) encode(v proto.Value) entry { return entry{head: v.Append(nil, o.resp3.Load())} }

// end sends a last reply and disconnects.
func (o *outbox) end(v proto.Value) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.ending {
		o.ending = true
		o.addBetweenReplies(o.encode(v))
	}
}

// undelivered returns the backlog, or 0 if it is already being released.
func (o *outbox) undelivered() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken {
		return 0
	}
	return o.backlog
}

// drop disconnects a subscriber whose messages take too much memory.
func (o *outbox) drop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dropLocked()
}

func (o *outbox) dropLocked() {
	o.c.s.log.Warn("closing a Redis subscriber that does not keep up", "client", o.c.nc.RemoteAddr(), "bytes", o.backlog)
	o.abort()
}

// abort disconnects, and discards what is queued. REQUIRES: o.mu is held, as for done and the methods that add.
func (o *outbox) abort() {
	o.broken = true
	o.c.disconnect()
	o.sent += int64(len(o.queue))
	o.done(o.queue)
	o.done(o.delayed)
	o.queue, o.delayed = nil, nil
	o.drained.Broadcast()
}

// done releases the messages among entries that have been written or discarded.
func (o *outbox) done(entries []entry) {
	for _, e := range entries {
		if e.message != nil {
			o.backlog -= e.bytes()
			o.c.account.AddShared(-e.bytes())
			e.message.release()
		}
	}
	clear(entries)
}

// send queues replies and waits until they have been written. partial says that the last one continues.
func (o *outbox) send(replies []byte, partial bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.add(entry{head: replies})
	o.partial = partial
	if !partial {
		o.add(o.delayed...)
		o.delayed = nil
	}
	for end := o.queued; o.sent < end; {
		o.drained.Wait()
	}
	if o.broken {
		return net.ErrClosed
	}
	return nil
}

func (o *outbox) addBetweenReplies(e entry) {
	if o.partial {
		o.delayed = append(o.delayed, e)
	} else {
		o.add(e)
	}
}

func (o *outbox) add(entries ...entry) {
	o.queue = append(o.queue, entries...)
	o.queued += int64(len(entries))
	if !o.pumping {
		o.pumping = true
		o.pumps.Go(o.pump)
	}
}

// close discards what is left, once the connection has ended and has no subscriptions.
func (o *outbox) close() {
	o.mu.Lock()
	o.abort()
	o.mu.Unlock()
	o.pumps.Wait()
}

// pump writes the queue. It takes few entries at a time, so that abort can release nearly all memory at once.
func (o *outbox) pump() {
	var gathered []byte
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) > 0 {
		bytes, n := 0, 0
		for ; n < len(o.queue) && bytes < gatherBytes; n++ {
			bytes += max(o.queue[n].bytes(), len(o.queue[n].head))
		}
		batch := o.queue[:n]
		o.queue = o.queue[n:]
		o.mu.Unlock()
		gathered = slices.Grow(poison.Reset(gathered), min(bytes, 2*gatherBytes))
		err := o.write(batch, gathered)
		o.mu.Lock()
		o.sent += int64(n)
		o.done(batch)
		ended := o.ending && len(o.queue) == 0 && !o.partial
		if err != nil || ended {
			o.abort()
		}
		o.drained.Broadcast()
	}
	o.queue, o.pumping = nil, false
}

// write sends entries. It copies short pieces together in gathered.
func (o *outbox) write(entries []entry, gathered []byte) error {
	for _, e := range entries {
		long := e.head
		if e.message != nil {
			gathered, long = append(gathered, e.head...), e.message.payload
		}
		if len(long) < gatherBytes {
			gathered = append(gathered, long...)
		} else {
			if err := o.writeInParts(gathered, long); err != nil {
				return err
			}
			gathered = poison.Reset(gathered)
		}
		if e.message != nil {
			gathered = append(gathered, "\r\n"...)
		}
	}
	return o.writeInParts(gathered)
}

// writeInParts lets the timeout apply to progress.
func (o *outbox) writeInParts(pieces ...[]byte) error {
	for _, piece := range pieces {
		for part := range slices.Chunk(piece, proto.PartBytes) {
			_ = o.c.nc.SetWriteDeadline(time.Now().Add(stallTimeout))
			if err := o.c.write(part); err != nil {
				return err
			}
		}
	}
	return nil
}
