package resp

import (
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/examples/resp/internal/proto"
)

const (
	// maxBacklog of undelivered messages disconnects a subscriber. It is Redis' default.
	maxBacklog = 32 << 20
	// maxTopics bounds the subscriptions of a connection. The Sentinel port needs no token and has
	// one channel, so it allows only a few.
	maxTopics         = 100_000
	maxSentinelTopics = 16
)

func (c *conn) hub() *hub {
	if c.port == sentinelPort {
		return c.s.switches
	}
	return c.s.channels
}

// subscribedRESP2 reports whether the connection is restricted to subscription commands.
func (c *conn) subscribedRESP2() bool { return len(c.topics) > 0 && !c.resp3 }

func subscribe(pattern bool) func(*conn, arguments) proto.Value {
	return func(c *conn, args arguments) (refusal proto.Value) {
		if limit := [...]int{dataPort: maxTopics, sentinelPort: maxSentinelTopics}[c.port]; len(c.topics)+len(args)-1 > limit {
			return proto.Errorf("ERR a connection can have at most %d subscriptions", limit)
		}
		ctx, cancel := c.s.timeout()
		defer cancel()
		var topics []topic
		for _, name := range args[1:] {
			t := topic{string(name), pattern}
			if refusal := c.checkTopic(ctx, t); refusal.IsError() {
				return refusal
			}
			topics = append(topics, t)
		}
		if c.port == dataPort {
			c.warnOfSilentTopics(topics)
			defer c.s.channels.pin()()
			if err := c.s.awaitFeed(ctx, cache.Primary(publishPrimary)); err != nil {
				return c.s.errorReply(err)
			}
			for _, t := range topics {
				if err := c.s.awaitFeed(ctx, t.source()); err != nil {
					return c.s.errorReply(err)
				}
			}
		}
		for _, t := range topics {
			if !c.topics[t] && c.subscriptions.Add(t.size()) != nil {
				return proto.Error("OOM too many subscriptions on this server")
			}
			c.setSubscription(t, true, keyword(args[0]))
		}
		return refusal
	}
}

func (t topic) size() int { return len(t.name) + 2*entryOverhead }

func unsubscribe(pattern bool) func(*conn, arguments) proto.Value {
	return func(c *conn, args arguments) (none proto.Value) {
		var topics []topic
		for _, name := range args[1:] {
			topics = append(topics, topic{string(name), pattern})
		}
		if len(topics) == 0 {
			topics = slices.DeleteFunc(slices.Collect(maps.Keys(c.topics)), func(t topic) bool { return t.pattern != pattern })
			slices.SortFunc(topics, func(a, b topic) int { return strings.Compare(a.name, b.name) })
		}
		if len(topics) == 0 {
			c.emit(proto.Push(proto.String(keyword(args[0])), proto.Null(), proto.Int(len(c.topics))))
		}
		c.awaitMessages()
		for _, t := range topics {
			c.setSubscription(t, false, keyword(args[0]))
		}
		return none
	}
}

func (c *conn) unsubscribeAll() {
	for t := range c.topics {
		c.setSubscription(t, false, "")
	}
}

// setSubscription adds or removes a subscription and, unless kind is empty, confirms it. Both
// happen under the hub's lock, so no message precedes a subscribe or follows an unsubscribe.
func (c *conn) setSubscription(t topic, on bool, kind string) {
	if c.flush(); c.outbox == nil {
		c.outbox, c.topics = &outbox{c: c, memory: c.newClaim()}, map[topic]bool{}
		c.outbox.drained.L = &c.outbox.mu
		c.outbox.resp3.Store(c.resp3)
	}
	h := c.hub()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch table := h.table(t); {
	case on && !c.topics[t]:
		if table[t.name] == nil {
			table[t.name] = map[*outbox]subscriber{}
			h.sources[t] = t.source()
		}
		table[t.name][c.outbox], c.topics[t] = subscriber{c.session, cache.Version(h.published.Load())}, true
	case !on && c.topics[t]:
		if delete(table[t.name], c.outbox); len(table[t.name]) == 0 {
			delete(table, t.name)
			delete(h.sources, t)
		}
		delete(c.topics, t)
		c.subscriptions.Shrink(t.size())
	}
	h.noteChange(t)
	if kind != "" {
		c.outbox.push(proto.Push(proto.String(kind), proto.String(t.name), proto.Int(len(c.topics))))
	}
}

// outbox orders the output of a connection that other goroutines also write to. A goroutine
// sends it, and exists only while there is something to send.
type outbox struct {
	c     *conn
	resp3 atomic.Bool
	pumps sync.WaitGroup

	mu      sync.Mutex // protects the fields below
	drained sync.Cond  // signaled after each write
	queue   []byte
	partial bool         // queue ends within a reply
	delayed []byte       // messages that follow that reply
	backlog int          // bytes of messages in queue and delayed
	memory  memory.Claim // the backlog, and the messages that are being written
	queued  int64        // bytes ever queued
	sent    int64
	pumping bool
	ending  bool // disconnect once queue is sent
	broken  bool
}

// push queues a message. It disconnects a subscriber that has fallen too far behind.
func (o *outbox) push(v proto.Value) {
	encoded := v.Append(nil, o.resp3.Load())
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.broken || o.ending:
	case o.backlog+len(encoded) > maxBacklog || o.memory.Add(len(encoded)) != nil:
		o.broken = true
		o.c.s.log.Warn("closing a Redis subscriber that does not keep up", "client", o.c.nc.RemoteAddr(), "bytes", o.backlog)
		o.c.disconnect()
	default:
		o.backlog += len(encoded)
		o.addMessage(encoded)
	}
}

func (o *outbox) addMessage(encoded []byte) {
	if o.partial {
		o.delayed = append(o.delayed, encoded...)
	} else {
		o.add(encoded)
	}
}

// end sends a last reply and disconnects.
func (o *outbox) end(v proto.Value) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.ending {
		o.ending = true
		o.addMessage(v.Append(nil, o.resp3.Load()))
	}
}

// send queues replies and waits until they have been written. partial says that the last one continues.
func (o *outbox) send(replies []byte, partial bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.add(replies)
	if o.partial = partial; !partial {
		o.add(o.delayed)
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

func (o *outbox) add(b []byte) {
	if o.queue, o.queued = append(o.queue, b...), o.queued+int64(len(b)); !o.pumping {
		o.pumping = true
		o.pumps.Go(o.pump)
	}
}

func (o *outbox) pump() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) > 0 {
		batch, written := o.queue, max(o.backlog-len(o.delayed), 0)
		o.queue = nil
		o.backlog -= written
		o.mu.Unlock()
		_ = o.c.nc.SetWriteDeadline(time.Now().Add(stallTimeout))
		err := o.c.write(batch)
		o.mu.Lock()
		o.memory.Shrink(written)
		o.sent += int64(len(batch))
		if ended := o.ending && len(o.queue) == 0 && !o.partial; err != nil || ended {
			o.broken = true
			o.c.disconnect()
		}
		o.drained.Broadcast()
	}
	o.pumping = false
}
