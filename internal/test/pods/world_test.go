package pods

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// violation is a way in which a rule can be broken.
type violation string

const (
	writesStop  violation = "writes stop"
	wrongResult violation = "wrong result"
	failedLeave violation = "Leave fails"
	crashLoop   violation = "a container exits by itself"
	stuck       violation = "the cluster does not return to normal"

	plainData     violation = "data is stored in plain text"
	plainBackup   violation = "a backup is in plain text"
	unaudited     violation = "a write is not audited"
	appliedTwice  violation = "a retry is applied twice"
	peersStayDown violation = "peers do not return after their storage"
	emptyStart    violation = "an empty cache serves beside its archive"
	evicted       violation = "a kubelet evicts the replicas"
)

// layout says where the replicas are.
type layout int

const (
	// onVolumes is a StatefulSet of three for the data, and a Deployment with NoReplicas.
	onVolumes layout = iota
	// onTransientPods is a Deployment with Transient.
	onTransientPods
	// oldRecipe is that without the option, as the manual of 0.5.0 advised.
	oldRecipe
)

const (
	shards = 12
	// patience is how long the controller waits for anything. It is below DeadNodeGrace, which no pod should have to wait for.
	patience = 4 * time.Minute
	// logVariable makes the nodes log to the standard error.
	logVariable = "PODS_LOG"
)

// world is a Kubernetes cluster with the application, and its clients.
type world struct {
	t          *testing.T
	net        *faultnet.Net
	app        *workload
	data       *workload // nil unless the layout is onVolumes
	payments   *payments
	background sync.WaitGroup
	// tune may change the configuration of each node.
	tune func(*node.Config)
	bank *bank // nil without encryption, audit logs and an archive
	// exitsExpected is set while the storage is replaced, and ignoresDone makes the application keep running with a stopped cache.
	exitsExpected atomic.Bool
	ignoresDone   atomic.Bool

	mu         sync.Mutex // protects the fields below
	rng        *rand.Rand
	violations map[violation][]string
}

// newWorld installs the application with three pods, and starts the payments. The test must call finish.
func newWorld(t *testing.T, l layout, tune func(*node.Config)) *world {
	return install(&world{t: t, tune: tune}, l)
}

// newBankWorld is newWorld with encryption, a strict audit log and an archive.
func newBankWorld(t *testing.T, l layout, tune func(*node.Config)) *world {
	w := &world{t: t, tune: tune}
	w.bank = newBank(w)
	return install(w, l)
}

func install(w *world, l layout) *world {
	t := w.t
	w.rng, w.violations = testkit.Rand(t), map[violation][]string{}
	w.net = faultnet.New(w.rng.Uint64())
	w.net.SetLatency(200 * time.Microsecond)
	w.app = &workload{world: w, name: "app", replicas: 3, leaves: l != onVolumes}
	w.app.tune = func(p *pod, starts int, cfg *node.Config) {
		cc := cfg.Cluster
		switch l {
		case onVolumes:
			cfg.Dir, cc.Peers, cc.Transient, cc.NoReplicas = "", w.data.addresses(), true, true
		case onTransientPods:
			cc.Transient = true
			cfg.NodeID = fmt.Sprint(p.name, ".", starts) // the directory's counts
		case oldRecipe:
			if p.name > "app-2" || len(p.name) > len("app-2") {
				cc.Expect = 0
			}
		}
	}
	controlling, stop := context.WithCancel(context.Background())
	if l == onVolumes {
		w.data = &workload{world: w, name: "data", replicas: 3, tune: func(*pod, int, *node.Config) {}}
		w.data.reconcile()
	}
	w.background.Go(func() { w.app.control(controlling) })
	t.Cleanup(func() {
		stop()
		w.shutDown()
	})
	w.awaitNormal()
	w.payments = startPayments(w)
	return w
}

// config returns the options of a container. REQUIRES: p.mu is held.
func (w *workload) config(p *pod, c *container, starts int) node.Config {
	cfg := node.Config{
		Dir: "/data", NodeID: p.name, Shards: shards, Limits: base.DefaultLimits(),
		Storage:  storage.Config{FS: p.disk, DiskReserveBytes: -1, MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20},
		Requests: node.RequestConfig{Retention: time.Hour, MaxPerShard: 100_000},
		History:  node.HistoryConfig{Retention: time.Hour, MaxBytes: 64 << 20},
		Cluster: &node.ClusterConfig{
			Advertise: p.name, Network: c.endpoint, Peers: w.addresses(), Name: "pods", Expect: 3, Replication: 3, DeadNodeGrace: 5 * time.Minute,
			Raft: replication.RaftConfig{MaxClockOffset: 500 * time.Millisecond},
		},
	}
	if os.Getenv(logVariable) != "" {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("pod", p.name)
	}
	w.tune(p, starts, &cfg)
	if w.world.bank != nil {
		w.world.bank.protect(fmt.Sprintf("%s.%d", p.name, w.world.intN(1<<40)), &cfg)
	}
	if w.world.tune != nil {
		w.world.tune(&cfg)
	}
	return cfg
}

// pods returns all that have not ended.
func (w *world) pods() []*pod {
	all := func(*pod) bool { return true }
	if w.data == nil {
		return w.app.selectPods(all)
	}
	return append(w.data.selectPods(all), w.app.selectPods(all)...)
}

func (w *world) shutDown() {
	time.Sleep(controllerInterval)
	if w.payments != nil {
		w.payments.abort()
	}
	for _, p := range w.pods() {
		p.deleted.Store(true)
		p.kill(p.container.Load())
	}
	w.background.Wait()
	w.net.Close()
}

// violate records a violation.
func (w *world) violate(kind violation, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.violations[kind] = append(w.violations[kind], time.Now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

// found returns the violations so far.
func (w *world) found() map[violation][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.violations)
}

// broken reports whether it is useless to wait for the cluster any more.
func (w *world) broken() bool { return len(w.found()[stuck]) > 0 }

// upTo returns a random time below d.
func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.intN(int(d))) }

func (w *world) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(n)
}

// anyOf returns a random pod; nil if there is none.
func (w *world) anyOf(pods []*pod) *pod {
	if len(pods) == 0 {
		return nil
	}
	return pods[w.intN(len(pods))]
}

// await waits for a condition, and records a violation if it does not come about.
func (w *world) await(what string, holds func() bool) {
	w.awaitNone(func() string {
		if holds() {
			return ""
		}
		return "still waiting for " + what
	})
}

// awaitNone waits until there is no problem.
func (w *world) awaitNone(problem func() string) {
	for began := time.Now(); !w.broken(); time.Sleep(time.Second) {
		found := problem()
		if found == "" {
			return
		}
		if time.Since(began) > patience {
			w.violate(stuck, "%s", found)
		}
	}
}

// awaitNormal waits until the members are exactly the pods, all shards have their replicas, and no node has an alert.
func (w *world) awaitNormal() { w.awaitNone(w.abnormality) }

func (w *world) abnormality() string {
	pods := w.pods()
	if !w.app.complete() || count(pods, func(p *pod) bool { return p.readyFor(0) }) < len(pods) {
		return "pods are terminating or not ready"
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	var want []string
	for _, p := range pods {
		n := p.cache()
		if n == nil {
			return p.name + " is not running"
		}
		if alerts, err := n.Alerts(ctx); err != nil || len(alerts) > 0 {
			return fmt.Sprintf("%s has the alerts %v, %v", p.name, alerts, err)
		}
		want = append(want, p.name+" active")
	}
	n := pods[0].cache()
	if n == nil {
		return pods[0].name + " is not running"
	}
	nodes, err := n.Nodes(ctx)
	var have []string
	for _, info := range nodes {
		have = append(have, info.Addr+" "+info.State)
	}
	slices.Sort(want)
	if slices.Sort(have); err != nil || !slices.Equal(have, want) {
		return fmt.Sprintf("the members are %v, want %v; %v", have, want, err)
	}
	infos, err := n.Shards(ctx)
	if i := slices.IndexFunc(infos, func(s base.ShardInfo) bool { return s.State != "serving" || s.Missing > 0 }); err != nil || i >= 0 {
		return fmt.Sprintf("a shard is not serving with all replicas: %+v, %v", infos[max(i, 0):min(len(infos), max(i, 0)+1)], err)
	}
	return ""
}

// finish waits for the normal state, checks the payments, and returns all violations.
func (w *world) finish() map[violation][]string {
	w.awaitNormal()
	w.payments.finish()
	if w.bank != nil && !w.broken() {
		w.checkAudited(w.payments.writes)
		for _, p := range w.holders().live() {
			w.checkEncrypted(p.name, p.disk)
		}
	}
	return w.found()
}

// mustHold is finish for a test that expects no violations.
func (w *world) mustHold() {
	w.t.Helper()
	for kind, all := range w.finish() {
		w.t.Errorf("%s, %d times:\n%s", kind, len(all), strings.Join(all[:min(len(all), 5)], "\n"))
	}
}
