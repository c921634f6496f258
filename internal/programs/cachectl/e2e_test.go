package cachectl

import (
	"archive/zip"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// testTimeout is many times what a slow machine takes.
const testTimeout = 2 * time.Minute

// servers are processes of the reference server that make one cluster.
type servers struct {
	*servertest.Cluster
	t *testing.T
}

func startServers(t *testing.T, n int) *servers {
	t.Helper()
	s := &servers{Cluster: servertest.NewCluster(t, n), t: t}
	s.Binary = servertest.Binary(t, "server")
	s.Flags = []string{"--metrics-port=0", "--shards=3", "--log-dir=", "--request-timeout=20s", "--backup-root", filepath.Join(s.Dir, "backups")}
	if n > 1 {
		s.Flags = append(s.Flags, "--expect", fmt.Sprint(n), "--seeds", s.Seeds())
	}
	return s
}

func (s *servers) start(i int) {
	s.t.Helper()
	if s.Running[i] == nil {
		s.Start(i)
	} else {
		s.Start(i, "--cluster-port=0") // it comes back at another address
	}
}

func (s *servers) end(i int, signal os.Signal) {
	s.t.Helper()
	s.Running[i].Stop(signal)
}

// eventually runs a command until it ends with a code and prints a text.
func (s *servers) eventually(code int, text string, args ...string) result {
	s.t.Helper()
	var got result
	testkit.Eventually(s.t, testTimeout, strings.Join(args, " ")+" to print "+text, func() bool {
		got = cachectl(s.t, append([]string{"--server", s.Seeds()}, args...)...)
		return got.code == code && strings.Contains(got.out+got.errors, text)
	})
	return got
}

// well waits until doctor finds nothing but that the disk or the machine is busy, which it may be
// with other tests.
func (s *servers) well() {
	s.t.Helper()
	var got result
	defer func() {
		if s.t.Failed() {
			s.t.Log(got.out, got.errors)
		}
	}()
	testkit.Eventually(s.t, testTimeout, "doctor to find nothing", func() bool {
		got = cachectl(s.t, "--server", s.Seeds(), "doctor", "--json")
		var d cache.Diagnosis
		if json.Unmarshal([]byte(got.out), &d) != nil {
			return false
		}
		return !slices.ContainsFunc(d.Problems, func(p cache.Problem) bool {
			return !slices.Contains([]string{"slow_disk", "writes_slow", "reads_slow", "leaders_move"}, p.Name)
		})
	})
}

// TestCluster does with three servers what an operator does in their life.
func TestCluster(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := startServers(t, 3)
	for i := range s.Running {
		s.start(i)
	}
	s.well()
	s.eventually(exitOK, "yes", "can-stop", "node3")
	s.eventually(exitOK, "all replicas match", "compare")
	ctl := func(args ...string) result {
		t.Helper()
		return cachectl(t, append([]string{"--server", s.Seeds()}, args...)...)
	}

	version := strings.TrimSpace(ctl("put", "user:1001", "profile", "ann").want(t, exitOK, "").out)
	ctl("get", "user:1001", "profile").want(t, exitOK, "ann")
	with(t, "from a pipe", "--server", s.Seeds(), "put", "user:1002", "profile").want(t, exitOK, "")
	ctl("put", "user:1001", "profile", "eve", "--if-version", "7").want(t, exitFailed, "version")
	ctl("put", "user:1001", "profile", "bob", "--if-version", version).want(t, exitOK, "")
	ctl("get", "nobody", "x").want(t, exitNo, "not found")
	ctl("mput", "a", "1", "x", "a", "2", "y").want(t, exitOK, "")
	ctl("mget", "a", "1", "a", "2").want(t, exitOK, "y")
	ctl("mget", "a", "1", "a", "3").want(t, exitNo, "(none)")
	ctl("scan", "a").want(t, exitOK, "SECONDARY")
	ctl("scan", "--prefix", "user:", "--keys-only").want(t, exitOK, "user:1002")
	ctl("count", "a").want(t, exitOK, "2\n")
	ctl("ls", "user:").want(t, exitOK, "user:1001\nuser:1002\n")
	ctl("big", "--top", "1").want(t, exitOK, "user:1002  profile")
	ctl("del", "a", "1").want(t, exitOK, "")

	s.lists(ctl)
	ctl("role", "teller", "--prefix", "account-", "--allow", "read,write").want(t, exitOK, "done")
	ctl("role", "teller", "--prefix", "", "--allow", "read").want(t, exitUsage, "it is empty")
	ctl("roles").want(t, exitOK, "account-*")
	ctl("token", "payments", "--roles", "teller", "--ttl", "1h").want(t, exitOK, "dc1_")
	id := strings.Fields(strings.Split(ctl("tokens").want(t, exitOK, "payments").out, "\n")[1])[0]
	ctl("revoke", id).want(t, exitOK, "done")
	ctl("token", "payments").want(t, exitUsage, "--roles")
	ctl("drain", "node3", "--dry-run").want(t, exitOK, "use --force")
	ctl("drain", "node3").want(t, exitFailed, "force")
	for _, command := range []string{"can-stop", "drain", "drain --dry-run", "drain --leaders-only", "undrain", "remove"} {
		ctl(append(strings.Fields(command), "nobody")...).want(t, exitUsage, "nobody")
	}
	ctl("drain", "node2", "--leaders-only").want(t, exitOK, "done")
	testkit.Eventually(t, testTimeout, "the server that is asked to know of the new leaders", func() bool {
		got := ctl("shards")
		return got.code == exitOK && !strings.Contains(got.out, "serving  node2")
	})
	ctl("undrain", "node2").want(t, exitOK, "done")
	ctl("leader", "0", "node2").want(t, exitOK, "done")
	ctl("leader", "0", "nobody").want(t, exitUsage, `node "nobody" has no voting replica of shard 0; run cachectl shards`)
	ctl("leader", "99", "node2").want(t, exitUsage, "there is no shard 99")

	s.backups(ctl)
	s.failures(ctl)
}

// backups makes one, opens what is restored of it, and damages it.
func (s *servers) backups(ctl func(...string) result) {
	s.t.Helper()
	ctl("backup", "nightly/one", "--verify").want(s.t, exitOK, ", verified")
	ctl("backups").want(s.t, exitOK, "nightly/one")
	ctl("verify", "nightly/two").want(s.t, exitNo, "no backup")
	into := filepath.Join(s.Dir, "restored")
	ctl("restore", filepath.Join(s.Dir, "backups", "nightly", "one"), "--into", into).want(s.t, exitOK, "is ready")
	store, err := cache.Open(cache.Options{Dir: into})
	if err != nil {
		s.t.Fatal(err)
	}
	item, err := store.Get(s.t.Context(), cache.K("user:1001", "profile"))
	if err != nil || string(item.Value) != "bob" {
		s.t.Errorf("restored: %q, %v", item.Value, err)
	}
	if err := store.Close(); err != nil {
		s.t.Error(err)
	}

	parts, err := filepath.Glob(filepath.Join(s.Dir, "backups", "nightly", "one", "*shard*"))
	if err != nil || len(parts) == 0 {
		s.t.Fatal(parts, err)
	}
	if err := os.Truncate(parts[0], 10); err != nil {
		s.t.Fatal(err)
	}
	ctl("verify", "nightly/one").want(s.t, exitNo, filepath.Base(parts[0]))
}

// failures kills one server after the other, and asks the last what is wrong.
func (s *servers) failures(ctl func(...string) result) {
	s.t.Helper()
	s.end(2, syscall.SIGKILL)
	// Right after its end the others have only seen connections close.
	got := s.eventually(exitNo, "its process is not running", "doctor")
	if !strings.Contains(got.out, "node3 at ") || !strings.Contains(got.out, "then start node3") {
		s.t.Errorf("a node that was killed: %s", got.out)
	}
	s.eventually(exitNo, "no: 3 shards would have 1 of 3 replicas", "can-stop", "node2")
	s.eventually(exitOK, "yes", "can-stop", "node3")
	ctl("status").want(s.t, exitNo, "2 of 3 nodes")

	file := filepath.Join(s.Dir, "bundle.zip")
	ctl("bundle", "-o", file, "--since", "1h").want(s.t, exitOK, "2 servers; missing")
	z, err := zip.OpenReader(file)
	if err != nil {
		s.t.Fatal(err)
	}
	var names []string
	for _, f := range z.File {
		names = append(names, f.Name)
	}
	if err := z.Close(); err != nil || !slices.Contains(names, "missing.txt") || len(names) < 19 {
		s.t.Errorf("the bundle has %v, %v", names, err)
	}
	printed := ctl("bundle", "-o", "-").want(s.t, exitOK, "missing from the bundle").out
	if z, err := zip.NewReader(strings.NewReader(printed), int64(len(printed))); err != nil || len(z.File) != len(names) {
		s.t.Errorf("the bundle on stdout has %d bytes: %v", len(printed), err)
	}
	ctl("bundle", "-o", "-", "--json").want(s.t, exitUsage, "omit --json")

	s.end(1, syscall.SIGKILL)
	s.eventually(exitNo, "3 of 3 shards have lost quorum", "doctor")
	s.eventually(exitNo, "2 of 3 nodes are down: node2, node3", "doctor")
	ctl("status").want(s.t, exitNo, "DEGRADED")
	s.start(1)
	s.start(2)
	s.well()
	for i := range s.Running {
		s.end(i, syscall.SIGTERM)
	}
}

// lists runs the commands that show the state of a cluster in which user:1001 is used.
func (s *servers) lists(ctl func(...string) result) {
	t := s.t
	touch := func() { ctl("get", "user:1001", "profile").want(t, exitOK, "bob") } // a touch is forgotten within a minute
	for _, c := range []struct{ command, want string }{
		{"status", "3 of 3 nodes, 3 shards"}, {"nodes", "node3"}, {"shards", "REPLICAS"}, {"repairs", "no pending replica moves"}, {"hot", "user:1001  profile"},
		{"slow", "DURATION"}, {"alerts", "ALERT"}, {"version", "node2"}, {"rebalance", ""}, {"settings --replication-factor 3", "replication factor  3"}, {"flush", "done"},
		{"upgrade status", "format 9, finalized"}, {"upgrade finalize", "format 9, finalized"},
		{"eviction --set page:=2GiB --set thumb:=1MB", "thumb:"}, {"eviction", "page:"}, {"eviction --clear", "no eviction rules"}, {"top --rounds 2 --every 100ms", "Hot keys:\nPRIMARY"},
	} {
		args := strings.Fields(c.command)
		if args[0] == "hot" || args[0] == "top" {
			touch()
		}
		if args[0] == "status" || args[0] == "repairs" { // an election is told, too
			s.eventually(exitOK, c.want, args...)
		} else {
			ctl(args...).want(t, exitOK, c.want)
		}
		if args[0] != "top" { // which prints an object after the other
			if got := ctl(append(args, "--json")...); !json.Valid([]byte(got.out)) {
				t.Errorf("%s --json: %s", c.command, got.out)
			}
		}
	}
	touch()
	for line := range strings.Lines(ctl("hot").out) { // a key in the table can be passed to get
		if cells := strings.Fields(line); cells[0] == "user:1001" {
			ctl("get", cells[0], cells[1]).want(t, exitOK, "bob")
		}
	}
	ctl("hot", "--by", "bytes").want(t, exitOK, "user:1001  profile")
}
