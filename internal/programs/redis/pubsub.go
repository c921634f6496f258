package redis

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// publishPrimary is the primary that carries messages between servers. PUBLISH puts an item there that expires immediately, so
// watches see the item and scans do not.
const publishPrimary = "\x00publish"

// feedLinger is how often a feed checks that it still has subscribers.
const feedLinger = 5 * time.Second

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

// check returns nil if the session has the permission need on the topic. A permission error explains what to grant.
func (t topic) check(ctx context.Context, session *cache.Session, need cache.Access) error {
	err := check(ctx, session, need, t.keys())
	if !errors.Is(err, cache.ErrPermission) {
		return err
	}
	prefix, allow := t.name, "read"
	if t.pattern {
		prefix = glob(t.name).prefix()
	}
	if need == cache.MayWrite {
		allow = "write"
	}
	return fmt.Errorf("%w: channel %.128q needs %s on the key of that name in database 0, whichever database is selected; "+
		"grant it with: cachectl role ROLE --prefix %.128q --allow %[3]s --add", cache.ErrPermission, t.name, allow, prefix)
}

// subscriber is the state of a connection at the time it subscribed, for use by other goroutines.
type subscriber struct {
	session *cache.Session
	since   cache.Version // messages up to this version were published before the subscription
}

// hub holds the subscriptions of one port.
type hub struct {
	opts      *Options
	published atomic.Uint64 // the newest version that this server has published
	stored    atomic.Int64  // total bytes of the messages queued in outboxes

	mu       sync.Mutex // protects the fields below
	outboxes map[*outbox]bool
	channels map[string]map[*outbox]subscriber
	patterns map[string]map[*outbox]subscriber
	sources  map[topic]cache.Range // caches topic.source for each topic in channels and patterns
	feeds    map[cache.Range]*feed // the running feeds, by the range that they watch
	pins     int                   // the number of subscriptions being set up; while it is positive, unused feeds keep running
	changed  map[topic]bool        // topics whose subscribers changed since the last takeChanged; nil until startSharing
	changes  chan struct{}         // signals that a topic was added to changed
}

// feed is a running watch. It watches either publishPrimary, for published messages, or the keys of Redis databases, for keyspace
// notifications.
type feed struct {
	source cache.Range
	roles  roleFilter
	ready  chan struct{} // closed when the watch has started or has failed to start
	err    error

	progress feedProgress

	// lastRemoval is the item of the latest delete or expiry event that endsKey has examined. Further removals with the same primary
	// and version belong to the same transaction, and are skipped.
	lastRemoval cache.Item
	// reportedGone holds the primaries of the Redis hashes whose removal has been reported to subscribers, so that it is not
	// reported again for each field. A put to a hash deletes its entry.
	reportedGone *boundedMap[string, struct{}]
}

func newHub(opts *Options) *hub {
	return &hub{
		opts:     opts,
		outboxes: map[*outbox]bool{},
		channels: map[string]map[*outbox]subscriber{},
		patterns: map[string]map[*outbox]subscriber{},
		sources:  map[topic]cache.Range{},
		feeds:    map[cache.Range]*feed{},
		changes:  make(chan struct{}, 1),
	}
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

// awaitFeed starts the feed for source if necessary, and waits until its watch has started. The caller must have called hub.pin.
func (s *Server) awaitFeed(ctx context.Context, source cache.Range) error {
	h := s.channels
	h.mu.Lock()
	f := h.feeds[source]
	if f == nil {
		f = &feed{source: source, ready: make(chan struct{})}
		f.progress.round = make(chan struct{}, 1)
		f.reportedGone = newBoundedMap[string, struct{}](maxReportedBytes, reportedLifetime)
		h.feeds[source] = f
		s.workers.Go(func() { s.runFeed(f) })
	}
	h.mu.Unlock()
	select {
	case <-f.ready:
		return f.err
	case <-ctx.Done():
		return fmt.Errorf("%w: the subscription did not begin in time", cache.ErrUnavailable)
	}
}

// runFeed delivers a feed's messages or notifications to the local subscribers, until none is left or the server stops.
func (s *Server) runFeed(f *feed) {
	h, cursor, begun := s.channels, "", false
	notifies, checked := f.source != cache.Primary(publishPrimary), time.Now()
	for s.ctx.Err() == nil {
		opts := []cache.ReadOption{cache.From(cursor)}
		if notifies {
			opts = append(opts, cache.KeysOnly())
		}
		for event, err := range s.cache.Watch(s.ctx, f.source, opts...) {
			if begun && time.Since(checked) > feedLinger {
				checked = time.Now()
				if h.dropFeed(f) {
					return
				}
			}
			switch {
			case err != nil && !begun:
				f.err = err
				h.dropFeed(f)
				close(f.ready)
				return
			case errors.Is(err, cache.ErrStandby):
				h.forgetFeed(f)
				s.dismissClients() // the site has become a standby, possibly too briefly for monitor to notice
				return
			case errors.Is(err, cache.ErrTooOld):
				cursor = "" // skip the missed messages, since delivery is at most once
				continue
			case err != nil:
				s.log.Debug("the watch for Redis messages was interrupted", "error", err)
				continue
			case event.Kind == cache.EventCurrent && !begun:
				begun = true
				f.progress.advance(event)
				close(f.ready)
			case notifies:
				s.notify(f, event)
			case event.Kind == cache.EventPut:
				s.receive(event.Item)
			}
			cursor = event.Cursor()
			f.progress.advance(event)
		}
		backoff.Sleep(s.ctx, monitorInterval)
	}
}

// pin keeps all feeds running, even those without subscribers, until unpin is called.
func (h *hub) pin() (unpin func()) {
	add := func(n int) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.pins += n
	}
	add(1)
	return func() { add(-1) }
}

// forgetFeed makes the next subscription start a new watch.
func (h *hub) forgetFeed(f *feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.feeds, f.source)
}

// dropFeed removes the feed from the hub if it has failed or has no subscribers, and reports whether the feed is gone.
func (h *hub) dropFeed(f *feed) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	used := h.pins > 0
	for _, source := range h.sources {
		used = used || serves(f.source, source)
	}
	if f.err != nil || !used {
		delete(h.feeds, f.source)
	}
	return h.feeds[f.source] == nil
}
