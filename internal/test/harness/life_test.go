package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

var (
	lifeTime = flag.Duration("life", 10*time.Minute, "how long a cluster lives, in simulated time")
	chapter  = flag.Duration("chapter", 6*time.Hour, "how long it lives between two looks at everything")
	uptime   = flag.Bool("uptime", false, "the founders are never restarted, and their memory must not grow; the life has to be the only test")
)

const (
	// lifeThink bounds the pause between two calls of a client.
	lifeThink = time.Minute
	// lifeCall bounds a call.
	lifeCall = 5 * time.Second
	// lifeSkew is how wrong a clock is at most.
	lifeSkew = 2 * time.Second
)

// longestTrouble returns how long a fault of a life lasts at most, and the calm after it.
func longestTrouble() time.Duration { return min(time.Hour, *lifeTime/10) }

// life is a cluster with everything switched on that grows, shrinks, gets other options, and loses
// nodes, disks and connections, for as long as it is given, while clients with tokens use it.
type life struct {
	*churner
	*badges
	calm     calm
	counters []*counter
	marks    []mark  // oldest first
	usage    []usage // after each chapter, with -uptime
	dir      string  // has the audits and the backups, which are on real disks
	began    time.Time
	total    Stats
	money    BankStats

	mu      sync.Mutex // protects options
	options map[string]func(*node.Config)
}

// TestLife has a cluster live through chapters. In each, clients race on keys and move money while things
// happen; after it the history can be explained, no money is lost, the replicas agree, the audit is whole,
// the last backup has what it must, and nothing raises an alert. Between two events all calls succeed, and soon.
func TestLife(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestLife) {
		return
	}
	rng := testkit.Rand(t)
	l := &life{dir: t.TempDir(), began: time.Now(), options: map[string]func(*node.Config){}, counters: newCounters(9)}
	l.churner = &churner{t: t, ctx: context.Background(), rng: testkit.Fork(rng), in: map[int]bool{0: true, 1: true, 2: true}, done: map[string]int{}}
	l.steps = slices.Concat(l.changes(), l.troubles(), l.restarts())
	if *uptime {
		l.steps = append(l.troubles(), step{guestStep, churnCopies, churnCopies, l.guest})
	}
	l.badges = newBadges(t)
	l.c = NewCluster(t, ClusterConfig{
		Nodes: churnCopies, Spare: churnMost - churnCopies, Shards: 5, Seed: rng.Uint64(), Encrypted: true, Tune: l.tune,
	})
	l.c.settled, l.c.through = l.settled, l.call
	if err := l.c.Ready(l.ctx); err != nil {
		t.Fatal(err)
	}
	l.issue(l.c.node(0))
	for n := 1; l.continues(); n++ {
		l.chapter(n)
	}
	if *uptime && !t.Failed() {
		l.mustNotHaveGrown()
		l.mustAgree()
	}
	events := 0
	for _, n := range l.done {
		events += n
	}
	cpu := testkit.CPUTime()
	t.Logf("%.2f days, %.0f minutes for a minute of CPU; %v; %v; %d faults (%v); greatest latency in calm %v, of %d calls",
		time.Since(l.began).Hours()/24, time.Since(l.began).Minutes()/cpu.Minutes(), l.total, l.money, events, l.done, l.calm.worst.Round(time.Microsecond), l.calm.calls)
	if l.total.OK == 0 || l.money.Applied == 0 || events == 0 || l.calm.calls == 0 && *lifeTime >= time.Hour {
		t.Error("too little happened")
	}
}

// continues reports whether another chapter follows. Chapters differ in length, so the time alone may give too few to compare.
func (l *life) continues() bool {
	tooFewChapters := *uptime && len(l.usage) < comparedChapters
	unfinished := tooFewChapters || time.Since(l.began) < *lifeTime
	return unfinished && !l.t.Failed()
}

// chapter lets the cluster live for a while and looks at everything then.
func (l *life) chapter(number int) {
	length := *chapter
	if !*uptime {
		length = min(length, *lifeTime-time.Since(l.began))
	}
	ends := time.Now().Add(length)
	rec := NewRecorder(4_000_000)
	w := Workload{
		Clients: 12, Keys: Keys(60), Timeout: lifeCall, Think: lifeThink, Rand: testkit.Fork(l.rng),
		Expire: 20, MaxTTL: 10 * time.Minute, Slack: 3 * lifeSkew,
	}
	bank := &Bank{
		Cluster: l.c, Accounts: 40, Balance: 100, Tellers: 6, Auditors: 2, Timeout: lifeCall, Think: lifeThink, Rand: testkit.Fork(l.rng),
	}
	if err := bank.Open(l.ctx); err != nil {
		l.t.Fatal(err)
	}
	work, end := context.WithCancel(l.ctx)
	var clients sync.WaitGroup
	clients.Go(func() { w.Run(work, rec, l.c.VariedClient) })
	clients.Go(func() { bank.Run(work) })
	clients.Go(func() { l.keepCounting(work) })
	follow := newFollowers(l.t, l.c, l.rng, accountsIn(), base.All())
	follow[0].Total = bank.Accounts * bank.Balance
	follow.start(work, &clients)
	for time.Now().Before(ends) && !l.t.Failed() {
		l.calm.begin()
		time.Sleep(upTo(l.rng, longestTrouble()))
		l.calm.end()
		l.next()
	}
	end()
	clients.Wait()
	if l.t.Failed() {
		l.t.FailNow()
	}
	one, _ := l.some()
	if err := errors.Join(l.c.Ready(l.ctx), w.ReadFinally(l.ctx, rec, l.c.Client(one)), bank.Check(l.ctx), l.calm.err()); err != nil {
		l.t.Error(err)
	}
	follow.check(l.ctx)
	h := rec.History()
	mustBeExplained(l.t, h)
	l.tally(h.Stats(), bank.Stats())
	l.t.Logf("chapter %d, %v after the beginning: %v; %v", number, time.Since(l.began).Round(time.Second), h.Stats(), bank.Stats())
	l.inspect(one)
	if !*uptime {
		l.mustAgree()
	}
	l.forget(w.Keys)
	if *uptime {
		l.noteUsage()
	}
}

func (l *life) tally(s Stats, b BankStats) {
	l.total.Ops, l.total.OK, l.total.Refused = l.total.Ops+s.Ops, l.total.OK+s.OK, l.total.Refused+s.Refused
	l.total.Failed, l.total.Unknown = l.total.Failed+s.Failed, l.total.Unknown+s.Unknown
	l.money.Applied, l.money.Refused, l.money.Unknown = l.money.Applied+b.Applied, l.money.Refused+b.Refused, l.money.Unknown+b.Unknown
	l.money.Repeats, l.money.Sums, l.money.FailedSums = l.money.Repeats+b.Repeats, l.money.Sums+b.Sums, l.money.FailedSums+b.FailedSums
}

// keepCounting counts up until the work ends. The counters live as long as the cluster.
func (l *life) keepCounting(work context.Context) {
	for n := 0; work.Err() == nil; n++ {
		call, end := context.WithTimeout(work, lifeCall)
		l.counters[n%len(l.counters)].write(call, l.c.Client(n))
		end()
		if n%len(l.counters) == 0 {
			l.marks = append(l.marks, mark{time.Now(), promised(l.counters)})
		}
		time.Sleep(lifeThink / 10)
	}
}

// tune switches everything on.
func (l *life) tune(cfg *node.Config) {
	l.churner.tune(cfg)
	cfg.Audit = &node.AuditConfig{Dir: l.auditOf(cfg.NodeID), Writes: true, Strict: true, KeyHash: []byte("a key for the hashes of the audit")}
	cfg.Backup = node.BackupConfig{Dir: filepath.Join(l.dir, "backups"), Every: backupEvery, Keep: 2}
	cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 0, 0 // as users have it
	l.mu.Lock()
	defer l.mu.Unlock()
	if other := l.options[cfg.NodeID]; other != nil {
		other(cfg)
	}
}

func (l *life) auditOf(id string) string { return filepath.Join(l.dir, "audit", id) }

// troubles are the events that restart no node.
func (l *life) troubles() []step {
	trouble := func(name string, begin func()) step {
		return step{name, churnCopies, churnMost, func() {
			begin()
			time.Sleep(upTo(l.rng, longestTrouble()))
			l.c.Net.SetFaults(faultnet.Faults{})
			l.c.Net.Heal()
		}}
	}
	address := func() (string, string) { a, b := l.some(); return l.c.Address(a), l.c.Address(b) }
	return []step{
		trouble("isolate a node", func() { a, _ := address(); l.c.Net.Isolate(a) }),
		trouble("one way", func() { a, b := address(); l.c.Net.OneWay(a, b) }),
		trouble("halves", func() { a, b := address(); l.c.Net.Partition([]string{a, b}) }),
		trouble("cut connections", func() { l.c.Net.CutAll() }),
		trouble("bad frames", func() { l.c.Net.SetFaults(badFrames()) }),
		{"clock jump", churnCopies, churnMost, func() {
			i, _ := l.some()
			l.c.Jump(i, time.Duration(l.rng.Int64N(int64(2*lifeSkew)))-lifeSkew)
			time.Sleep(upTo(l.rng, longestTrouble()))
			l.c.Jump(i, 0)
		}},
		{"other data keys", churnCopies, churnMost, l.rotate},
		{"other tokens", churnCopies, churnMost, l.renew},
	}
}

// restarts are the events that restart all nodes.
func (l *life) restarts() []step {
	return []step{
		{"all lose power", churnCopies, churnMost, l.blackout},
		{"other options", churnCopies, churnMost, l.reconfigure},
	}
}

// guestStep is the name of guest among the steps.
const guestStep = "a guest"

// guest has a new node join the founders, get its share, and leave.
func (l *life) guest() {
	l.add()
	testkit.Eventually(l.t, settlePatience, "a replica on the guest", func() bool {
		shards, _ := l.c.node(0).Shards(l.ctx)
		return slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return slices.Contains(s.Replicas, l.c.peers[churnCopies].Node) })
	})
	l.settled()
	l.leave(churnCopies)
}

// reconfigure restarts all nodes, one after the other, with other options.
func (l *life) reconfigure() {
	for _, i := range slices.Sorted(maps.Keys(l.in)) {
		rng := testkit.Fork(l.rng)
		l.mu.Lock()
		l.options[l.c.peers[i].Node] = func(cfg *node.Config) {
			cfg.Audit.Reads = rng.IntN(2) == 0
			cfg.Backup.Keep = 1 + rng.IntN(3)
			cfg.Limits.MaxInFlight = 100 << rng.IntN(8)
			cfg.Requests.Retention = time.Duration(10+rng.IntN(50)) * time.Minute
			cfg.Cluster.Raft.LogBytes = 1 << (20 + rng.IntN(7))
			cfg.Cluster.Raft.SnapshotBytesPerSecond = int64(rng.IntN(2)) << 20
			cfg.Storage.MemTableBytes = 1 << (20 + rng.IntN(4))
		}
		l.mu.Unlock()
		l.c.Stop(i)
		l.start(i)
		if err := l.c.node(i).Ready(l.ctx); err != nil {
			l.t.Error(err)
		}
	}
}

// rotate gives all disks new data keys.
func (l *life) rotate() {
	for i := range l.in {
		if err := l.c.node(i).RotateKeys(l.ctx, nil); err != nil {
			l.t.Error(err)
		}
	}
}

// calm knows whether anything is happening to the cluster. If not, all calls succeed, and soon.
type calm struct {
	since atomic.Int64 // when the calm began; 0 = there is none
	mu    sync.Mutex   // protects the rest
	worst time.Duration
	calls int
	fault []error
}

const (
	// calmAfter is how long a cluster that has all its replicas may still suffer.
	calmAfter = 30 * time.Second
	// calmLatency is how long a call may take in calm.
	calmLatency = time.Second
)

func (c *calm) begin() { c.since.Store(time.Now().UnixNano()) }
func (c *calm) end()   { c.since.Store(0) }

// see notes a call that has ended.
func (c *calm) see(began time.Time, err error) {
	since := c.since.Load()
	if since == 0 || began.UnixNano() < since+int64(calmAfter) {
		return
	}
	took := time.Since(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls++
	c.worst = max(c.worst, took)
	for _, bad := range []error{base.ErrUnavailable, base.ErrIndeterminate, base.ErrOverloaded, base.ErrNoSpace, base.ErrPermission, base.ErrUnauthenticated, base.ErrClosed} {
		if errors.Is(err, bad) && len(c.fault) < maxReported {
			c.fault = append(c.fault, fmt.Errorf("a call failed after %v at %v, though nothing had happened for %v: %w", took, began, began.Sub(time.Unix(0, since)), err))
		}
	}
	if took > calmLatency && len(c.fault) < maxReported {
		c.fault = append(c.fault, fmt.Errorf("a call took %v at %v, though nothing had happened for %v: %v", took, began, began.Sub(time.Unix(0, since)), err))
	}
}

func (c *calm) err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Join(c.fault...)
}
