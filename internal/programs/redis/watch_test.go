package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const (
	aborted   = "nil[]"
	committed = "[...]"
)

// watchCase is what another client does between WATCH and EXEC. Each line is a pipeline of commands with semicolons between
// them, a duration to wait, or the name of a library call. @ stands for the watched key.
type watchCase struct {
	before  string
	between string
	want    string
}

func watchCases() []watchCase {
	return []watchCase{
		{"", "SET @ v\nDEL @", aborted},
		{"", "SET @ v;DEL @", aborted},
		{"", "MULTI;SET @ v;SET @a v;SET @b v;DEL @;EXEC", aborted},
		{"", "MSET @ v @a v @b v @c v\nDEL @ @a @b @c", aborted},
		{"", "ZADD @ 1 job\nZPOPMIN @", aborted},
		{"", "MULTI;LPUSH @ job;RPOP @;EXEC", aborted},
		{"", `EVAL "redis.call('sadd', KEYS[1], 'a') redis.call('del', KEYS[1])" 1 @`, aborted},
		{"HSET @ owner ada", "HSET @ voucher 50\nHDEL @ voucher", aborted},
		{"HSET @ owner ada", "HSET @ voucher 50;HDEL @ voucher", aborted},
		{"", "SET @ v PX 5\n10ms", aborted},
		{"", "SET @ v PX 5\n3s", aborted},
		{"", "SET @ v\nRENAME @ @a", aborted},
		{"", "SET @ v\nFLUSHDB", aborted},
		{"", "Put\nDelete", aborted},
		{"", "Add\nDeleteRange", aborted},
		{"SET @ v PX 500", "600ms", aborted},
		{"SET @ v", "DEL @", aborted},

		{"", "", committed},
		{"MSET @ v @a v @b v @c v", "", committed},
		{"MSET @ v @a v @b v @c v\nDEL @ @a @b @c", "", committed},
		{"SET @ v PX 1\n2ms", "3s", committed},
		{"", "SET @a v\nDEL @a\nMULTI;SET @b v;DEL @b;EXEC", committed},
		{"", "DEL @\nRPOP @\nHDEL @ f\nDelete\nDeleteRange\nFLUSHDB", committed},
		{"SADD @ a", "SADD @ a\nSREM @ b\nSMEMBERS @", committed},
	}
}

func (s *testServer) act(t *testing.T, c *client, key, lines string) {
	ctx, item := t.Context(), cache.K(key, "field")
	for line := range strings.Lines(strings.ReplaceAll(lines, "@", key)) {
		var err error
		switch line = strings.TrimSpace(line); line {
		case "Put":
			_, err = s.cache.Put(ctx, item, []byte("v"))
		case "Add":
			_, _, err = s.cache.Add(ctx, item, 1)
		case "Delete":
			_, err = s.cache.Delete(ctx, item)
		case "DeleteRange":
			err = s.cache.DeleteRange(ctx, cache.Primary(key))
		default:
			if pause, err := time.ParseDuration(line); err == nil {
				time.Sleep(pause)
			} else {
				c.pipeline(strings.ReplaceAll(line, ";", " => ...\n") + " => ...")
			}
		}
		must(t, err)
	}
}

// testWatchCases has a client of each server in turn watch a key that a client of the next one writes.
func testWatchCases(t *testing.T, servers []*testServer) {
	for i, c := range watchCases() {
		for j, command := range []string{"INCR @booked", "GET @"} {
			key, writing := fmt.Sprintf("k%d.%d/", i, j), servers[(i+j+1)%len(servers)]
			watcher, writer := servers[(i+j)%len(servers)].dial(), writing.dial()
			writing.act(t, writer, key, c.before)
			watcher.run("WATCH " + key + " => +OK")
			writing.act(t, writer, key, c.between)
			watcher.run("MULTI => +OK\n" + strings.ReplaceAll(command, "@", key) + " => +QUEUED")
			got := watcher.do("EXEC")
			watcher.check(fmt.Sprintf("%s after %+v", command, c), got, c.want)
			if got == aborted {
				watcher.run("EXISTS " + key + "booked => 0")
			}
		}
	}
}

func TestWatchSeesEveryWrite(t *testing.T) {
	if testkit.Simulate(t, TestWatchSeesEveryWrite) {
		return
	}
	s := start(t, Options{AllowFlush: true})
	testWatchCases(t, []*testServer{s})
	s.dial().run(`PSUBSCRIBE __keyevent@0__:* => [...]`) // the history now has whole changes
	testWatchCases(t, []*testServer{s})
}

func startMany(t *testing.T, nodes int, opts Options) (servers []*testServer) {
	for _, c := range cachetest.NewNetwork(t).Cluster(nodes) {
		servers = append(servers, serve(t, c, opts))
	}
	return servers
}

// On six nodes, some keys have no local replica, and some transactions take two phases.
func TestWatchSeesEveryWriteInACluster(t *testing.T) {
	testkit.CITier(t)
	for _, nodes := range []int{3, 6} {
		t.Run(fmt.Sprint(nodes), testkit.Bubble(func(t *testing.T) {
			servers := startMany(t, nodes, Options{AllowFlush: true})
			testWatchCases(t, servers)
			testWatchIsAtomic(t, servers[0], servers[1])
		}))
	}
}

// interrupted calls a function between the first run of each Update and its commit.
type interrupted struct {
	store
	meanwhile func()
}

func (s interrupted) Update(ctx context.Context, fn func(*cache.Tx) error, opts ...cache.TxOption) (cache.Version, error) {
	first := true
	return s.store.Update(ctx, func(tx *cache.Tx) error {
		err := fn(tx)
		if first {
			first = false
			s.meanwhile()
		}
		return err
	}, opts...)
}

// dialWith returns a client whose connection uses a wrapped store. It needs simulated time.
func (s *testServer) dialWith(wrap func(store) store) *client {
	c := s.dial()
	id := c.do("CLIENT ID")
	synctest.Wait() // until the connection is idle
	for _, conn := range s.allConns() {
		if fmt.Sprint(conn.id) == id {
			conn.store = wrap(conn.store)
		}
	}
	return c
}

func testWatchIsAtomic(t *testing.T, watching, writing *testServer) {
	writer := writing.dial()
	for i := range 12 {
		key, between := fmt.Sprint("atomic", i), []string{"SET @ v\nDEL @", "SET @ v;DEL @", "SET @other v\nDEL @other"}[i%3]
		watcher := watching.dialWith(func(inner store) store {
			return interrupted{inner, func() { writing.act(t, writer, key, between) }}
		})
		watcher.run("WATCH " + key + " => +OK\nMULTI => +OK\nINCR booked" + key + " => +QUEUED")
		watcher.check(between, watcher.do("EXEC"), []string{aborted, aborted, "[1]"}[i%3])
	}
}

func TestWatchIsCheckedByTheCommit(t *testing.T) {
	if testkit.Simulate(t, TestWatchIsCheckedByTheCommit) {
		return
	}
	s := start(t, Options{})
	testWatchIsAtomic(t, s, s)
}

// Many watched keys widen the recorded ranges, and other keys share the entries of the filter.
func TestWritesToOtherKeysNeverAbort(t *testing.T) {
	s := serve(t, cachetest.Open(t, cache.Options{Shards: 1}), Options{})
	watcher, writer := s.dial(), s.dial()
	for _, last := range []string{"other", "watched7"} {
		watcher.call(append([]string{"WATCH"}, numbered(20, "watched%d")...)...)
		for i := range 12 { // more than one page of the history
			writer.check("MSET", writer.call(append([]string{"MSET"}, numbered(1000, "watched%d/"+fmt.Sprint(i)+" v")...)...), "+OK")
		}
		writer.run("SET " + last + " v => +OK\nDEL " + last + " => 1")
		watcher.pipeline("MULTI => +OK\nINCR n => +QUEUED\nEXEC => " + map[string]string{"other": "[1]", "watched7": aborted}[last])
	}
}

// Pages are written before a large commit, and swept after a removal. Neither is a write of the key.
func TestPagesDoNotAbort(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPagesDoNotAbort) {
		return
	}
	s := startNarrow(t, maxStagedBytes)
	c := s.dial()
	c.run("WATCH l => +OK\nMULTI => +OK")
	c.call(append([]string{"RPUSH", "l"}, numbered(5000, "element%d")...)...)
	c.run("EXEC => [5000]\nDEL l => 1\nWATCH l => +OK")
	awaitSweeps()
	if stored, _ := s.storedPages(t, "l"); stored != 0 {
		t.Fatalf("%d pages are left", stored)
	}
	c.pipeline("MULTI => +OK\nRPUSH l a => +QUEUED\nEXEC => [1]")
}

// TestWatchWhileShardsMove grows a cluster from one node to six, which regroups its shards and moves their replicas.
func TestWatchWhileShardsMove(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWatchWhileShardsMove) {
		return
	}
	network := cachetest.NewNetwork(t)
	var peers []string
	var nodes []*cache.Cache
	var moved atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer moved.Store(true)
	for node := range 6 {
		s := serve(t, network.Open(t.TempDir(), peers...), Options{})
		peers, nodes = append(peers, cachetest.AddrOf(t, s.cache)), append(nodes, s.cache)
		c := s.dial()
		clients.Go(func() {
			for round := 0; !moved.Load() && !t.Failed(); round++ {
				key := fmt.Sprint("k", node, ".", round)
				c.run("WATCH " + key + " => +OK\nMULTI => +OK\nINCR " + key + " => +QUEUED\nEXEC => [1]")
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	testkit.Eventually(t, testTimeout, "replicas on every node", func() bool {
		time.Sleep(time.Second)
		holders := map[string]bool{}
		for i := range 200 {
			for _, id := range nodes[0].Nodes(cache.K(fmt.Sprint(i), "")) {
				holders[id] = true
			}
		}
		return len(holders) == len(nodes)
	})
}

// Without the history, EXEC compares the items that exist. It must not abort forever.
func TestWatchWithoutHistory(t *testing.T) {
	for name, history := range map[string]cache.HistoryOptions{"disabled": {MaxBytes: -1}, "pruned": {Retention: time.Minute}} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			s := serve(t, cachetest.Open(t, cache.Options{Shards: 2, History: history}), Options{})
			watcher, writer := s.dial(), s.dial()
			for _, c := range []watchCase{{"", "SET k v\nDEL k", "[1]"}, {"", "", "[2]"}, {"", "SET k v", aborted}} {
				watcher.run("WATCH k => +OK")
				s.act(t, writer, "k", c.between+"\n3m")
				watcher.pipeline("MULTI => +OK\nINCR n => +QUEUED\nEXEC => " + c.want)
			}
		}))
	}
}

// Version 0.4.0 cannot read the history that WATCH needs.
func TestWatchWaitsForFinalization(t *testing.T) {
	dir := cachetest.WithFormat(t, base.Format040, cache.Options{Dir: t.TempDir(), Shards: 2}).Dir
	for _, stage := range []struct {
		name           string
		hold, finalize bool
		want           string
	}{{"held", true, false, "[1]"}, {"upgraded", false, false, "[2]"}, {"finalized", false, true, aborted}, {"restarted", false, false, aborted}} {
		t.Run(stage.name, func(t *testing.T) {
			s := serve(t, cachetest.Open(t, cache.Options{Dir: dir, Shards: 2, HoldFormat: stage.hold}), Options{})
			if stage.finalize {
				must(t, s.cache.Admin().FinalizeUpgrade(t.Context()))
			}
			watcher, writer := s.dial(), s.dial()
			watcher.run("WATCH k => +OK")
			s.act(t, writer, "k", "SET k v\nDEL k\nSET k v;DEL k")
			watcher.pipeline("MULTI => +OK\nINCR n => +QUEUED\nEXEC => " + stage.want)
		})
	}
}

// Watches of the library share the history with WATCH, and see none of its entries.
func TestWatchLeavesNoEvents(t *testing.T) {
	s := start(t, Options{})
	c := s.dial()
	c.run("WATCH k => +OK\nSET k unseen => +OK\nDEL k => 1")
	var events []string
	for event, err := range s.cache.Watch(t.Context(), cache.All()) {
		must(t, err)
		if event.Kind != cache.EventCurrent {
			events = append(events, fmt.Sprint(event.Kind, " ", string(event.Item.Value)))
			break
		}
		c.pipeline("SET k transient => +OK\nDEL k => 1")
		c.run("SET k seen => +OK")
	}
	c.check("events", fmt.Sprint(events), "[put seen]")
}

// The time stands still during a script, as in Redis.
func TestScriptsHaveOneClock(t *testing.T) {
	if testkit.Simulate(t, TestScriptsHaveOneClock) {
		return
	}
	s := start(t, Options{})
	s.dial().run("RPUSH l a => 1")
	_, err := s.cache.Update(t.Context(), func(tx *cache.Tx) error {
		run := txn{s: s.Server, ctx: t.Context(), call: &call{}, r: slowReader{tx, t.Context()}, tx: tx, budget: maxReplyBytes}
		const script = "redis.call('pexpire', 'l', 5) return {redis.call('rpush', 'l', 'b'), redis.call('pttl', 'l')}"
		reply := run.execute(s.commands["eval"], arguments{[]byte("eval"), []byte(script), []byte("0")})
		if got := string(reply.Append(nil, false)); got != "*2\r\n:2\r\n:5\r\n" {
			t.Errorf("the length and the TTL are %q", got)
		}
		return run.err
	})
	must(t, err)
}
