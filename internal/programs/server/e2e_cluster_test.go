package server

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// testTimeout is many times what a slow machine takes.
const testTimeout = 2 * time.Minute

// servers are processes that are one cluster, at ports that stay theirs.
type servers struct {
	*servertest.Cluster
	t      *testing.T
	client *http.Client
}

func newServers(t *testing.T, n int) *servers {
	t.Helper()
	s := &servers{Cluster: servertest.NewCluster(t, n), t: t, client: &http.Client{Transport: &http.Transport{}, Timeout: time.Minute}}
	t.Cleanup(s.client.CloseIdleConnections)
	s.Binary = serverBinary(t)
	s.Flags = []string{"--log-dir=", "--metrics-port=0", "--insecure", "--shards=6", "--request-timeout=20s", "--seeds", s.Seeds()}
	return s
}

// spawn starts a server with no other arguments than these.
func (s *servers) spawn(args []string) *servertest.Process {
	s.t.Helper()
	return servertest.Start(s.t, s.Binary, s.Dir, args...)
}

// await waits until a route answers 200 and ok holds for the answer.
func (s *servers) await(i int, path, what string, ok func(body string) bool) {
	s.t.Helper()
	last := "no answer"
	defer func() {
		if s.t.Failed() {
			s.t.Logf("%s%s: %s", s.URL(i), path, last)
		}
	}()
	testkit.Eventually(s.t, testTimeout, what, func() bool {
		res, err := s.client.Get(s.URL(i) + path)
		if err != nil {
			last = err.Error()
			return false
		}
		defer func() { _ = res.Body.Close() }()
		var body strings.Builder
		if _, err := bufio.NewReader(res.Body).WriteTo(&body); err != nil {
			last = err.Error()
			return false
		}
		last = res.Status + " " + body.String()
		return res.StatusCode == http.StatusOK && ok(body.String())
	})
}

func always(string) bool { return true }

// read returns what a server has for a path. It asks again while the server cannot know, as during an election.
func (s *servers) read(i int, path string) (status int, body string) {
	s.t.Helper()
	testkit.Eventually(s.t, testTimeout, path+" to be read", func() bool {
		status, body = fetch(s.t, s.client, http.MethodGet, s.URL(i)+path, "")
		return status != http.StatusServiceUnavailable
	})
	return status, body
}

// replicated waits until each shard has a leader and n replicas.
func (s *servers) replicated(i, n int) {
	s.t.Helper()
	s.await(i, "/api/cluster/shards", fmt.Sprintf("%d replicas of each shard", n), func(body string) bool {
		var got struct{ Shards []cache.ShardInfo }
		if err := json.Unmarshal([]byte(body), &got); err != nil || len(got.Shards) != 6 {
			return false
		}
		for _, shard := range got.Shards {
			if shard.State != "serving" || len(shard.Replicas) != n {
				return false
			}
		}
		return true
	})
}

// TestServersAreACluster joins three servers by --seeds, kills one while all are
// written to, and starts it again: every acknowledged write is there, on each.
func TestServersAreACluster(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := newServers(t, 3)
	running := make([]*servertest.Process, 3)
	for i := range running {
		running[i] = s.Start(i, "--expect=3")
	}
	for i := range running {
		s.await(i, "/readyz", "a server to be ready", always)
	}
	s.replicated(0, 3)

	var acks atomic.Int64
	lasts := make([]int64, 2)
	stop := make(chan struct{})
	var writers sync.WaitGroup
	for w := range lasts {
		writers.Go(func() { lasts[w] = s.write(w, &acks, stop) })
	}
	more := func(what string) {
		t.Helper()
		from := acks.Load()
		testkit.Eventually(t, testTimeout, what, func() bool { return acks.Load() > from+50 })
	}
	more("writes to three servers")
	running[2].Stop(syscall.SIGKILL)
	more("writes to two servers of three")
	running[2] = s.Start(2, "--expect=3", "--cluster-port=0") // at another address
	s.await(2, "/readyz", "the killed server to be ready again", always)
	more("writes to three servers again")
	close(stop)
	writers.Wait()

	for i := range running {
		for w, last := range lasts {
			for n := int64(1); n <= last; n += max(last/20, 1) {
				path := fmt.Sprintf("/api/kv/w%d-%d/s", w, n)
				if status, body := s.read(i, path); status != 200 || body != strconv.FormatInt(n, 10) {
					t.Errorf("server %d: %s: %d %s", i, path, status, body)
				}
			}
		}
	}
	for i, p := range running {
		if i == 2 {
			testkit.Eventually(t, testTimeout, "the last of three, which has no majority, not to be ready", func() bool {
				return request(t.Context(), s.client, http.MethodGet, s.URL(i)+"/readyz", "") == http.StatusServiceUnavailable
			})
		}
		if code := p.Stop(syscall.SIGTERM); code != exitStopped {
			t.Errorf("server %d: exit code %d after SIGTERM\n%s", i, code, p.Log())
		}
	}
}

// TestMajorityStartsWithoutItsAddresses: all servers have died, one for good, and the others have lost the file of the seeds.
func TestMajorityStartsWithoutItsAddresses(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := newServers(t, 3)
	running := []*servertest.Process{s.Start(0, "--expect=3"), s.Start(1, "--expect=3"), s.Start(2, "--expect=3")}
	for i := range running {
		s.await(i, "/readyz", "a server to be ready", always)
	}
	s.replicated(0, 3)
	for _, p := range running {
		p.Stop(syscall.SIGKILL)
	}
	if err := errors.Join(os.Remove(filepath.Join(s.Dir, "0", "data", seeds.File)), os.Truncate(filepath.Join(s.Dir, "1", "data", seeds.File), 0)); err != nil {
		t.Fatal(err)
	}
	running = []*servertest.Process{s.Start(0, "--expect=3"), s.Start(1, "--expect=3")}
	for i := range running {
		s.await(i, "/readyz", "two servers of three to be ready", always)
	}
	for _, p := range running {
		p.Stop(syscall.SIGKILL)
	}
}

// write writes to server w until stop, repeating what is not acknowledged, and
// returns the number of the last write that was.
func (s *servers) write(w int, acks *atomic.Int64, stop <-chan struct{}) int64 {
	for n := int64(1); ; n++ {
		path := fmt.Sprintf("%s/api/kv/w%d-%d/s", s.URL(w), w, n)
		for request(s.t.Context(), s.client, http.MethodPut, path, strconv.FormatInt(n, 10)) != http.StatusOK {
			select {
			case <-stop:
				return n - 1
			case <-time.After(10 * time.Millisecond):
			}
		}
		acks.Add(1)
		select {
		case <-stop:
			return n
		default:
		}
	}
}

// TestServerGrows starts one server, has a second join it, moves a leader there,
// and takes the second out again.
func TestServerGrows(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := newServers(t, 2)
	first := s.Start(0, "--seeds", "") // found a cluster, alone
	s.await(0, "/readyz", "the first server to be ready", always)
	if status, body := fetch(t, s.client, "PUT", s.URL(0)+"/api/kv/p/s", "v"); status != 200 {
		t.Fatalf("put: %d %s", status, body)
	}
	second := s.Start(1)
	s.await(1, "/readyz", "the second server to be ready", always)
	s.await(1, "/api/kv/p/s", "the value on the second", func(body string) bool { return body == "v" })
	s.await(0, "/api/cluster/nodes", "shards on two nodes", func(body string) bool {
		var got struct{ Nodes []cache.NodeInfo }
		err := json.Unmarshal([]byte(body), &got)
		return err == nil && len(got.Nodes) == 2 && got.Nodes[0].Shards > 0 && got.Nodes[1].Shards > 0
	})
	if status, body := fetch(t, s.client, "POST", s.URL(0)+"/api/cluster/rebalance", ""); status != 200 {
		t.Errorf("rebalance: %d %s", status, body)
	}
	if status, body := fetch(t, s.client, "DELETE", s.URL(0)+"/api/cluster/nodes/node2", ""); status < 400 {
		t.Errorf("removed a node that was not drained: %d %s", status, body)
	}
	if status, body := fetch(t, s.client, "POST", s.URL(0)+"/api/cluster/nodes/node2/drain", ""); status != 400 || !strings.Contains(body, "1 of the 3 replicas") {
		t.Errorf("a drain that leaves one copy: %d %s", status, body)
	}
	status, body := fetch(t, s.client, "POST", s.URL(0)+"/api/cluster/nodes/node2/drain?force=true", "")
	if status != 200 || !strings.HasSuffix(strings.TrimSpace(body), `{"ok":true}`) {
		t.Errorf("drain: %d %s", status, body)
	}
	if code := second.Stop(syscall.SIGTERM); code != exitStopped {
		t.Errorf("the second: exit code %d\n%s", code, second.Log())
	}
	if status, body := fetch(t, s.client, "DELETE", s.URL(0)+"/api/cluster/nodes/node2", ""); status != 200 {
		t.Errorf("remove: %d %s", status, body)
	}
	s.await(0, "/api/kv/p/s", "the value on the first", func(body string) bool { return body == "v" })
	if code := first.Stop(syscall.SIGTERM); code != exitStopped {
		t.Errorf("the first: exit code %d\n%s", code, first.Log())
	}
}
