package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// upTo returns a random time less than d.
func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

// unsureOf returns the id from the error of a write whose outcome is unknown.
func unsureOf(t *testing.T, err error) base.RequestID {
	t.Helper()
	var e *base.Error
	if !errors.Is(err, base.ErrIndeterminate) || !errors.As(err, &e) || !base.IsNodeRequestID(e.RequestID) {
		t.Fatalf("a write whose caller has gone ended with %+v", err)
	}
	return e.RequestID
}

// The answer to a write is lost, or the write is. Its caller has no request id, and still every
// node can tell the outcome.
func TestOutcomeOfAWriteWithoutAnID(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		for _, shards := range []int{1, 2} {
			t.Run(fmt.Sprintf("arrives=%v,shards=%d", arrives, shards), testkit.Bubble(func(t *testing.T) {
				c := onThree(t, 4)
				ctx := testkit.Context(t)
				h := c.hostOf(3)                                                // has no replica, so that each of its entries is a request
				deciding, gone := make(chan struct{}, 100), make(chan struct{}) // gone is closed when the caller has its error
				known, arrived := make(chan struct{}), make(chan struct{})      // the outcome, and then the entry
				tell, arrive := sync.OnceFunc(func() { close(known) }), sync.OnceFunc(func() { close(arrived) })
				defer tell()
				lost := func(q *transport.Request) bool {
					return q.Kind == transport.Propose && (shards == 1 || has(q, logentry.StepDecide))
				}
				call, cancel := context.WithCancel(ctx)
				var late atomic.Pointer[transport.Request]
				pass := func(q *transport.Request) {
					if lost(q) && call.Err() == nil && !arrives {
						late.Store(q)
						deciding <- struct{}{}
						<-known // the entry arrives after its caller has gone
					}
				}
				c.nodes[3].remote.asking.Store(&pass)
				c.onAsk(3, func(q *transport.Request, err error) error {
					if lost(q) && call.Err() == nil && arrives {
						deciding <- struct{}{}
						<-gone
						return &base.Error{Outcome: base.OutcomeUnknown, Err: base.ErrUnavailable}
					}
					if held := late.Load(); held != nil && bytes.Equal(held.Bytes, q.Bytes) {
						arrive()
					}
					return err
				})
				var writes []base.Write
				for i := range shards {
					writes = append(writes, base.Write{Key: keyOn(h, base.ShardID(i), 1), Value: []byte("v")})
				}
				go func() {
					<-deciding
					cancel()
				}()
				_, err := h.MultiWrite(call, writes, base.RequestID{})
				close(gone)
				id := unsureOf(t, err)
				for _, node := range []int{3, 0} {
					outcome, version, err := c.hostOf(node).Outcome(ctx, id)
					if err != nil || outcome == base.OutcomeUnknown || (outcome == base.OutcomeApplied) != arrives {
						t.Errorf("node %d: %v, version %d, %v", node, outcome, version, err)
					}
					if tell(); !arrives {
						<-arrived
					}
					for _, w := range writes {
						it, err := h.Get(ctx, h.ShardOf(w.Key), w.Key, base.ReadOptions{})
						if err != nil || it.Version != version {
							t.Errorf("node %d says version %d, stored is %d, %v", node, version, it.Version, err)
						}
					}
				}
				c.stop(3)
				c.start(3)
				if outcome, _, err := c.hostOf(0).Outcome(ctx, id); outcome != base.OutcomeUnknown || err != nil {
					t.Errorf("of a node that was started anew: %v, %v", outcome, err)
				}
			}))
		}
	}
}

// withAndWithoutPeers runs a test on a node by itself, and on one of a cluster that has no replica.
func withAndWithoutPeers(t *testing.T, test func(*testing.T, *Host)) {
	t.Run("solo", testkit.Bubble(func(t *testing.T) { test(t, newSolo(t)) }))
	t.Run("cluster", testkit.Bubble(func(t *testing.T) { test(t, onThree(t, 4).hostOf(3)) }))
}

// An Update with a request id that writes nothing has no version, and is remembered like any other: a
// repetition writes nothing either, whatever its function would do.
func TestUpdateWithAnIDThatWritesNothing(t *testing.T) {
	withAndWithoutPeers(t, func(t *testing.T, h *Host) {
		ctx := testkit.Context(t)
		id, key := base.NewRequestID(), base.K("k", "")
		for _, write := range []bool{false, true} {
			repeated := !write
			version, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{RequestID: id, Repeated: &repeated}, func(tx *Tx) error {
				if write {
					return tx.Write(base.Write{Key: key})
				}
				_, err := tx.MultiGet([]base.Key{key})
				return err
			})
			if version != 0 || err != nil || repeated != write {
				t.Errorf("version %d, repeated %v, %v", version, repeated, err)
			}
		}
		if outcome, version, err := h.Outcome(ctx, id); outcome != base.OutcomeApplied || version != 0 || err != nil {
			t.Errorf("outcome: %v, version %d, %v", outcome, version, err)
		}
	})
}

// An id is used for an Update that is applied, then for a write that is refused and one that is applied. Each is on
// a shard of its own, and all are remembered.
func TestOutcomeOfAnIDUsedSeveralTimes(t *testing.T) {
	withAndWithoutPeers(t, func(t *testing.T, h *Host) {
		ctx := testkit.Context(t)
		for _, applied := range []base.ShardID{0, 2} {
			id := base.RequestID{7: 1, 15: byte(applied)} // an Update with it is remembered on shard 1
			update := func() (base.Version, error) {
				return h.Update(ctx, base.DefaultLimits(), base.TxOptions{RequestID: id}, func(tx *Tx) error { return tx.Write(base.Write{Key: keyOn(h, 1, 1)}) })
			}
			first, err := update()
			if err != nil {
				t.Fatal(err)
			}
			refused := base.Write{Key: keyOn(h, 2-applied, 1), Kind: base.WriteDelete, Cond: base.Cond{Kind: base.CondVersion, Version: 1}}
			if _, err := h.Write(ctx, &refused, id); !errors.Is(err, base.ErrVersionMismatch) {
				t.Errorf("a write whose condition fails: %v", err)
			}
			if outcome, version, err := h.Outcome(ctx, id); outcome != base.OutcomeApplied || version != first || err != nil {
				t.Errorf("outcome: %v, version %d, %v; want version %d", outcome, version, err, first)
			}
			if _, err := h.Write(ctx, &base.Write{Key: keyOn(h, applied, 1)}, id); err != nil {
				t.Errorf("a write of another key: %v", err)
			}
			if again, err := update(); again != first || err != nil {
				t.Errorf("the Update repeated: version %d, %v; want %d", again, err, first)
			}
		}
	})
}

// guess is a write whose caller was not told the outcome.
type guess struct {
	id     base.RequestID
	key    base.Key // no other write has this key
	node   int
	delete bool
	before base.Version // of the key, if this is a delete
}

// unsureBench writes until it is stopped, on nodes that lose contact, with leaders that change and
// deadlines that are short.
type unsureBench struct {
	*testing.T
	hosts   []*Host
	round   int        // has keys of its own
	mu      sync.Mutex // protects what follows
	guesses []guess
	asked   map[base.RequestID]base.Outcome // during the faults
}

// write makes one write of a new key, and records it if the outcome is unknown.
func (b *unsureBench) write(ctx context.Context, rng *rand.Rand, worker, n int) {
	g := guess{node: rng.IntN(len(b.hosts)), key: base.K(fmt.Sprint("k", b.round, "-", worker, "-", n), "")}
	h, limits := b.hosts[g.node], base.DefaultLimits()
	w := base.Write{Key: g.key, Value: []byte("v")}
	kind := rng.IntN(5)
	if g.delete = kind == 4; g.delete {
		version, err := h.Write(ctx, &w, base.RequestID{})
		if err != nil {
			return
		}
		g.before, w = version, base.Write{Kind: base.WriteDelete, Key: g.key}
	}
	other := base.Write{Key: base.K(g.key.Primary+"'", ""), Value: []byte("v")}
	call, cancel := context.WithTimeout(ctx, upTo(rng, 8*time.Millisecond))
	defer cancel()
	var err error
	switch kind {
	case 0:
		_, err = h.MultiWrite(call, []base.Write{w, other}, base.RequestID{})
	case 1:
		_, err = h.Update(call, limits, base.TxOptions{}, func(tx *Tx) error { return errors.Join(tx.Write(w), tx.Write(other)) })
	case 2:
		err = h.IndependentWrites(call, []base.Write{w, other})[0].Err
	default:
		_, err = h.Write(call, &w, base.RequestID{})
	}
	var e *base.Error
	if !errors.As(err, &e) || e.Outcome != base.OutcomeUnknown {
		return
	}
	if g.id = e.RequestID; !base.IsNodeRequestID(g.id) {
		b.Errorf("an unknown outcome without an id: %+v", e)
	}
	soon, done := context.WithTimeout(ctx, 20*time.Millisecond)
	defer done()
	outcome, _, err := b.hosts[rng.IntN(len(b.hosts))].Outcome(soon, g.id)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.guesses = append(b.guesses, g)
	if err == nil {
		b.asked[g.id] = outcome
	}
}

// check compares the answers of Outcome with what is stored, and returns how many writes were applied.
func (b *unsureBench) check(ctx context.Context, rng *rand.Rand) int {
	sent := map[base.Outcome]int{}
	for _, g := range b.guesses {
		h := b.hosts[rng.IntN(len(b.hosts))]
		outcome, version, err := h.Outcome(ctx, g.id)
		if err != nil {
			b.Fatal(err)
		}
		it, err := h.Get(ctx, h.ShardOf(g.key), g.key, base.ReadOptions{})
		if err != nil {
			b.Fatal(err)
		}
		applied := it.Exists() != g.delete
		switch {
		case outcome == base.OutcomeUnknown, applied != (outcome == base.OutcomeApplied), applied && !g.delete && it.Version != version, applied && g.delete && version <= g.before:
			b.Errorf("%+v: %v at version %d, stored is version %d", g, outcome, version, it.Version)
		}
		if first, asked := b.asked[g.id]; asked && first != outcome {
			b.Errorf("%+v: first %v, then %v", g, first, outcome)
		}
		sent[outcome]++
	}
	b.Logf("%d unknown outcomes, %d asked for at once: %v", len(b.guesses), len(b.asked), sent)
	return sent[base.OutcomeApplied]
}

// run writes for a while, with faults beside it if there are any, and again if a machine was too busy to apply
// any write whose caller had gone.
func (b *unsureBench) run(ctx context.Context, rng *rand.Rand, fault func(*rand.Rand)) {
	testkit.Eventually(b, time.Minute, "an unknown outcome of a write that was applied", func() bool {
		b.round++
		b.guesses, b.asked = nil, map[base.RequestID]base.Outcome{}
		until := time.Now().Add(unsureTime)
		var all sync.WaitGroup
		for worker := range 8 {
			rng := rand.New(rand.NewPCG(rng.Uint64(), 0))
			all.Go(func() {
				for n := 0; time.Now().Before(until); n++ {
					time.Sleep(upTo(rng, 20*time.Millisecond))
					b.write(ctx, rng, worker, n)
				}
			})
		}
		for fault != nil && time.Now().Before(until) {
			fault(rng)
		}
		all.Wait()
		return b.check(ctx, rng) > 0 || b.Failed()
	})
}

const unsureTime = 3 * time.Second

func TestEveryUnknownOutcomeIsKnownLater(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEveryUnknownOutcomeIsKnownLater) {
		return
	}
	c := onThree(t, 4)
	ctx := testkit.Context(t)
	b := &unsureBench{T: t}
	for i := range c.nodes {
		b.hosts = append(b.hosts, c.hostOf(i))
	}
	b.run(ctx, testkit.Rand(t), func(rng *rand.Rand) {
		i := rng.IntN(len(c.nodes))
		switch rng.IntN(3) {
		case 0:
			for _, led := range c.hostOf(i).Led() {
				_ = c.hostOf(i).TransferLeader(ctx, led.Group, 1+rng.Uint64N(3))
			}
		default:
			c.isolate(i, rng.IntN(2) == 0)
		}
		time.Sleep(upTo(rng, 300*time.Millisecond))
		c.net.Heal()
		c.nodes[i].remote.unreachable.Store(false)
		time.Sleep(upTo(rng, 200*time.Millisecond))
	})
}

func TestEveryUnknownOutcomeIsKnownLaterAlone(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEveryUnknownOutcomeIsKnownLaterAlone) {
		return
	}
	rng := testkit.Rand(t)
	var slow atomic.Bool
	disk := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if slow.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			time.Sleep(rand.N(10 * time.Millisecond))
		}
		return nil
	})
	b := &unsureBench{T: t, hosts: []*Host{newSoloOn(t, testdisk.Faulty(vfs.NewMem(), disk))}}
	slow.Store(true)
	defer slow.Store(false) // an engine that closes holds a lock while it syncs
	b.run(testkit.Context(t), rng, nil)
}
