package redis

import (
	"context"
	"errors"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// deliver queues a message for its subscribers. It never waits for one of them, but may wait for memory.
func (h *hub) deliver(ctx context.Context, m message, version cache.Version) {
	h.send(ctx, cache.Primary(publishPrimary), m, func(sub subscriber) (bool, error) {
		if version <= sub.since {
			return false, nil
		}
		return true, check(ctx, sub.session, cache.MayRead, cache.Primary(m.channel))
	})
}

// serves reports whether the feed of a watched range delivers to the topics with a source.
func serves(watched, source cache.Range) bool {
	return watched == source || watched == cache.Primary(publishPrimary)
}

// audience is the subscribers of one topic that are to receive a message.
type audience struct {
	header   []string
	outboxes []*outbox
}

// send queues a message for the subscribers of a source that admit accepts. An error disconnects the subscriber.
//
// If messages take much of the memory, the largest backlog is dropped to make room. Otherwise requests have it, and the
// message waits for its turn. Later ones stay in the history meanwhile.
func (h *hub) send(ctx context.Context, source cache.Range, m message, admit func(subscriber) (bool, error)) {
	budget := h.opts.Memory
	stored := &storedMessage{hub: h, payload: m.payload, memory: budget.NewSharedClaim()}
	h.mu.Lock()
	defer h.mu.Unlock()
	audiences := h.audiences(source, m.channel, admit)
	for {
		bytes, total := len(m.payload)+overheadOf(audiences), int(h.stored.Load())
		if len(audiences) == 0 {
			stored.memory.Release()
			return
		}
		if total+bytes > budget.MaxClaim() && h.dropLargestBacklog() {
			continue
		}
		if stored.memory.Set(bytes) == nil {
			break
		}
		if total > budget.MaxClaim()/2 && h.dropLargestBacklog() {
			continue
		}
		h.mu.Unlock()
		err := stored.memory.Await(ctx, h.opts.RequestTimeout, bytes)
		h.mu.Lock()
		audiences = h.audiences(source, m.channel, admit)
		if err != nil {
			dismiss(audiences, err)
			audiences = nil
		}
	}
	h.stored.Add(int64(stored.memory.Used()))
	stored.users.Add(1)
	defer stored.release()
	for _, a := range audiences {
		a.push(stored)
	}
}

// audiences returns who receives a message. REQUIRES: h.mu is held.
func (h *hub) audiences(source cache.Range, channel string, admit func(subscriber) (bool, error)) (all []audience) {
	add := func(t topic, header ...string) {
		if !serves(source, h.sources[t]) {
			return
		}
		subscribers := h.table(t)[t.name]
		outboxes := make([]*outbox, 0, len(subscribers))
		for o, sub := range subscribers {
			switch ok, err := admit(sub); {
			case errors.Is(err, cache.ErrPermission) && h.sources[t] != source: // notifications need no permission for their channel
			case err != nil:
				o.end(o.c.s.errorReply(err))
			case ok:
				outboxes = append(outboxes, o)
			}
		}
		if len(outboxes) > 0 {
			all = append(all, audience{header, outboxes})
		}
	}
	add(topic{name: channel}, "message", channel)
	for pattern := range h.patterns {
		if glob(pattern).matches(channel) {
			add(topic{pattern, true}, "pmessage", pattern, channel)
		}
	}
	return all
}

// overheadOf returns the memory of a message besides its payload.
func overheadOf(audiences []audience) (bytes int) {
	for _, a := range audiences {
		bytes += messageOverhead + entryBytes*len(a.outboxes)
		for _, word := range a.header {
			bytes += 2 * len(word)
		}
	}
	return bytes
}

func (a audience) push(m *storedMessage) {
	var head2, head3 []byte
	for _, o := range a.outboxes {
		head, resp3 := &head2, o.resp3.Load()
		if resp3 {
			head = &head3
		}
		if *head == nil {
			*head = proto.AppendMessageHead(nil, resp3, a.header, len(m.payload))
		}
		o.push(entry{*head, m})
	}
}

// dismiss disconnects the subscribers who miss a message, so that they know.
func dismiss(audiences []audience, cause error) {
	for _, a := range audiences {
		for _, o := range a.outboxes {
			o.end(o.c.s.errorReply(cause))
		}
	}
}

// dropLargestBacklog is false if no subscriber has one. REQUIRES: h.mu is held.
func (h *hub) dropLargestBacklog() bool {
	var largest *outbox
	most := 0
	for o := range h.outboxes {
		if bytes := o.undelivered(); bytes > most {
			largest, most = o, bytes
		}
	}
	if largest != nil {
		largest.drop()
	}
	return largest != nil
}
