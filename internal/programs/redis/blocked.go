package redis

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

const (
	// awaitedKeyBytes is reserved for the goroutines and the watch of an awaited key.
	awaitedKeyBytes = 16 << 10
	// awaitedLinger keeps a key's watch for a worker that returns after its job.
	awaitedLinger = 5 * time.Second
	// maxAwaitedWatches leaves half of a node's watches to others. Further keys are polled.
	maxAwaitedWatches = 5000
	// Without a watch, a key is read once per pollInterval, or less often beyond pollsPerInterval keys.
	pollInterval     = 100 * time.Millisecond
	pollsPerInterval = 1000
	// pollsPerWatch is how many polls pass between attempts to start a watch.
	pollsPerWatch = 50
)

// blockedClients holds the clients that wait in a blocking command. Each awaited key has a goroutine
// that pops on their behalf, in arrival order, and one that wakes it when the key's header changes.
type blockedClients struct {
	clients atomic.Int64

	mu       sync.Mutex // protects the fields below, and clients and round of each key
	keys     map[string]*awaitedKey
	arrivals int64
	starving int           // pops that wait for memory
	starved  chan struct{} // closed while there are any
}

type awaitedKey struct {
	primary string
	memory  memory.Claim
	wake    chan struct{} // holds a token if the key must be checked again
	clients []*blockedClient
	round   chan struct{} // closed once the next check has served its clients
}

type blockedClient struct {
	c         *conn
	sources   []string                 // sorted
	positions map[string]collection.ID // see readPositions
	arrival   int64
	memory    memory.Claim
	done      atomic.Bool        // served, timed out or disconnected
	served    context.CancelFunc // ends a wait of the connection for memory
	// turn holds a token while someone pops for the client, and protects call.reply. All keys take
	// turns in arrival order, so they cannot deadlock.
	turn chan struct{}
	call call
}

func (key *awaitedKey) signal() {
	select {
	case key.wake <- struct{}{}:
	default:
	}
}

// addBlocked queues a client at its sources. It may wait for memory.
func (s *Server) addBlocked(b *blockedClient) error {
	own := (len(b.sources)+len(b.positions))*entryOverhead + inputBytes([]call{b.call})
	if err := b.memory.Await(s.ctx, s.opts.RequestTimeout, own+s.blocked.newKeys(b.sources)*awaitedKeyBytes); err != nil {
		return err
	}
	s.blocked.mu.Lock()
	defer s.blocked.mu.Unlock()
	s.blocked.clients.Add(1)
	s.blocked.arrivals++
	b.arrival = s.blocked.arrivals
	for _, primary := range b.sources {
		key := s.blocked.keys[primary]
		if key == nil {
			key = &awaitedKey{primary: primary, memory: b.memory.Split(awaitedKeyBytes), wake: make(chan struct{}, 1), round: make(chan struct{})}
			s.blocked.keys[primary] = key
			s.workers.Go(func() { s.runAwaited(key) })
		}
		key.clients = append(key.clients, b)
		key.signal() // an element may have arrived since the client looked
	}
	b.memory.Shrink(max(b.memory.Used()-own, 0))
	return nil
}

// newKeys returns how many of the primaries are not awaited yet.
func (bc *blockedClients) newKeys(primaries []string) (n int) {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	for _, primary := range primaries {
		if bc.keys[primary] == nil {
			n++
		}
	}
	return n
}

func (s *Server) removeBlocked(b *blockedClient) {
	s.blocked.mu.Lock()
	defer s.blocked.mu.Unlock()
	for _, primary := range b.sources {
		key := s.blocked.keys[primary]
		key.clients = slices.DeleteFunc(key.clients, func(other *blockedClient) bool { return other == b })
	}
	s.blocked.clients.Add(-1)
	b.memory.Release()
}

// wake starts a check of those primaries that have clients, and returns the rounds to wait for.
func (bc *blockedClients) wake(primaries []string) (rounds []chan struct{}) {
	if len(primaries) == 0 {
		return nil
	}
	bc.mu.Lock()
	defer bc.mu.Unlock()
	for _, primary := range primaries {
		if key := bc.keys[primary]; key != nil && len(key.clients) > 0 {
			rounds = append(rounds, key.round)
			key.signal()
		}
	}
	return rounds
}

// starve counts the pops that wait for memory, and returns a channel that is closed while any does.
func (bc *blockedClients) starve(change int) <-chan struct{} {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	before := bc.starving
	bc.starving += change
	if before == 0 && bc.starving > 0 {
		close(bc.starved)
	} else if before > 0 && bc.starving == 0 {
		bc.starved = make(chan struct{})
	}
	return bc.starved
}

// serveBlocked waits until the clients that are blocked on the primaries have taken what is there. It does not wait for a pop
// that lacks memory, because the caller may hold that.
func (s *Server) serveBlocked(primaries []string) {
	rounds := s.blocked.wake(primaries)
	if len(rounds) == 0 {
		return
	}
	ctx, cancel := s.timeout()
	defer cancel()
	starved := s.blocked.starve(0)
	for _, round := range rounds {
		select {
		case <-round:
		case <-starved:
		case <-ctx.Done():
		}
	}
}

// runAwaited serves the clients of a key until it has had none for a while.
func (s *Server) runAwaited(key *awaitedKey) {
	defer key.memory.Release()
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	s.workers.Go(func() { s.watchAwaited(ctx, key) })
	linger := time.NewTicker(awaitedLinger)
	defer linger.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-linger.C:
			if s.blocked.dropIfUnused(key) {
				return
			}
		case <-key.wake:
			clients, round := s.blocked.beginRound(key)
			if len(clients) > 0 {
				linger.Reset(awaitedLinger)
				s.serveRound(key.primary, clients)
			}
			close(round)
		}
	}
}

func (bc *blockedClients) dropIfUnused(key *awaitedKey) bool {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	if len(key.clients) > 0 {
		return false
	}
	delete(bc.keys, key.primary)
	close(key.round)
	return true
}

func (bc *blockedClients) beginRound(key *awaitedKey) (clients []*blockedClient, round chan struct{}) {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	round = key.round
	key.round = make(chan struct{})
	return slices.Clone(key.clients), round
}

func (bc *blockedClients) awaitedKeys() int {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	return len(bc.keys)
}

// watchAwaited signals after each change of the key, and once the watch has begun.
func (s *Server) watchAwaited(ctx context.Context, key *awaitedKey) {
	header := cache.Primary(key.primary).Between("", "\x00")
	for polls := 0; ctx.Err() == nil; polls++ {
		keys := s.blocked.awaitedKeys()
		if polls%pollsPerWatch == 0 && keys <= maxAwaitedWatches {
			for event := range s.cache.Watch(ctx, header, cache.KeysOnly()) {
				if event.Kind != cache.EventDelete {
					key.signal()
				}
			}
		}
		backoff.Sleep(s.ctx, pollInterval*time.Duration(1+keys/pollsPerInterval))
		key.signal()
	}
}

// serveRound pops for as many clients as the key has elements. A stream serves all that have not seen its last entry.
func (s *Server) serveRound(primary string, clients []*blockedClient) {
	ctx, cancel := s.timeout()
	header, err := s.cache.Get(ctx, cache.K(primary, ""))
	cancel()
	if errors.Is(err, cache.ErrNotFound) || err == nil && !isHeader(header) {
		return
	}
	available := len(clients) // after an error all of them try, and get their own
	if c, err := collection.Open(header.Value, collection.Options{}); err == nil {
		if c.Kind() != collection.Stream {
			available = c.Len()
		}
		clients = slices.DeleteFunc(clients, func(b *blockedClient) bool { return !b.wants(primary, c) })
	}
	for available > 0 && len(clients) > 0 && !s.closing.Load() {
		size := min(available, maxGroup, len(clients))
		for other, earlier := range s.blocked.waitingLonger(clients[:size], primary) {
			s.serveRound(other, earlier)
		}
		var group []*blockedClient
		group, clients = takeTurns(clients, size)
		available -= s.popFor(group, primary)
		for _, b := range group {
			<-b.turn
		}
	}
}

// wants reports whether the collection at one of the client's sources may have something for it.
func (b *blockedClient) wants(primary string, c *collection.Collection) bool {
	if b.call.cmd.awaits != c.Kind() || c.Len() == 0 {
		return false
	}
	return c.Kind() != collection.Stream || c.Stream().LastID.Compare(b.positions[primary]) > 0
}

// waitingLonger returns, by key, the clients that the next ones of primary could overtake. A client pops from the first of
// its keys that has an element, whichever of them woke it.
func (bc *blockedClients) waitingLonger(next []*blockedClient, primary string) map[string][]*blockedClient {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	var earlier map[string][]*blockedClient
	for _, b := range slices.Backward(next) {
		if b.call.readsStreams() {
			continue
		}
		for _, source := range b.sources {
			if _, seen := earlier[source]; seen || source == primary || b.done.Load() {
				continue
			}
			if earlier == nil {
				earlier = map[string][]*blockedClient{}
			}
			earlier[source] = bc.keys[source].arrivedBefore(b, primary)
		}
	}
	maps.DeleteFunc(earlier, func(_ string, clients []*blockedClient) bool { return len(clients) == 0 })
	return earlier
}

// arrivedBefore returns the clients that are ahead of b at this key, and do not wait for primary too.
func (key *awaitedKey) arrivedBefore(b *blockedClient, primary string) (clients []*blockedClient) {
	for _, other := range key.clients {
		if other.arrival >= b.arrival {
			break
		}
		if _, waits := slices.BinarySearch(other.sources, primary); !waits && !other.done.Load() {
			clients = append(clients, other)
		}
	}
	return clients
}

// takeTurns returns up to limit of the first clients that still wait and may share a transaction.
func takeTurns(clients []*blockedClient, limit int) (group, rest []*blockedClient) {
	for ; len(clients) > 0 && len(group) < limit; clients = clients[1:] {
		b := clients[0]
		b.turn <- struct{}{}
		switch {
		case b.done.Load():
			<-b.turn
		case len(group) > 0 && b.c.identity != group[0].c.identity:
			<-b.turn
			return group, clients
		default:
			group = append(group, b)
		}
	}
	return group, clients
}

// popFor executes the commands of a group, and returns how many elements of primary that has used up.
func (s *Server) popFor(group []*blockedClient, primary string) (popped int) {
	if len(group) == 0 {
		return 0
	}
	calls := make([]call, len(group))
	for i, b := range group {
		calls[i] = b.call
	}
	err := group[0].c.commitRecovering(calls)
	for i, b := range group {
		if err != nil || calls[i].foundNothing() {
			b.c.work.Release()
		}
	}
	if err != nil && len(group) > 1 && !mayBeApplied(err) && !unavailable(err) {
		for i := range group {
			popped += s.popFor(group[i:i+1], primary)
		}
		return popped
	}
	s.blocked.wake(filledKeys(calls)) // without waiting, since moves can form a cycle
	for i, b := range group {
		b.call.reply = calls[i].reply
		if err != nil {
			b.call.reply = s.errorReply(err)
		}
		if b.call.poppedFrom(primary) {
			popped++
		}
		if !b.call.foundNothing() {
			b.done.Store(true)
			b.served()
			b.c.interrupt()
		}
	}
	return popped
}

// commitRecovering is commitSharing for the goroutine that holds the turn of a blocked connection. That
// may execute the commands of other connections too, and a bug in one must not take down the node.
func (c *conn) commitRecovering(calls []call) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			c.logPanic(cause)
			err = cache.ErrIndeterminate
		}
	}()
	starving := 0
	setStarving := func(n int) {
		if n != starving {
			c.s.blocked.starve(n - starving)
			starving = n
		}
	}
	defer setStarving(0)
	return c.withMemory(func() error {
		setStarving(0)
		err := c.attemptSharing(calls, true)
		if errors.Is(err, memory.ErrFull) {
			for i := range calls {
				if calls[i].from != c {
					calls[i].from.work.Release()
				}
			}
			setStarving(1)
		}
		return err
	})
}
