package redis

import (
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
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
			if !c.topics[t] && c.subscriptions.Await(c.s.ctx, c.s.opts.RequestTimeout, c.subscriptions.Used()+t.size()) != nil {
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
	if kind != "" && c.confirmed > memory.FreeBytes { // the flush waits until the client has read them
		c.confirmed = 0
		c.openOutput()
	}
	c.flush()
	h := c.hub()
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.outbox == nil {
		c.outbox, c.topics = newOutbox(c), map[topic]bool{}
		h.outboxes[c.outbox] = true
	}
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
		confirmation := c.outbox.encode(proto.Push(proto.String(kind), proto.String(t.name), proto.Int(len(c.topics))))
		c.confirmed += len(confirmation.head)
		c.outbox.push(confirmation)
	}
}

// closeOutbox ends an outbox that has no subscriptions.
func (h *hub) closeOutbox(o *outbox) {
	o.close()
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.outboxes, o)
}
