package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

var shiftCount = flag.Int("shifts", 2, "how many clusters TestOperator looks after")

const (
	// ordersPerShift and maxMachines bound a run.
	ordersPerShift, maxMachines = 25, 6
	// longestStall bounds a write beside orders: an election, and a regrouping that is given up.
	longestStall = 5 * time.Second
)

// operator gives orders in any sequence and seldom waits for their end, but obeys refusals and CanStop. The victim of the world is
// the node that gets the next order.
type operator struct {
	*world
	began   time.Time
	mirror  mirror
	names   nameServer
	images  map[*machine]testdisk.CrashFS
	written []func(context.Context, *node.Node) error // with request ids
	removed []*machine
}

func newOperator(t *testing.T, seed uint64) *operator {
	return &operator{
		world: newWorld(t, new(injector), seed), began: time.Now(), mirror: mirror{values: map[base.Key]string{}}, images: map[*machine]testdisk.CrashFS{},
	}
}

// TestOperator has an operator work on a cluster, which has to serve all the time, and to come to rest afterwards.
func TestOperator(t *testing.T) {
	testkit.CITier(t)
	seed := testkit.Seed(t)
	t.Logf("%d steps", *shiftCount*ordersPerShift)
	for i := range *shiftCount {
		t.Run(fmt.Sprintf("%03d", i), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				o := newOperator(t, seed)
				defer o.close()
				o.found()
				o.shift()
			})
			runtime.GC() // see play
		})
	}
}

// found starts a cluster of three to five nodes.
func (o *operator) found() {
	o.shards, o.victim.clustered = 8, true
	zones, shardBytes := uint64(1+2*o.rng.IntN(2)), []int64{0, 512 << 20, 5 << 30}[o.rng.IntN(3)] // large groups move whole, or are divided
	latency := []time.Duration{200 * time.Microsecond, 10 * time.Millisecond, 50 * time.Millisecond}[o.rng.IntN(3)]
	byName := o.rng.IntN(2) == 0
	o.note("%d zones, shards of %d bytes, latency %v, advertised by name: %v", zones, shardBytes, latency, byName)
	o.net.SetLatency(latency)
	o.net.Route()
	o.tune = func(m *machine, cfg *node.Config) {
		mayFill(m, cfg)
		cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) }
		if m.clustered {
			cfg.Cluster.Zone, cfg.Cluster.ShardBytes = fmt.Sprint("zone-", xxhash.Sum64String(m.name)%zones), func() int64 { return shardBytes }
			if cfg.Cluster.Network = (resolving{m.endpoint, &o.names}); !byName {
				cfg.Cluster.Advertise = m.ip
			}
		}
	}
	time.Sleep(time.Until(o.schedule(o.victim)))
	o.start()
	for range 2 + o.rng.IntN(3) {
		o.join()
	}
	o.settle()
}

func (o *operator) shift() {
	orders := []func(){
		o.join, o.join, o.drain, o.drain, o.undrain, o.undrain, o.remove, o.retire, o.changeSettings, o.changeSettings, o.regroup, o.drainLeaders,
		o.transferLeader, o.stopNode, o.stopNode, o.stopNode, o.startNode, o.startNode, o.restoreDrill, o.takeImages, o.grantAndRevoke,
	}
	pace := []time.Duration{250 * time.Millisecond, time.Hour}[o.rng.IntN(2)] // of writes, which repair much that an order leaves behind
	for range ordersPerShift {
		o.turnTo(o.pick(up))
		orders[o.rng.IntN(len(orders))]()
		for end := time.Now().Add(o.aWhile()); time.Now().Before(end); time.Sleep(min(pace, time.Until(end))) {
			o.mustWrite()
		}
		switch o.rng.IntN(6) {
		case 0:
			o.accident()
		case 1:
			o.recoverDrill()
		case 2:
			o.salvageDrill()
		}
		o.mustServe()
	}
	for o.pick(down) != nil {
		o.startNode()
	}
	o.mustComeToRest()
}

func up(m *machine) bool   { return m.Node != nil }
func down(m *machine) bool { return m.Node == nil }

// pick returns any machine that fits; nil if none does.
func (o *operator) pick(fits func(*machine) bool) *machine {
	all := slices.DeleteFunc(o.all(), func(m *machine) bool { return !fits(m) })
	if len(all) == 0 {
		return nil
	}
	return all[o.rng.IntN(len(all))]
}

func (o *operator) anyName() string { return o.pick(func(*machine) bool { return true }).name }

// turnTo makes a machine the victim.
func (o *operator) turnTo(m *machine) {
	if i := slices.Index(o.others, m); i >= 0 {
		o.others[i], o.victim = o.victim, m
	}
}

// aWhile returns 10 ms to 10 s.
func (o *operator) aWhile() time.Duration {
	return time.Duration(float64(10*time.Millisecond) * math.Pow(1000, o.rng.Float64()))
}

func (o *operator) note(format string, args ...any) {
	o.t.Logf("%7.3f s, %s: %s", time.Since(o.began).Seconds(), o.victim.name, fmt.Sprintf(format, args...))
}

// order makes a call that may be refused, or outlast the wait.
func (o *operator) order(name string, wait time.Duration, run func(context.Context, *node.Node) error) error {
	ctx, cancel := context.WithTimeout(o.t.Context(), wait)
	defer cancel()
	err := run(ctx, o.victim.Node)
	o.note("%s: %v", name, err)
	passing := []error{nil, base.ErrInvalid, base.ErrUnavailable, context.DeadlineExceeded}
	if !slices.ContainsFunc(passing, func(kind error) bool { return errors.Is(err, kind) }) {
		o.t.Errorf("wrong kind of error: %v", err)
	}
	return err
}

// mustServe writes to all shards, repeats an earlier write without effect, and reads all data, also by a watch.
func (o *operator) mustServe() {
	o.mustWrite()
	o.do("a repetition", o.written[o.rng.IntN(len(o.written))])
	defer o.mustNotStall("reads", time.Now())
	o.audit()
	o.follow(&o.mirror)
}

func (o *operator) mustWrite() {
	defer o.mustNotStall("a write", time.Now())
	writes, to := o.accounts(), base.TxOptions{RequestID: base.NewRequestID()}
	write := func(ctx context.Context, n *node.Node) error { _, err := n.MultiWrite(ctx, writes, to); return err }
	o.do("a write to all shards", write)
	o.written = append(o.written, write)
	enter(o.values, writes)
}

func (o *operator) mustNotStall(calls string, began time.Time) {
	if took := time.Since(began); took > longestStall {
		o.t.Errorf("wrong delay: %v for %s", took, calls)
	} else if took > longestStall/10 {
		o.note("%v for %s", took, calls)
	}
}

// lasting are the alerts about the past: leaders have moved often, a clock was ahead, and a backup was made while a node was down.
// The nodes have arbitrary zones, so one zone may also hold a quorum for good.
var lasting = []string{alerting.LeadersMove, "versions_ahead", "backup_keys", "zone_quorum"}

// mustComeToRest takes all drains back, adds the nodes that the factor needs, and waits until nothing is left to do or to report.
func (o *operator) mustComeToRest() {
	o.note("the shift ends")
	for _, m := range o.all() {
		o.do("undrain", func(ctx context.Context, n *node.Node) error { return n.Undrain(ctx, m.name) })
	}
	settings, err := o.victim.Settings(o.t.Context())
	for err == nil && len(o.all()) < settings.ReplicationFactor {
		o.join()
	}
	o.settle()
	for began := time.Now(); ; time.Sleep(time.Second) {
		found, err := o.victim.Diagnose(o.t.Context())
		found.Problems = slices.DeleteFunc(found.Problems, func(p base.Problem) bool { return slices.Contains(lasting, p.Name) })
		repairs, _ := o.victim.Repairs(o.t.Context())
		if err == nil && len(found.Problems) == 0 && repairs.Waits == "" {
			break
		}
		if time.Since(began) > timeToClear(found.Problems) {
			o.t.Fatalf("problems remain: %+v, %q, %v", found, repairs.Waits, err)
		}
	}
	for _, m := range o.all() {
		o.turnTo(m)
		o.mustServe()
		o.mustHaveOnlyItsShards()
	}
	if settings.ReplicationFactor > 1 {
		o.mustHaveEqualReplicas()
	}
}

// timeToClear returns how long problems may stay. Calls between distant nodes are slow, and in a long shift they raise alerts
// that last for five minutes after the last call.
func timeToClear(problems []base.Problem) time.Duration {
	isOther := func(p base.Problem) bool {
		return p.Name+":" != alerting.WritesSlow && p.Name+":" != alerting.ReadsSlow
	}
	if len(problems) == 0 || slices.ContainsFunc(problems, isOther) {
		return 90 * time.Second
	}
	return 5*time.Minute + 90*time.Second
}

// mustHaveOnlyItsShards waits until the disk of the victim has no data of shards that are elsewhere.
func (o *operator) mustHaveOnlyItsShards() {
	for began := time.Now(); ; time.Sleep(patience) {
		left := o.leftovers()
		if len(left) == 0 {
			return
		}
		if time.Since(began) > 2*time.Minute { // groups that have ended stay for one
			o.t.Fatalf("wrong disk: %s keeps the shards %v", o.victim.name, left)
		}
	}
}

func (o *operator) leftovers() (left []int) {
	o.flush()
	o.do("a look at the disk", func(ctx context.Context, n *node.Node) error {
		synctest.Wait()
		store, err := storage.OpenOffline(storage.Config{Dir: o.victim.dir, FS: o.victim.disk.Crash(vfs.CrashCloneCfg{}), Keys: o.keys})
		if err != nil {
			return err
		}
		shards, err := n.Shards(ctx)
		for _, s := range shards {
			has, failed := store.HasShard(base.ShardID(s.Shard))
			if err = errors.Join(err, failed); has && !slices.Contains(s.Replicas, o.victim.name) {
				left = append(left, s.Shard)
			}
		}
		return errors.Join(err, store.Close())
	})
	return left
}
