package resp

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/resp/internal/proto"
)

// publishPrimary carries messages between servers. PUBLISH puts an item there that expires at
// once, so watches see it and scans do not.
const publishPrimary = "\x00publish"

type message struct {
	channel string
	payload []byte
}

// topic is a channel or a pattern of channels.
type topic struct {
	name    string
	pattern bool
}

// keys returns the range whose permissions apply to the topic.
func (t topic) keys() cache.Range {
	if t.pattern {
		return cache.PrimaryPrefix(glob(t.name).prefix())
	}
	return cache.Primary(t.name)
}

// subscriber is the state of a connection at the time it subscribed, for use by other goroutines.
type subscriber struct {
	session *cache.Session
	since   cache.Version // messages up to this one were published before the subscription
}

// hub holds the subscriptions of one port.
type hub struct {
	published atomic.Uint64 // the newest version that this server has published

	mu       sync.Mutex // protects the fields below
	channels map[string]map[*outbox]subscriber
	patterns map[string]map[*outbox]subscriber
	feed     *feed // nil while no watch runs
	pins     int   // subscriptions in progress, which keep the watch running
}

// feed is a running watch of publishPrimary.
type feed struct {
	ready chan struct{} // closed when the watch has begun or failed to
	err   error
}

func newHub() *hub {
	return &hub{channels: map[string]map[*outbox]subscriber{}, patterns: map[string]map[*outbox]subscriber{}}
}

func (h *hub) table(t topic) map[string]map[*outbox]subscriber {
	if t.pattern {
		return h.patterns
	}
	return h.channels
}

// receivers returns the number of local subscriptions that match a channel.
func (h *hub) receivers(channel string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := len(h.channels[channel])
	for pattern, subscribers := range h.patterns {
		if glob(pattern).matches(channel) {
			n += len(subscribers)
		}
	}
	return n
}

// deliver queues a message for its subscribers. It never waits for one.
func (h *hub) deliver(ctx context.Context, m message, version cache.Version) {
	send := func(subscribers map[*outbox]subscriber, header ...string) {
		push := proto.Push(append(proto.Strings(header...), proto.Bulk(m.payload))...)
		for o, sub := range subscribers {
			if version <= sub.since {
				continue
			}
			if err := check(ctx, sub.session, cache.MayRead, cache.Primary(m.channel)); err != nil {
				o.end(o.c.s.errorReply(err))
			} else {
				o.push(push)
			}
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	send(h.channels[m.channel], "message", m.channel)
	for pattern, subscribers := range h.patterns {
		if glob(pattern).matches(m.channel) {
			send(subscribers, "pmessage", pattern, m.channel)
		}
	}
}

// awaitFeed starts the watch if necessary and waits until it has begun. The caller must hold a pin.
func (s *Server) awaitFeed(ctx context.Context) error {
	h := s.channels
	h.mu.Lock()
	if h.feed == nil {
		f := &feed{ready: make(chan struct{})}
		h.feed = f
		s.workers.Go(func() { s.runFeed(f) })
	}
	f := h.feed
	h.mu.Unlock()
	select {
	case <-f.ready:
		return f.err
	case <-ctx.Done():
		return fmt.Errorf("%w: the subscription did not begin in time", cache.ErrUnavailable)
	}
}

// runFeed delivers the messages of all servers, until nobody subscribes or the server stops.
func (s *Server) runFeed(f *feed) {
	h, cursor, begun := s.channels, "", false
	for s.ctx.Err() == nil {
		for event, err := range s.cache.Watch(s.ctx, cache.Primary(publishPrimary), cache.From(cursor)) {
			switch {
			case err != nil && !begun:
				f.err = err
				h.dropFeed(true)
				close(f.ready)
				return
			case errors.Is(err, cache.ErrTooOld):
				cursor = "" // delivery is at most once
				continue
			case err != nil:
				s.log.Debug("the watch for Redis messages was interrupted", "error", err)
				continue
			case event.Kind == cache.EventPut:
				s.receive(event.Item)
			case event.Kind == cache.EventCurrent && !begun:
				begun = true
				close(f.ready)
			case event.Kind == cache.EventCurrent && h.dropFeed(false):
				return
			}
			cursor = event.Cursor()
		}
		s.sleep(monitorInterval)
	}
}

// pin keeps the watch running until the result is called.
func (h *hub) pin() (unpin func()) {
	add := func(n int) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.pins += n
	}
	add(1)
	return func() { add(-1) }
}

// dropFeed forgets the watch if it has failed or has no subscribers, and reports whether it did.
func (h *hub) dropFeed(failed bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if failed || len(h.channels)+len(h.patterns)+h.pins == 0 {
		h.feed = nil
	}
	return h.feed == nil
}
