package server

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var (
	earlier = flag.String("earlier", "", "`path` of the server that TestUpgrade begins with, of this version or the previous one")
	oldest  = flag.String("oldest", "", "`path` of a server of a release before that of -earlier")
)

// rows are written and read by callers that use every server as long as it is up.
type rows struct {
	*servers
	up      []sync.RWMutex // for each server: callers hold it, a stop has it alone
	written []int          // rows that were acknowledged, by caller
	longest atomic.Int64
}

func rowPath(caller, n int) string { return fmt.Sprintf("/api/kv/row%d-%d/s", caller, n) }

// call writes rows until stop, and reads each on another server. None of these calls may fail.
func (r *rows) call(caller int, rng *rand.Rand, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
		}
		n := r.written[caller]
		if r.want(rng, http.MethodPut, rowPath(caller, n), fmt.Sprint(n)) && r.want(rng, http.MethodGet, rowPath(caller, n), "") {
			r.written[caller]++
		}
	}
}

func (r *rows) want(rng *rand.Rand, method, path, body string) bool {
	i := rng.IntN(len(r.up))
	for !r.up[i].TryRLock() {
		i = rng.IntN(len(r.up))
	}
	defer r.up[i].RUnlock()
	began := time.Now()
	status, text := exchange(r.t.Context(), r.client, method, r.URL(i)+path, body)
	if took := int64(time.Since(began)); took > r.longest.Load() {
		r.longest.Store(took) // roughly, which is enough for the log
	}
	if status != http.StatusOK {
		r.t.Errorf("%s %s on server %d, which was up, after %v: %d %s", method, path, i, time.Since(began), status, text)
	}
	return status == http.StatusOK
}

// shards waits until ok holds for the shards, each with n replicas that work, and for the number of their groups.
func (r *rows) shards(what string, n int, ok func(groups int, leaders, members map[string]int) bool) {
	r.t.Helper()
	r.await(0, "/api/cluster/shards", what, func(body string) bool {
		var got struct{ Shards []cache.ShardInfo }
		if err := json.Unmarshal([]byte(body), &got); err != nil || len(got.Shards) == 0 {
			return false
		}
		clocks, leaders, members := map[cache.Version]bool{}, map[string]int{}, map[string]int{}
		for _, s := range got.Shards {
			if s.State != "serving" || len(s.Replicas) != n {
				return false
			}
			clocks[s.Clock] = true // shards have the clock of their group
			leaders[s.Leader]++
			for _, node := range s.Replicas {
				members[node]++
			}
		}
		return ok(len(clocks), leaders, members)
	})
}

// foundEarlier starts a cluster of so many servers of the earlier version. More servers, up to six, and the next starts
// of all are of this version. With -oldest, that release bootstraps the cluster, whose format then stays.
func foundEarlier(t *testing.T, founders int) (*rows, []*servertest.Process) {
	t.Helper()
	s := newServers(t, 6)
	var seeds []string
	for i := range founders {
		seeds = append(seeds, strings.TrimPrefix(s.URL(i), "http://"))
	}
	now := s.Binary
	s.Binary, s.Flags = cmp.Or(*oldest, *earlier), []string{"--metrics-port=0", "--cluster-port=0", "--insecure", "--seeds", strings.Join(seeds, ",")}
	running := make([]*servertest.Process, 6)
	for i := range founders {
		running[i] = s.Start(i, fmt.Sprint("--expect=", founders))
	}
	for i := range founders {
		s.await(i, "/readyz", "a server to be ready", always)
	}
	if *oldest != "" {
		s.await(0, "/api/cluster/nodes", "all members", func(body string) bool { return strings.Contains(body, fmt.Sprint("node", founders)) })
		s.restartAll(founders, *earlier)
		copy(running, s.Running)
	}
	s.Binary, s.Flags = now, append(s.Flags, "--log-dir=")

	r := &rows{servers: s, up: make([]sync.RWMutex, 6), written: make([]int, 6)}
	for i := founders; i < 6; i++ {
		r.up[i].Lock()
	}
	return r, running
}

// check reads all that was acknowledged.
func (r *rows) check() {
	r.t.Helper()
	total := 0
	for caller, written := range r.written {
		total += written
		for n := range written {
			if status, body := fetch(r.t, r.client, http.MethodGet, r.URL(n%3)+rowPath(caller, n), ""); status != http.StatusOK || body != fmt.Sprint(n) {
				r.t.Errorf("row %d of caller %d: %d %s", n, caller, status, body)
			}
		}
	}
	r.t.Logf("%d writes acknowledged; the longest call took %v", total, time.Duration(r.longest.Load()))
}

// compare has the first server compare the replicas, and wants a text in the answer.
func (r *rows) compare(want string) {
	r.t.Helper()
	status, body := fetch(r.t, r.client, http.MethodPost, r.URL(0)+"/api/cluster/compare", "")
	if r.t.Logf("comparison: %.200s", body); status != http.StatusOK || !strings.Contains(body, want) {
		r.t.Errorf("the comparison lacks %s: %d %s", want, status, body)
	}
}

// follow watches all rows, which needs servers of this version. Once the callers have ended, end wants each row to have come once.
func (r *rows) follow() (end func()) {
	ctx, stop := context.WithCancel(r.t.Context())
	far := newClient(r.t, client.Options{Timeout: testTimeout}, r.URL(0), r.URL(1), r.URL(2))
	var seen atomic.Int64
	var watcher sync.WaitGroup
	watcher.Go(func() {
		keys := map[cache.Key]bool{}
		for e, err := range far.Watch(ctx, cache.PrimaryPrefix("row"), cache.Snapshot()) {
			if err != nil && ctx.Err() == nil || keys[e.Item.Key] {
				r.t.Errorf("watch: %v of %v, %v", e.Kind, e.Item.Key, err)
			}
			if e.Kind == cache.EventPut {
				keys[e.Item.Key] = true
				seen.Add(1)
			}
		}
	})
	return func() {
		defer watcher.Wait()
		defer stop()
		total := 0
		for _, written := range r.written {
			total += written
		}
		testkit.Eventually(r.t, testTimeout, "a watch to report each row", func() bool { return seen.Load() == int64(total) })
	}
}

// TestUpgrade founds a cluster of three to five servers of an earlier version, replaces them one by one, adds more until there
// are six, and takes three out again, all under load.
func TestUpgrade(t *testing.T) {
	if *earlier == "" {
		t.Skip("needs -earlier: make upgrade builds the released servers")
	}
	rng := testkit.Rand(t)
	founders := 3 + rng.IntN(3)
	r, running := foundEarlier(t, founders)
	s := r.servers
	stop := make(chan struct{})
	var callers sync.WaitGroup
	for caller := range r.written {
		own := testkit.Fork(rng)
		callers.Go(func() { r.call(caller, own, stop) })
	}
	end := func(i int) {
		t.Helper()
		r.up[i].Lock()
		if code := running[i].Stop(syscall.SIGTERM); code != exitStopped {
			t.Errorf("server %d: exit code %d after SIGTERM\n%s", i, code, running[i].Log())
		}
	}
	for i := range founders {
		end(i)
		running[i] = s.Start(i)
		s.await(i, "/readyz", "an upgraded server to be ready", always)
		r.up[i].Unlock()
		r.compare(`"differences":[]`)
	}
	endWatch := r.follow()
	r.shards("shared groups", 3, func(groups int, leaders, _ map[string]int) bool {
		return groups <= map[int]int{3: 1, 4: 6, 5: 10}[founders] && len(leaders) <= groups
	})
	for i := founders; i < 6; i++ {
		running[i] = s.Start(i)
		s.await(i, "/readyz", "a new server to be ready", always)
		r.up[i].Unlock()
	}
	r.shards("shards on six servers", 3, func(_ int, leaders, members map[string]int) bool { return len(members) == 6 && len(leaders) > 1 })
	for i := 3; i < 6; i++ {
		node := fmt.Sprintf("%s/api/cluster/nodes/node%d", s.URL(0), i+1)
		if status, body := fetch(t, s.client, http.MethodPost, node+"/drain", ""); status != http.StatusOK || !strings.HasSuffix(strings.TrimSpace(body), `{"ok":true}`) {
			t.Errorf("drain server %d: %d %s", i, status, body)
		}
		end(i)
		if status, body := fetch(t, s.client, http.MethodDelete, node, ""); status != http.StatusOK {
			t.Errorf("remove server %d: %d %s", i, status, body)
		}
	}
	r.shards("shards on three servers", 3, func(_ int, _, members map[string]int) bool { return len(members) == 3 })
	close(stop)
	callers.Wait()
	endWatch()
	r.check()
	r.compare(`"ok":true`)
	for i := range 3 {
		end(i)
	}
}

// restartAll stops the first n servers, and then starts them with another binary.
func (s *servers) restartAll(n int, binary string) {
	s.t.Helper()
	for i := range n {
		s.Running[i].Stop(syscall.SIGTERM)
	}
	s.Binary = binary
	for i := range n {
		s.Start(i)
	}
	for i := range n {
		s.await(i, "/readyz", "a restarted server to be ready", always)
	}
}

// This release shares no cluster with one before the previous release, whichever of the two comes later. Once all nodes have stopped,
// it opens their directories.
func TestOlderReleaseIsRefused(t *testing.T) {
	if *oldest == "" {
		t.Skip("needs -oldest: make upgrade builds the released servers")
	}
	s := newServers(t, 4)
	current := s.Binary
	s.Flags = []string{"--log-dir=", "--metrics-port=0", "--cluster-port=0", "--insecure", "--shards=6", "--seeds", strings.Join(s.Addrs[:3], ",")}
	refused := func(i int, binary string) {
		t.Helper()
		s.Binary = binary
		p := s.Start(i)
		if code := p.Wait(); code == exitStopped || !strings.Contains(p.Log(), "upgrade through each release in turn, or stop all nodes") {
			t.Fatalf("server %d exits with %d:\n%s", i, code, p.Log())
		}
	}
	s.Binary = *oldest
	for i := range 3 {
		s.Start(i, "--expect=3")
	}
	s.replicated(0, 3)
	if status, body := fetch(t, s.client, http.MethodPut, s.URL(0)+rowPath(0, 0), "kept"); status != http.StatusOK {
		t.Fatalf("put: %d %s", status, body)
	}

	refused(3, current) // as a new member
	s.Running[2].Stop(syscall.SIGTERM)
	refused(2, current) // on the directory of a member
	s.Binary = *oldest
	s.Start(2)
	s.await(2, "/readyz", "the older release to open the directory again", always)

	s.restartAll(3, current)
	if status, body := s.read(2, rowPath(0, 0)); status != http.StatusOK || body != "kept" {
		t.Errorf("after the restart of all servers: %d %s", status, body)
	}
	s.Dir = t.TempDir()
	refused(3, *oldest)
}
