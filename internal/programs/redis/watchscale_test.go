package redis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// heldWatch is a client between WATCH and EXEC, and whether one of its keys has been written.
type heldWatch struct {
	*client
	keys    []string
	written bool
}

// keyMaker returns keys that are similar, so that the recorded ranges widen to prefixes, or unrelated, so that they widen to everything.
type keyMaker struct {
	rand *rand.Rand
	made int
}

func (m *keyMaker) keys(n int, similar bool) []string {
	keys := make([]string, n)
	for i := range keys {
		m.made++
		keys[i] = fmt.Sprint("job:", m.made, ":lock")
		if !similar {
			keys[i] = fmt.Sprintf("%s%d", []byte{byte(0x80 + m.rand.IntN(0x80))}, m.made)
		}
	}
	return keys
}

// testHeldWatches has clients watch few or many keys, some of which come and go. Others then watch many more, and the history is
// looked at several times before EXEC.
func testHeldWatches(t *testing.T, servers []*testServer, many int) {
	r := testkit.Rand(t)
	maker, dial := keyMaker{rand: r}, func() *client { return servers[r.IntN(len(servers))].dial() }
	other := dial()
	for stage, similar := range []bool{true, false} {
		watches := make([]heldWatch, 12)
		for i := range watches {
			w := &watches[i]
			w.client, w.keys, w.written = dial(), maker.keys(1, true), i%3 != 0
			if i >= len(watches)-3 {
				w.keys = maker.keys(many, similar)
			}
			w.check("WATCH", w.call(append([]string{"WATCH"}, w.keys...)...), "+OK")
			key := w.keys[r.IntN(len(w.keys))]
			if !w.written {
				key += "/other"
			}
			other.check("SET", other.call("SET", key, "v"), "+OK")
			other.check("DEL", other.call("DEL", key), "1")
		}
		time.Sleep(time.Duration(25+r.IntN(10)) * time.Second)
		for i, w := range watches {
			want := map[bool]string{true: aborted, false: committed}[w.written]
			w.run("MULTI => +OK\n" + []string{"INCR booked", "GET booked"}[(stage+i)%2] + " => +QUEUED")
			w.check(fmt.Sprintf("EXEC with %d keys, such as %q", len(w.keys), w.keys[0]), w.do("EXEC"), want)
		}
	}
}

func TestHeldWatchesSurviveWidening(t *testing.T) {
	if testkit.Simulate(t, TestHeldWatchesSurviveWidening) {
		return
	}
	testHeldWatches(t, []*testServer{serve(t, cachetest.Open(t, cache.Options{Shards: 2}), Options{})}, 300)
}

// Before format 8, a node asks another about one key at a time.
func TestHeldWatchesSurviveWideningInACluster(t *testing.T) {
	testkit.RowOnly(t)
	for _, c := range []struct{ nodes, format int }{{3, base.NewestFormat}, {6, base.NewestFormat}, {6, base.Format050}} {
		t.Run(fmt.Sprintf("%d nodes, format %d", c.nodes, c.format), testkit.Bubble(func(t *testing.T) {
			var servers []*testServer
			for _, node := range cachetest.NewNetwork(t).ClusterWithFormat(c.format, c.nodes) {
				if !node.UsesFormat(c.format) || node.UsesFormat(c.format+1) {
					t.Fatal("the cluster has another format")
				}
				servers = append(servers, serve(t, node, Options{}))
			}
			testHeldWatches(t, servers, 2000)
		}))
	}
}

// slowGets takes a second for each Get.
type slowGets struct{ store }

func (s slowGets) Get(ctx context.Context, key cache.Key, opts ...cache.ReadOption) (cache.Item, error) {
	time.Sleep(time.Second)
	if ctx.Err() != nil {
		return cache.Item{}, base.ContextEndedError(ctx)
	}
	return s.store.Get(ctx, key, opts...)
}

// Clients retry after CLUSTERDOWN, which would be in vain.
func TestWatchOfTooManyKeysNamesTheCause(t *testing.T) {
	if testkit.Simulate(t, TestWatchOfTooManyKeysNamesTheCause) {
		return
	}
	s := start(t, Options{})
	c := s.dialWith(func(inner store) store { return slowGets{inner} })
	c.write(encode(slices.Insert(numbered(5000, "k%d"), 0, "WATCH")...))
	time.Sleep(testTimeout)
	if reply := c.read(); !strings.HasPrefix(reply, "-ERR the command reads too many keys") {
		t.Errorf("WATCH returned %s", reply)
	}
	c.pipeline("MULTI => +OK\nINCR n => +QUEUED\nEXEC => " + aborted)
}
