package server

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// hotPayment moves an amount from a customer to the one merchant.
type hotPayment struct {
	id       cache.RequestID
	customer string
	amount   int64
	version  cache.Version // once acknowledged
}

// send retries the payment with its request ID until it is acknowledged.
func (p hotPayment) send(ctx context.Context, c *client.Client) (cache.Version, error) {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	ops := []cache.Op{cache.AddOp(cache.K(p.customer, "balance"), -p.amount), cache.AddOp(cache.K("merchant", "balance"), p.amount)}
	for {
		results, err := c.MultiPut(ctx, ops, cache.WithRequestID(p.id))
		if err == nil {
			return results[0].Version, nil
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("payment %+v: %w", p, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// upgradeDrill is four servers with an archive, and the payments that they have acknowledged.
type upgradeDrill struct {
	*servers
	current  string // the server of this release
	cachectl string
	release  string // of the earlier server
	archive  string
	running  [4]*servertest.Process
	payer    *client.Client
	pushed   int // by useFinalizedFeatures

	mu   sync.Mutex // protects paid
	paid []hotPayment
}

func startUpgradeDrill(t *testing.T) *upgradeDrill {
	d := &upgradeDrill{servers: newServers(t, 4), cachectl: servertest.Binary(t, "cachectl"), archive: "file://" + t.TempDir()}
	d.current, d.Binary = d.Binary, *earlier
	version, err := exec.CommandContext(t.Context(), *earlier, "--version").Output()
	if err != nil {
		t.Fatal(err)
	}
	d.release = regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(string(version))
	d.Flags = append(d.Flags, "--cluster-port=0", "--redis-port=0", "--archive", d.archive)
	for i := range d.running {
		d.running[i] = d.Start(i, "--expect=4")
	}
	d.replicated(0, 3)
	d.payer = newClient(t, client.Options{}, d.URL(0), d.URL(1), d.URL(2), d.URL(3))
	return d
}

// pay sends payments in the background until stop is called.
func (d *upgradeDrill) pay() (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var payers sync.WaitGroup
	seeds := testkit.Rand(d.t)
	for range 8 {
		rng := testkit.Fork(seeds)
		payers.Go(func() {
			for ctx.Err() == nil {
				p := hotPayment{id: cache.NewRequestID(), customer: fmt.Sprint("customer-", rng.IntN(20)), amount: 1 + rng.Int64N(1000)}
				version, err := p.send(d.t.Context(), d.payer)
				if err != nil {
					d.t.Error(err)
					return
				}
				p.version = version
				d.mu.Lock()
				d.paid = append(d.paid, p)
				d.mu.Unlock()
				const burstInterval = 50 * time.Millisecond // all payers wake together, and so contend for the merchant
				time.Sleep(time.Until(time.Now().Truncate(burstInterval).Add(burstInterval)))
			}
		})
	}
	d.t.Cleanup(payers.Wait)
	return func() {
		cancel()
		payers.Wait()
	}
}

func (d *upgradeDrill) payments() []hotPayment {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clip(d.paid)
}

func (d *upgradeDrill) awaitPayments(n int) {
	d.t.Helper()
	want := len(d.payments()) + n
	testkit.Eventually(d.t, testTimeout, "more payments", func() bool { return len(d.payments()) >= want })
}

// ctl runs cachectl against the first server.
func (d *upgradeDrill) ctl(args ...string) (output string, ok bool) {
	out, err := exec.CommandContext(d.t.Context(), d.cachectl, append(args, "--server", d.URL(0))...).CombinedOutput()
	return string(out), err == nil
}

func (d *upgradeDrill) wantCtl(succeeds bool, text string, args ...string) {
	d.t.Helper()
	out, ok := d.ctl(args...)
	d.t.Logf("cachectl %s\n%s", strings.Join(args, " "), out)
	if ok != succeeds || !strings.Contains(out, text) {
		d.t.Fatalf("want success: %t, and the text %q", succeeds, text)
	}
}

func (d *upgradeDrill) untilCtl(args ...string) {
	d.t.Helper()
	testkit.Eventually(d.t, testTimeout, fmt.Sprint("cachectl ", args), func() bool {
		_, ok := d.ctl(args...)
		if !ok {
			time.Sleep(250 * time.Millisecond)
		}
		return ok
	})
}

// replace restarts a server with a binary, by the steps in docs/upgrading.md.
func (d *upgradeDrill) replace(i int, binary string, args ...string) {
	d.t.Helper()
	d.untilCtl("can-stop", fmt.Sprint("node", i+1))
	if code := d.running[i].Stop(syscall.SIGTERM); code != exitStopped {
		d.t.Fatalf("server %d: exit code %d after SIGTERM\n%s", i, code, d.running[i].Log())
	}
	d.Binary = binary
	d.running[i] = d.Start(i, args...)
	d.await(i, "/readyz", "a restarted server to be ready", always)
	d.awaitPayments(50)
	d.useFinalizedFeatures(i)
}

// useFinalizedFeatures uses what waited for the finalization of 0.3.0 through a server, also with the cachectl of that release.
func (d *upgradeDrill) useFinalizedFeatures(i int) {
	d.t.Helper()
	redis := servertest.DialRedis(d.t, d.running[i].Redis())
	d.pushed++
	if got := redis.Do("SELECT", "1") + redis.Do("RPUSH", "jobs", "job"); got != fmt.Sprint("+OK", d.pushed) {
		d.t.Errorf("push %d, through server %d: %s", d.pushed, i, got)
	}
	cachectl := filepath.Join(filepath.Dir(*earlier), "cachectl")
	for _, args := range [][]string{{"import", "../cachectl/testdata/collections-0.3.0.jsonl"}, {"export", "--consistent"}} {
		if out, err := exec.CommandContext(d.t.Context(), cachectl, append(args, "--server", d.URL(i))...).CombinedOutput(); err != nil {
			d.t.Errorf("cachectl %s of the earlier release, through server %d: %v\n%s", args[0], i, err, out)
		}
	}
}

// awaitArchive waits until the archive has all payments so far, and a base.
func (d *upgradeDrill) awaitArchive() {
	d.t.Helper()
	var newest cache.Version
	for _, p := range d.payments() {
		newest = max(newest, p.version)
	}
	d.await(0, "/api/storage/archive", "the archive to catch up", func(body string) bool {
		var s cache.ArchiveStatus
		return json.Unmarshal([]byte(body), &s) == nil && s.Version >= newest && !s.LastBase.IsZero()
	})
}

// startEarlier starts a server of the previous release in a directory of its own.
func (d *upgradeDrill) startEarlier(args ...string) *servertest.Process {
	return servertest.Start(d.t, *earlier, d.t.TempDir(), append(servertest.StandaloneArgs(), args...)...)
}

func (d *upgradeDrill) earlierAccepts(args ...string) {
	d.t.Helper()
	p := d.startEarlier(args...)
	defer p.Stop(syscall.SIGTERM)
	c := newClient(d.t, client.Options{Timeout: testTimeout}, p.API())
	if _, err := c.Get(d.t.Context(), cache.K("merchant", "balance")); err != nil {
		d.t.Fatalf("the previous release with %q: %v\n%s", args, err, p.Log())
	}
}

func (d *upgradeDrill) earlierRefuses(reason string, args ...string) {
	d.t.Helper()
	p := d.startEarlier(args...)
	if code := p.Wait(); code == exitStopped || !strings.Contains(p.Log(), reason) {
		d.t.Errorf("the previous release with %q exits with %d, want the reason %q:\n%s", args, code, reason, p.Log())
	}
}

func (d *upgradeDrill) backup(name string) (dir string) {
	d.t.Helper()
	d.wantCtl(true, "", "backup", name)
	return filepath.Join(d.Dir, "0", "backups", name)
}

// loseDisksAndRestore follows "Loss of all nodes" in docs/disaster-recovery.md.
func (d *upgradeDrill) loseDisksAndRestore() {
	status, _ := d.ctl("archive", "status")
	lineage := regexp.MustCompile(`(?m)^Lineage: +(\w+)`).FindStringSubmatch(status)
	if lineage == nil {
		d.t.Fatalf("no lineage to record in:\n%s", status)
	}
	for _, p := range d.running {
		p.Stop(syscall.SIGKILL)
	}
	for i := range d.running {
		dir := filepath.Join(d.Dir, fmt.Sprint(i))
		d.earlierRefuses("the data directory has format 255", "--data-dir", filepath.Join(dir, "data"))
		if err := os.RemoveAll(dir); err != nil {
			d.t.Fatal(err)
		}
	}
	d.earlierRefuses("use a newer release", "--restore", d.archive)
	d.running[0] = d.Start(0, "--seeds", "", "--restore", d.archive, "--restore-lineage", lineage[1], "--restore-roles")
	d.untilCtl("get", "merchant", "balance")
	for i := 1; i < len(d.running); i++ {
		d.running[i] = d.Start(i)
		d.await(i, "/readyz", "an empty server to join", always)
	}
	d.untilCtl("status")
	d.untilCtl("archive", "status")
}

func (d *upgradeDrill) checkBalances(when string) {
	d.t.Helper()
	balances := map[string]int64{}
	for _, p := range d.payments() {
		balances[p.customer] -= p.amount
		balances["merchant"] += p.amount
	}
	for account, want := range balances {
		if _, got := d.read(0, "/api/kv/"+account+"/balance"); got != fmt.Sprint(want) {
			d.t.Fatalf("%s, %s has %s, want %d", when, account, got, want)
		}
	}
}

func (d *upgradeDrill) retryAll() {
	var retries errgroup.Group
	retries.SetLimit(8)
	for _, p := range d.payments() {
		retries.Go(func() error {
			version, err := p.send(d.t.Context(), d.payer)
			if err == nil && version != p.version {
				return fmt.Errorf("the retry of payment %+v has version %d", p, version)
			}
			return err
		})
	}
	if err := retries.Wait(); err != nil {
		d.t.Error(err)
	}
}

// Servers of the previous release are upgraded, rolled back, upgraded and finalized under hot payments. They then lose all
// disks and are restored from the archive. Every payment is retried, and none is paid twice. It needs real processes, because
// two releases take part.
func TestRollbackFinalizeAndRestore(t *testing.T) {
	if *earlier == "" {
		t.Skip("needs -earlier: make upgrade builds the released servers")
	}
	d := startUpgradeDrill(t)
	stop := d.pay()
	d.awaitPayments(100)
	for i := range 3 {
		d.replace(i, d.current)
	}
	d.wantCtl(true, "not upgraded", "upgrade", "status")
	d.wantCtl(false, "node4 runs an older release", "upgrade", "finalize")
	d.replace(3, d.current)
	time.Sleep(11 * time.Second) // an automatic raise is attempted every 10 seconds
	d.wantCtl(true, "you can roll back to "+d.release, "upgrade", "status")
	d.awaitArchive()
	d.earlierAccepts("--restore", d.archive)
	d.earlierAccepts("--restore", d.backup("before"))

	for i := range d.running {
		d.replace(i, *earlier)
	}
	d.wantCtl(true, "format 8, finalized", "upgrade", "status")
	d.awaitArchive()

	for i := range d.running {
		d.replace(i, d.current, fmt.Sprint("--hold-format=", i == 2))
	}
	d.wantCtl(false, "node3 holds the format", "upgrade", "finalize")
	d.replace(2, d.current)
	early := len(d.payments())
	d.wantCtl(true, "format 9, finalized", "upgrade", "finalize")
	d.wantCtl(true, "", "version")
	d.earlierRefuses("data format 255", "--restore", d.backup("after"))
	d.earlierRefuses("the cluster uses format 9", "--node-id=node5", "--cluster-port=0", "--insecure",
		"--seeds", strings.TrimPrefix(d.URL(0), "http://"))
	d.awaitArchive()
	d.awaitPayments(300) // these are restored from segments, not from the base
	stop()
	d.checkBalances("after finalization")
	d.untilCtl("compare")
	d.awaitArchive()

	d.loseDisksAndRestore()
	d.wantCtl(true, "format 9, finalized", "upgrade", "status")
	d.checkBalances("after the restore")
	d.retryAll()
	d.checkBalances("after the retries")
	t.Logf("%d payments were retried, %d of them from before finalization", len(d.payments()), early)
}
