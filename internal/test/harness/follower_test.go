package harness

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// followers watch ranges of a cluster beside the load and the faults of a test.
type followers []*follower

type follower struct {
	*Follower
	t *testing.T
}

func newFollowers(t *testing.T, c Followed, rng *rand.Rand, ranges ...base.Range) (all followers) {
	for _, r := range ranges {
		all = append(all, &follower{&Follower{Cluster: c, Range: r, Total: -1, Rand: testkit.Fork(rng)}, t})
	}
	return all
}

// start has the followers run until ctx ends.
func (fs followers) start(ctx context.Context, running *sync.WaitGroup) {
	for _, f := range fs {
		running.Go(func() {
			if err := f.Run(ctx); err != nil {
				f.t.Errorf("a watch of %v: %v", f.Range, err)
			}
		})
	}
}

// check compares what was reported with what there is. REQUIRES: nobody writes, and the followers have ended.
func (fs followers) check(ctx context.Context) {
	for _, f := range fs {
		if err := f.Check(ctx); err != nil {
			f.t.Errorf("a watch of %v: %v", f.Range, err)
		}
		f.t.Logf("watches of %v: %v", f.Range, f.Stats())
	}
}

// scribble returns a loop that writes keys which nobody reads, and deletes ranges of them, until ctx ends. Only followers check the result,
// so errors do not matter.
func scribble(ctx context.Context, c *Cluster, rng *rand.Rand) func() {
	const prefix = "scribble/"
	once := func(n *node.Node) error {
		key := base.K(prefix+strconv.Itoa(rng.IntN(10)), strconv.Itoa(rng.IntN(5)))
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		var beside sync.WaitGroup
		defer beside.Wait()
		beside.Go(func() { _, _ = n.Write(ctx, base.Write{Key: key}, base.RequestID{}) })
		switch rng.IntN(10) {
		case 0:
			return n.DeleteRange(ctx, base.PrimaryPrefix(prefix), base.RequestID{})
		case 1: // with a request id even a few keys are one event
			return n.DeleteRange(ctx, base.Primary(key.Primary), base.NewRequestID())
		}
		return nil
	}
	return func() {
		for ; ctx.Err() == nil; time.Sleep(time.Duration(rng.IntN(400)) * time.Millisecond) {
			_ = c.reach(rng.IntN(c.Nodes()), once)
		}
	}
}

func TestFollowerFindsABrokenChain(t *testing.T) {
	first := base.Item{Key: base.K("a", ""), Version: 1, Value: []byte("1")}
	for name, previous := range map[string]base.Item{
		"none":            {},
		"another value":   {Key: first.Key, Version: 1, Value: []byte("2")},
		"another version": {Key: first.Key, Version: 2, Value: first.Value},
	} {
		f := &Follower{Total: -1, items: map[base.Key]base.Item{}}
		if err := f.take(base.Event{Kind: base.EventPut, Item: first}); err != nil {
			t.Fatal(err)
		}
		if f.take(base.Event{Kind: base.EventPut, Item: base.Item{Key: first.Key, Version: 3}, Previous: previous}) == nil {
			t.Errorf("%s is accepted as the previous item", name)
		}
	}
}
