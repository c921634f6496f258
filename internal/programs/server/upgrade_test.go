package server

import (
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

var earlier = flag.String("earlier", "", "`path` of the server that TestUpgrade begins with, of this version or an earlier one")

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
	status, text := exchange(r.t.Context(), r.client, method, r.url(i)+path, body)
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
// of all are of this version.
func foundEarlier(t *testing.T, founders int) (*rows, []*servertest.Process) {
	t.Helper()
	s := newServers(t, 6)
	var seeds []string
	for i := range founders {
		seeds = append(seeds, strings.TrimPrefix(s.url(i), "http://"))
	}
	now := s.binary
	s.binary, s.args = *earlier, []string{"--metrics-port=0", "--cluster-port=0", "--insecure", "--seeds", strings.Join(seeds, ",")}
	running := make([]*servertest.Process, 6)
	for i := range founders {
		running[i] = s.launch(i, fmt.Sprint("--expect=", founders))
	}
	for i := range founders {
		s.await(i, "/readyz", "a server to be ready", always)
	}
	s.binary, s.args = now, append(s.args, "--log-dir=")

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
			if status, body := fetch(r.t, r.client, http.MethodGet, r.url(n%3)+rowPath(caller, n), ""); status != http.StatusOK || body != fmt.Sprint(n) {
				r.t.Errorf("row %d of caller %d: %d %s", n, caller, status, body)
			}
		}
	}
	r.t.Logf("%d writes acknowledged; the longest call took %v", total, time.Duration(r.longest.Load()))
}

// compare has the first server compare the replicas, and wants a text in the answer.
func (r *rows) compare(want string) {
	r.t.Helper()
	status, body := fetch(r.t, r.client, http.MethodPost, r.url(0)+"/api/cluster/compare", "")
	if r.t.Logf("comparison: %.200s", body); status != http.StatusOK || !strings.Contains(body, want) {
		r.t.Errorf("the comparison lacks %s: %d %s", want, status, body)
	}
}

// follow watches all rows, which needs servers of this version. Once the callers have ended, end wants each row to have come once.
func (r *rows) follow() (end func()) {
	ctx, stop := context.WithCancel(r.t.Context())
	far := newClient(r.t, client.Options{Timeout: testTimeout}, r.url(0), r.url(1), r.url(2))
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
		t.Skip("needs -earlier: the upgrade rows of make soak build the released servers")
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
		running[i] = s.launch(i)
		s.await(i, "/readyz", "an upgraded server to be ready", always)
		r.up[i].Unlock()
		r.compare(`"differences":[]`)
	}
	endWatch := r.follow()
	r.shards("shared groups", 3, func(groups int, leaders, _ map[string]int) bool {
		return groups <= map[int]int{3: 1, 4: 6, 5: 10}[founders] && len(leaders) <= groups
	})
	for i := founders; i < 6; i++ {
		running[i] = s.launch(i)
		s.await(i, "/readyz", "a new server to be ready", always)
		r.up[i].Unlock()
	}
	r.shards("shards on six servers", 3, func(_ int, leaders, members map[string]int) bool { return len(members) == 6 && len(leaders) > 1 })
	for i := 3; i < 6; i++ {
		node := fmt.Sprintf("%s/api/cluster/nodes/node%d", s.url(0), i+1)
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

// TestAddWaitsForTheUpgrade: while a server of an earlier version is in the cluster, no server adds, and all else goes on.
// Afterwards the earlier version does not take the directory any more.
func TestAddWaitsForTheUpgrade(t *testing.T) {
	if *earlier == "" {
		t.Skip("needs -earlier: the upgrade rows of make soak build the released servers")
	}
	r, running := foundEarlier(t, 3)
	s := r.servers
	for i := range 3 {
		if code := running[i].Stop(syscall.SIGTERM); code != exitStopped {
			t.Fatalf("server %d: exit code %d after SIGTERM", i, code)
		}
		running[i] = s.launch(i)
		s.await(i, "/readyz", "an upgraded server to be ready", always)
		if i < 2 {
			status, body := fetch(t, s.client, http.MethodPost, s.url(i)+"/api/kv/a/n?add=1", "")
			if status != http.StatusServiceUnavailable || !strings.Contains(body, "require all nodes to be upgraded, and node node") {
				t.Errorf("with %d servers of this version: %d %s", i+1, status, body)
			}
		}
		if !r.want(testkit.Rand(t), http.MethodPut, rowPath(9, i), "v") {
			t.Fatal("a put is refused")
		}
	}
	testkit.Eventually(t, time.Minute, "an add", func() bool {
		status, _ := fetch(t, s.client, http.MethodPost, s.url(1)+"/api/kv/a/n?add=1", "")
		return status == http.StatusOK
	})
	if status, body := fetch(t, s.client, http.MethodGet, s.url(2)+"/api/kv/a/n", ""); status != http.StatusOK || body != "1" {
		t.Errorf("%d %s", status, body)
	}
	for i := range 3 {
		running[i].Stop(syscall.SIGTERM)
	}
	s.binary = *earlier
	old := s.launch(0)
	if code := old.Wait(); code == exitStopped || !strings.Contains(old.Log(), "format 3") {
		t.Errorf("the earlier version ends with %v: %s", code, old.Log())
	}
}
