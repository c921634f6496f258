package cachectl

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests run in real time, because the servers and the S3 service are separate processes.

const (
	testAccounts   = 200
	openingBalance = 1000
)

func accountKey(i int) cache.Key {
	return cache.K(fmt.Sprint("branch-", i%5), fmt.Sprint("account-", i))
}

// ledger records the acknowledged transactions of a bank, to compute its state at any version.
type ledger struct {
	client *client.Client

	mu      sync.Mutex
	changes map[cache.Key]map[cache.Version]int64 // what each transaction added to an account
	commits int
}

type balance struct {
	amount  int64
	version cache.Version
}

func (s *servers) client() *client.Client {
	c, err := client.Open(s.Addrs, client.Options{Timeout: testTimeout})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(c.Close)
	return c
}

func (s *servers) openBank() *ledger {
	l, opening := &ledger{client: s.client(), changes: map[cache.Key]map[cache.Version]int64{}}, map[cache.Key]int64{}
	for i := range testAccounts {
		opening[accountKey(i)], l.changes[accountKey(i)] = openingBalance, map[cache.Version]int64{}
	}
	l.commit(s.t, opening)
	return l
}

func (l *ledger) commit(t *testing.T, amounts map[cache.Key]int64) {
	var ops []client.Op
	for key, amount := range amounts {
		ops = append(ops, client.AddOp(key, amount))
	}
	results, err := l.client.MultiPut(context.WithoutCancel(t.Context()), ops)
	if err != nil {
		t.Errorf("transfer: %v", err)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commits++
	for _, r := range results {
		l.changes[r.Key][r.Version] = amounts[r.Key]
	}
}

// load runs transfers between random accounts until stop is called.
func (l *ledger) load(t *testing.T) (stop func()) {
	var stopped atomic.Bool
	var tellers sync.WaitGroup
	seeds := testkit.Rand(t)
	for range 4 {
		random := rand.New(rand.NewPCG(seeds.Uint64(), 0))
		tellers.Go(func() {
			for !stopped.Load() && !t.Failed() {
				from, amount := random.IntN(testAccounts), 1+random.Int64N(50)
				to := (from + 1 + random.IntN(testAccounts-1)) % testAccounts
				l.commit(t, map[cache.Key]int64{accountKey(from): -amount, accountKey(to): amount})
			}
		})
	}
	stop = func() { stopped.Store(true); tellers.Wait() }
	t.Cleanup(stop)
	return stop
}

// at returns the balances at a point in time. The load must have stopped.
func (l *ledger) at(point time.Time) map[cache.Key]balance {
	state := map[cache.Key]balance{}
	for key, changes := range l.changes {
		for version, amount := range changes {
			if version <= cache.Version(point.UnixMicro()) {
				state[key] = balance{state[key].amount + amount, max(state[key].version, version)}
			}
		}
	}
	return state
}

func (s *servers) balances() (state map[cache.Key]balance, total int64) {
	state = map[cache.Key]balance{}
	for item, err := range s.client().RangeScan(s.t.Context(), client.All()) {
		if err != nil {
			s.t.Fatal(err)
		}
		amount, err := strconv.ParseInt(string(item.Value), 10, 64)
		if err != nil {
			s.t.Fatal(err)
		}
		state[item.Key] = balance{amount, item.Version}
		total += amount
	}
	return state, total
}

// launch starts server i with these flags, besides those that place it.
func (s *servers) launch(i int, flags ...string) {
	_, port, _ := strings.Cut(s.Addrs[i], ":")
	s.Running[i] = servertest.Start(s.t, s.Binary, s.Dir, append([]string{"--port", port, "--metrics-port=0", "--log-dir=", "--request-timeout=1m",
		"--node-id", fmt.Sprint("node", i+1), "--data-dir", fmt.Sprint("data", i+1)}, flags...)...)
}

// awaitArchive waits until the servers report an archive for which ok holds.
func (s *servers) awaitArchive(what string, ok func(cache.ArchiveStatus, []cache.ArchiveLineage) bool) (status cache.ArchiveStatus) {
	s.t.Helper()
	var got result
	defer func() {
		if s.t.Failed() {
			s.t.Log(got.out, got.errors)
		}
	}()
	testkit.Eventually(s.t, testTimeout, what, func() bool {
		time.Sleep(100 * time.Millisecond) // each attempt lists the bucket
		got = cachectl(s.t, "--server", s.Seeds(), "archive", "status", "--json")
		var report struct {
			cache.ArchiveStatus
			Lineages []cache.ArchiveLineage
		}
		err := json.Unmarshal([]byte(got.out), &report)
		status = report.ArchiveStatus
		return err == nil && ok(status, report.Lineages)
	})
	return status
}

// awaitRestorable waits until the archive has a restorable commit after a point in time.
func (s *servers) awaitRestorable(point time.Time) cache.ArchiveStatus {
	s.t.Helper()
	return s.awaitArchive("the archive to catch up", func(status cache.ArchiveStatus, all []cache.ArchiveLineage) bool {
		for _, l := range all {
			if l.ID == status.Lineage && len(l.Intervals) > 0 && l.Intervals[len(l.Intervals)-1].ToTime.After(point) {
				return true
			}
		}
		return false
	})
}

// loseSite kills all servers and deletes their disks.
func (s *servers) loseSite() {
	for i := range s.Running {
		s.end(i, os.Kill)
		if log := s.Running[i].Log(); strings.Contains(log, s3test.AccessKeyID) || strings.Contains(log, s3test.SecretAccessKey) {
			s.t.Errorf("the log has credentials:\n%s", log)
		}
	}
	if err := os.RemoveAll(s.Dir); err != nil {
		s.t.Fatal(err)
	}
}

func masterKey(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "master.key")
	if err := cache.NewKeyFile(path); err != nil {
		t.Fatal(err)
	}
	return path
}

// unreliable throttles some requests, and loses the responses to some uploads that succeeded.
func unreliable(t *testing.T, service s3test.Server) s3test.Server {
	var requests, uploads atomic.Int64
	return service.Proxy(t, func(r *http.Request) s3test.Fault {
		switch {
		case requests.Add(1)%7 == 0:
			return s3test.SlowDown
		case r.Method == http.MethodPut && uploads.Add(1)%3 == 1:
			return s3test.LoseResponse
		}
		return s3test.None
	})
}

// TestSiteLossAfterAMistake follows docs/backups.md. Three encrypted servers under load suffer a mistaken range deletion and
// then lose their disks. The bucket and the master key bring back the state of one second before the deletion.
func TestSiteLossAfterAMistake(t *testing.T) {
	testkit.CITier(t)
	s3test.Setenv(t)
	const url = "s3://bank/prod"
	key, endpoint := masterKey(t), "--s3-endpoint="+unreliable(t, s3test.Start(t)).Endpoint

	old := startServers(t, 3)
	for i := range old.Running {
		old.launch(i, "--key-file", key, "--archive", url, endpoint, "--shards=6", "--seeds", old.Seeds(), "--expect=3")
	}
	old.eventually(exitOK, "", "status")
	bank := old.openBank()
	stop := bank.load(t)
	lineage := old.awaitRestorable(time.Now()).Lineage
	time.Sleep(2 * time.Second) // the target then lies in the log, after the base
	target := time.Now().Add(-time.Second)
	cachectl(t, "--server", old.Seeds(), "del", "branch-2", "--range").want(t, exitOK, "")
	old.awaitRestorable(time.Now())
	stop()
	if _, total := old.balances(); total == testAccounts*openingBalance {
		t.Fatal("the deletion did no damage")
	}
	old.loseSite()

	cachectl(t, "archive", "status", url, endpoint).want(t, exitOK, "Lineage "+lineage).want(t, exitOK, ", encrypted")
	cachectl(t, "archive", "verify", url, endpoint, "--key-file", key).want(t, exitOK, "intact")
	restored := startServers(t, 3)
	restored.launch(0, "--key-file", key, "--archive", url, endpoint,
		"--cluster-port=0", "--restore", url, "--restore-to", target.Format(time.RFC3339Nano), "--restore-roles")
	restored.Running[0].API()
	for i := 1; i < 3; i++ {
		restored.launch(i, "--key-file", key, "--archive", url, endpoint, "--seeds", restored.Addrs[0])
	}
	for _, server := range restored.Running {
		server.API()
	}
	restored.eventually(exitOK, "", "status")
	restored.eventually(exitOK, "restorable", "archive", "status")
	got, total := restored.balances()
	if want := bank.at(target); !maps.Equal(got, want) || total != testAccounts*openingBalance {
		t.Errorf("the total is %d; the restored balances are\n%v\nwant\n%v", total, got, want)
	}
	if maps.Equal(bank.at(target), bank.at(target.Add(-time.Second))) || maps.Equal(bank.at(target), bank.at(target.Add(time.Second))) {
		t.Error("there were no transfers around the target")
	}
	t.Logf("%d transfers; restored %d accounts with a total of %d", bank.commits-1, len(got), total)

	// The new cluster archives under the same prefix, and leaves the old lineage alone.
	status := restored.awaitRestorable(target)
	into := filepath.Join(t.TempDir(), "data")
	cachectl(t, "restore", url, endpoint, "--into", into, "--key-file", key).want(t, exitFailed, lineage).want(t, exitFailed, status.Lineage)
	cachectl(t, "restore", url, endpoint, "--into", into, "--key-file", key, "--restore-lineage", lineage).want(t, exitOK, "Restored lineage "+lineage)
}

func TestArchiveOnS3(t *testing.T) {
	testkit.CITier(t)
	s3test.Setenv(t)
	service := s3test.Start(t)
	for name, test := range map[string]func(*testing.T, s3test.Server){
		"standalone": func(t *testing.T, s s3test.Server) { testRoundTrip(t, s, "s3://bank/solo", 1) },
		"encrypted standalone": func(t *testing.T, s s3test.Server) {
			testRoundTrip(t, s, "s3://bank/secret", 1, "--key-file", masterKey(t))
		},
		"cluster":                 func(t *testing.T, s s3test.Server) { testRoundTrip(t, s, "s3://bank/cluster", 3) },
		"emptied bucket":          testEmptiedBucket,
		"clone":                   testClone,
		"listing from the middle": testListAfter,
		"wrong credentials":       testWrongCredentials,
		"mistyped bucket":         testMistypedBucket,
		"pruning":                 func(t *testing.T, s s3test.Server) { testPruning(t, s, "pruned", s3test.None) },
		"forbidden deletes":       func(t *testing.T, s s3test.Server) { testPruning(t, s, "locked", s3test.Deny) },
	} {
		t.Run(name, func(t *testing.T) { test(t, service) })
	}
}

// testRoundTrip archives through an unreliable connection, and restores with cachectl.
func testRoundTrip(t *testing.T, service s3test.Server, url string, nodes int, keyFlags ...string) {
	flags := append(keyFlags, "--s3-endpoint", unreliable(t, service).Endpoint)
	old := startServers(t, nodes)
	for i := range old.Running {
		own := []string{"--archive", url, "--archive-interval=200ms", "--shards=3"}
		if nodes > 1 {
			own = append(own, "--seeds", old.Seeds(), fmt.Sprint("--expect=", nodes))
		}
		old.launch(i, append(own, flags...)...)
	}
	old.eventually(exitOK, "", "status")
	bank := old.openBank()
	stop := bank.load(t)
	old.awaitRestorable(time.Now())
	target := time.Now()
	old.awaitRestorable(time.Now())
	stop()
	old.loseSite()

	restored := startServers(t, 1)
	version := fmt.Sprint(target.UnixMicro())
	cachectl(t, append([]string{"restore", url, "--restore-to", version, "--into", filepath.Join(restored.Dir, "data1")}, flags...)...).want(t, exitOK, version)
	restored.Running[0] = servertest.Start(t, restored.Binary, restored.Dir,
		append([]string{"--port", strings.TrimPrefix(restored.Addrs[0], "127.0.0.1:"), "--metrics-port=0", "--data-dir=data1"}, flags...)...)
	restored.Running[0].API()
	if got, total := restored.balances(); !maps.Equal(got, bank.at(target)) || total != testAccounts*openingBalance {
		t.Errorf("the total is %d; the restored balances are\n%v\nwant\n%v", total, got, bank.at(target))
	}
}

func testMistypedBucket(t *testing.T, service s3test.Server) {
	s := startServers(t, 1)
	s.launch(0, "--archive", "s3://bnak/prod", "--s3-endpoint", service.Endpoint, "--shards=1")
	if code, log := s.Running[0].Wait(), s.Running[0].Log(); code != 1 || !strings.Contains(log, "check the name of the bucket") {
		t.Errorf("a first start exited with %d:\n%s", code, log)
	}
}

func testWrongCredentials(t *testing.T, service s3test.Server) {
	const wrong = "not-the-secret"
	t.Setenv("AWS_SECRET_ACCESS_KEY", wrong)
	flags := []string{"--archive", "s3://bank/denied", "--s3-endpoint", service.Endpoint, "--shards=1"}
	s := startServers(t, 1)
	s.launch(0, flags...)
	if code, log := s.Running[0].Wait(), s.Running[0].Log(); code != 1 || !strings.Contains(log, "SignatureDoesNotMatch") || strings.Contains(log, wrong) {
		t.Errorf("a first start exited with %d:\n%s", code, log)
	}
	cachectl(t, "archive", "status", "s3://bank/denied", "--s3-endpoint", service.Endpoint).want(t, exitFailed, "SignatureDoesNotMatch")

	// A node that has data keeps serving it.
	s.launch(0, "--shards=1")
	s.eventually(exitOK, "", "put", "k", "", "before")
	s.end(0, os.Kill)
	s.launch(0, flags...)
	s.eventually(exitOK, "", "put", "k", "", "after")
	s.eventually(exitNo, "SignatureDoesNotMatch", "archive", "status")
	for name, text := range s.bundle() {
		if strings.Contains(text, wrong) || strings.Contains(text, s3test.AccessKeyID) {
			t.Errorf("%s has credentials:\n%s", name, text)
		}
	}
}

// bundle returns the files of a support bundle.
func (s *servers) bundle() map[string]string {
	data := cachectl(s.t, "--server", s.Seeds(), "bundle", "--output", "-").want(s.t, exitOK, "").out
	archive, err := zip.NewReader(strings.NewReader(data), int64(len(data)))
	if err != nil || len(archive.File) == 0 {
		s.t.Fatalf("the bundle is empty: %v", err)
	}
	files := map[string]string{}
	for _, f := range archive.File {
		text, err := fs.ReadFile(archive, f.Name)
		if err != nil {
			s.t.Fatal(err)
		}
		files[f.Name] = string(text)
	}
	return files
}

// testPruning starts a server whose archive has four expired bases. The newest of them is still needed.
func testPruning(t *testing.T, service s3test.Server, prefix string, onDelete s3test.Fault) {
	url, s := "s3://bank/"+prefix, startServers(t, 1)
	writeOldArchive(t, filepath.Join(s.Dir, "data1"), s3test.Open(t, service.Config(prefix)))
	var deletes atomic.Int64
	proxy := service.Proxy(t, func(r *http.Request) s3test.Fault {
		if r.Method != http.MethodDelete {
			return s3test.None
		}
		deletes.Add(1)
		return onDelete
	})
	s.launch(0, "--archive", url, "--archive-interval=100ms", "--s3-endpoint", proxy.Endpoint)
	s.awaitArchive("pruning", func(status cache.ArchiveStatus, all []cache.ArchiveLineage) bool {
		if onDelete == s3test.Deny {
			return len(all) == 1 && all[0].Bases == 5 && strings.Contains(status.PruneError, "AccessDenied")
		}
		return len(all) == 1 && all[0].Bases == 2
	})
	beforePut := time.Now()
	s.eventually(exitOK, "", "put", "k", "", "new")
	s.awaitRestorable(beforePut)
	cachectl(t, "archive", "verify", url, "--s3-endpoint", service.Endpoint).want(t, exitOK, "intact")
	status := cachectl(t, "--server", s.Seeds(), "archive", "status").want(t, exitOK, "restorable")
	if denied := onDelete == s3test.Deny; strings.Contains(status.out, "Pruning error:") != denied || denied && deletes.Load() > 10 {
		t.Errorf("after %d deletes:\n%s", deletes.Load(), status.out)
	}
}

// writeOldArchive runs a cache for some minutes of simulated time, which lies decades back, and copies its archive.
func writeOldArchive(t *testing.T, dataDir string, to cache.ObjectStore) {
	from, err := cache.DirStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := cachetest.Open(t, cache.Options{Dir: dataDir, NodeID: "node1", Shards: 1, Archive: cache.ArchiveOptions{Store: from, BaseEvery: time.Minute}})
		for range 8 {
			if _, err := c.Put(t.Context(), cache.K("k", ""), []byte("old")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(30 * time.Second)
		}
	})
	for object, err := range from.List(t.Context(), "") {
		data, getErr := from.Get(t.Context(), object.Name)
		if err := errors.Join(err, getErr, to.Put(t.Context(), object.Name, data)); err != nil {
			t.Fatal(err)
		}
	}
}
