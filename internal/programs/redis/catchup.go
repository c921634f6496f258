package redis

import (
	"context"
	"sync"

	"github.com/distributedcache/cache"
)

// Messages reach their subscribers through a feed, a little after PUBLISH has replied. A subscription therefore ends only
// once the feed has caught up.

// feedProgress is how far a feed has delivered. It is safe for concurrent use.
type feedProgress struct {
	// round has a token while a connection catches up. Those that arrive meanwhile share the next round.
	round    chan struct{}
	finished int // the latest round that has succeeded; protected by the token

	mu       sync.Mutex    // protects the fields below
	last     cache.Event   // without its value
	advanced chan struct{} // closed at the next event; nil unless a connection waits
	begun    int           // rounds
}

func (p *feedProgress) advance(event cache.Event) {
	event.Item.Value = nil
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = event
	if p.advanced != nil {
		close(p.advanced)
		p.advanced = nil
	}
}

// latest returns the event that was delivered last, and a channel that is closed at the next one.
func (p *feedProgress) latest() (cache.Event, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.advanced == nil {
		p.advanced = make(chan struct{})
	}
	return p.last, p.advanced
}

// share calls catchUp, unless a call that began later than this one succeeds first.
func (p *feedProgress) share(ctx context.Context, catchUp func() bool) {
	p.mu.Lock()
	needed := p.begun + 1
	p.mu.Unlock()
	select {
	case p.round <- struct{}{}:
		defer func() { <-p.round }()
	case <-ctx.Done():
		return
	}
	if p.finished >= needed {
		return
	}
	p.mu.Lock()
	p.begun++
	p.mu.Unlock()
	if catchUp() {
		p.finished = p.begun
	}
}

// awaitMessages waits until the messages that any server has acknowledged have reached the outbox. If the cluster does not
// respond in time, they may be lost, as during any outage. It waits once for a pipeline, whose commands were all sent before that.
func (c *conn) awaitMessages() {
	if len(c.topics) == 0 || c.port != dataPort || c.caughtUp {
		return
	}
	c.caughtUp = true
	ctx, cancel := c.s.timeout()
	defer cancel()
	for _, f := range c.s.channels.feedsOf(c.topics) {
		f.progress.share(ctx, func() bool { return c.s.catchUp(ctx, f) })
	}
}

// feedsOf returns the running feeds that serve some topics.
func (h *hub) feedsOf(topics map[topic]bool) (feeds []*feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.feeds {
		for t := range topics {
			if serves(f.source, h.sources[t]) {
				feeds = append(feeds, f)
				break
			}
		}
	}
	return feeds
}

// catchUp reports whether a feed has delivered all changes that were acknowledged before the call. A second watch finds the newest.
func (s *Server) catchUp(ctx context.Context, f *feed) bool {
	delivered, _ := f.progress.latest()
	var newest cache.Version
	for event, err := range s.cache.Watch(ctx, f.source, cache.From(delivered.Cursor()), cache.KeysOnly()) {
		if err != nil {
			return false
		}
		if event.Kind == cache.EventCurrent {
			break
		}
		newest = event.Item.Version
	}
	for {
		last, advanced := f.progress.latest()
		endsTransaction := last.Item.Version == newest && !last.More
		if last.Item.Version > newest || endsTransaction {
			return true
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return false
		}
	}
}
