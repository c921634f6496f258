package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var momentCount = flag.Int("moments", 0, "at how many moments each call meets each mishap; 0 = one mishap at one moment")

// patience is the deadline of a call that meets a mishap. promptly bounds the time from the end of the context to the return.
const patience, promptly = 15 * time.Second, 1500 * time.Millisecond

// mishap meets a call of the victim.
type mishap struct {
	begin func(*world)
	harm  harm
}

// harm is how bad a mishap is.
type harm int

const (
	routine  harm = iota // another operator gives an order, which no call may notice unless it moves replicas or leaders too
	harmless             // all nodes go on reaching each other
	bearable             // the victim and a majority go on; the mishap lasts while the call is repeated
	grave
)

var mishaps = map[string]mishap{
	"cancel":        {func(w *world) { (*w.cancel.Load())() }, harmless},
	"close":         {func(w *world) { w.stop(w.victim) }, grave},
	"isolate":       {func(w *world) { w.net.Isolate(w.victim.ip) }, grave},
	"deafen":        {func(w *world) { w.block(w.all(), w.victim) }, grave},
	"lose-answers":  {loseAnswers, bearable},
	"reset":         {func(w *world) { w.net.CutAll() }, harmless},
	"cut-link":      {cutLink, bearable},
	"close-other":   {func(w *world) { w.stop(w.anyOther()) }, bearable},
	"crash-other":   {func(w *world) { w.crash(w.anyOther()) }, bearable},
	"deafen-other":  {func(w *world) { w.block(w.all(), w.anyOther()) }, bearable},
	"mute-other":    {func(w *world) { w.block([]*machine{w.anyOther()}, w.all()...) }, bearable},
	"fill-other":    {func(w *world) { w.anyOther().full.Store(true) }, bearable},
	"hang-other":    {hangOther, bearable},
	"restart-other": {restartOther, bearable},
	"join":          {func(w *world) { w.addNode(w.victim.name) }, routine},
	"regroup":       {order(func(ctx context.Context, w *world, m *machine) error { return m.Regroup(ctx, w.shards) }), routine},
	"hand-over":     {order(func(ctx context.Context, _ *world, m *machine) error { return m.DrainLeaders(ctx, m.name) }), routine},
	"one-copy":      {order(keepOneCopy), routine},
}

// order returns a mishap that is an administrative call of any node. The call may fail.
func order(run func(context.Context, *world, *machine) error) func(*world) {
	return func(w *world) {
		ctx, cancel := context.WithTimeout(w.t.Context(), patience)
		defer cancel()
		m := w.all()[w.rng.IntN(len(w.others)+1)]
		w.t.Logf("the order of %s: %v", m.name, run(ctx, w, m))
	}
}

// keepOneCopy lowers the replication factor for a while.
func keepOneCopy(ctx context.Context, _ *world, m *machine) error {
	_, lowering := m.ChangeSettings(ctx, base.ClusterSettings{ReplicationFactor: 1})
	time.Sleep(patience / 3)
	_, raising := m.ChangeSettings(ctx, base.ClusterSettings{ReplicationFactor: 3})
	return errors.Join(lowering, raising)
}

func hangOther(w *world) {
	m, kind := w.anyOther(), testdisk.SomeHang(w.rng)
	w.t.Logf("the disk of %s hangs: %s", m.name, kind)
	m.hang.Begin(kind, w.rng)
	time.Sleep(patience) // until the node has withdrawn
}

func restartOther(w *world) {
	m := w.anyOther()
	w.crash(m)
	if err := w.open(w.t.Context(), m); err != nil {
		w.t.Errorf("%s does not start: %v", m.name, err)
	}
}

func (w *world) anyOther() *machine { return w.others[w.rng.IntN(len(w.others))] }

// block holds up the messages from some nodes to others.
func (w *world) block(from []*machine, to ...*machine) {
	for _, sender := range from {
		for _, receiver := range to {
			if sender != receiver {
				w.net.OneWay(sender.ip, receiver.ip)
			}
		}
	}
}

// cutLink separates any two nodes.
func cutLink(w *world) {
	all, order := w.all(), w.rng.Perm(len(w.others)+1)
	two := []*machine{all[order[0]], all[order[1]]}
	w.block(two, two...)
}

// loseAnswers drops all messages to the victim for some seconds.
func loseAnswers(w *world) {
	w.block(w.others, w.victim)
	time.Sleep(time.Duration(w.rng.Int64N(int64(patience / 2))))
	w.net.CutAll()
	w.net.Heal()
}

// TestMishaps has each call on a cluster meet a mishap while it is under way, one in each run.
func TestMishaps(t *testing.T) {
	testkit.CITier(t)
	seed := testkit.Seed(t)
	var runs atomic.Int32
	t.Cleanup(func() { t.Logf("%d faults", runs.Load()) })
	for _, name := range slices.Sorted(maps.Keys(clusterCalls)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var takes time.Duration
			kinds := slices.Sorted(maps.Keys(mishaps))
			onACluster(t, seed, func(w *world) {
				c := clusterCalls[name](w)
				began := time.Now()
				w.do(name, c.run)
				takes = time.Since(began)
				if *momentCount == 0 {
					kinds = kinds[w.rng.IntN(len(kinds)):][:1]
				}
			})
			for _, kind := range kinds {
				for i := range max(*momentCount, 1) {
					t.Run(fmt.Sprintf("%s-%02d", kind, i), func(t *testing.T) {
						runs.Add(1)
						onACluster(t, seed, func(w *world) { w.try(clusterCalls[name](w), mishaps[kind], w.momentIn(takes)) })
					})
				}
			}
		})
	}
}

// onACluster runs a test in simulated time on four nodes with four raft groups. The victim is any of the nodes.
func onACluster(t *testing.T, seed uint64, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, new(injector), seed)
		defer w.close()
		w.shards, w.victim.clustered = 8, true
		w.tune = mayFill
		w.net.Route()
		w.start()
		w.do("regroup", func(ctx context.Context, n *node.Node) error { return n.Regroup(ctx, 4) })
		w.do("accounts", batchCall(w).run)
		for range 3 {
			w.addNode(w.victim.name)
		}
		w.settle()
		all := w.all()
		w.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		w.victim, w.others = all[0], all[1:]
		test(w)
		w.audit()
		w.do("a write to all shards", batchCall(w).run)
	})
	runtime.GC() // see play
}

// settle waits until all nodes serve, and all replicas are in their places.
func (w *world) settle() {
	w.t.Helper()
	for began := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		repairs, err := w.victim.Repairs(w.t.Context())
		lacks := func(m *machine) bool {
			shards, err := m.Shards(w.t.Context())
			return err != nil || slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return s.Missing > 0 || s.State != "serving" })
		}
		if err == nil && len(repairs.Moves) == 0 && !slices.ContainsFunc(w.all(), lacks) {
			return
		}
		if time.Since(began) > 2*time.Minute {
			w.logReplicas()
			w.t.Fatalf("the cluster does not settle: %+v, %v", repairs.Moves, err)
		}
	}
}

func (w *world) logReplicas() {
	for _, m := range slices.DeleteFunc(w.all(), down) {
		for _, r := range m.Replicas(w.t.Context()) {
			w.t.Logf("%s has %+v", m.name, r)
		}
	}
}

// momentIn returns a moment of a call. Long calls do most in their first milliseconds, and then wait.
func (w *world) momentIn(takes time.Duration) time.Duration {
	const first = 200 * time.Microsecond
	if takes < 50*first || w.rng.IntN(3) == 0 {
		return time.Duration(w.rng.Int64N(int64(takes) + 1))
	}
	return time.Duration(float64(first) * math.Pow(float64(takes/first), w.rng.Float64()))
}

// try has a call meet a mishap at a moment, and checks all that follows.
func (w *world) try(c call, m mishap, moment time.Duration) {
	err := w.meet(c, m, moment)
	if c.needsAll || m.harm == grave {
		w.heal()
	}
	time.Sleep(settleTime)
	w.mustAgree(c, m, err)
	w.heal()
}

// meet returns the error of a call that meets a mishap.
func (w *world) meet(c call, m mishap, after time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	w.cancel.Store(&cancel)
	n, began, returned := w.victim.Node, time.Now(), make(chan struct{})
	var both sync.WaitGroup
	both.Go(func() {
		defer close(returned)
		err = c.run(ctx, n)
		w.t.Logf("the mishap comes after %v; %s answers after %v: %v", after, w.victim.name, time.Since(began), err)
		if err != nil && ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
			w.t.Errorf("wrong cause: the error does not match %q", ctx.Err())
		}
	})
	both.Go(func() { time.Sleep(after); m.begin(w) })
	select {
	case <-returned:
	case <-ctx.Done():
	}
	select {
	case <-returned:
	case <-time.After(promptly):
		w.t.Error("wrong delay: the call outlasts its context")
	}
	both.Wait()
	return err
}

// heal ends every mishap.
func (w *world) heal() {
	w.net.Heal()
	for _, m := range w.all() {
		m.hang.End()
		if m.full.Store(false); m.Node == nil {
			w.insist("restart", func(ctx context.Context) error { return w.open(ctx, m) })
		}
	}
	w.settle()
	w.await("the end of all withdrawals", func() bool {
		return !slices.ContainsFunc(w.all(), func(m *machine) bool { return w.infoOf(m).State == "failed" })
	})
}

var doubt = regexp.MustCompile("unknown|may have")

// mustAgree compares the result of a call with its effect, and repeats the call.
func (w *world) mustAgree(c call, m mishap, result error) {
	outcome := base.OutcomeApplied
	if result != nil {
		passing := []error{base.ErrUnavailable, base.ErrIndeterminate, base.ErrClosed, context.Canceled, context.DeadlineExceeded}
		if c.refusal != nil && m.harm > harmless {
			passing = append(passing, c.refusal)
		}
		e, typed := errors.AsType[*base.Error](result)
		if !typed || m.harm == routine && !c.needsAll || !slices.ContainsFunc(passing, func(kind error) bool { return errors.Is(result, kind) }) {
			w.t.Fatalf("wrong kind of error: %v", result)
		}
		if outcome = e.Outcome; outcome == base.OutcomeNotApplied && doubt.MatchString(result.Error()) {
			w.t.Error("wrong message for a call that was not applied")
		}
	}
	applied := w.mustHave(c, outcome)
	w.do("the repetition", func(ctx context.Context, n *node.Node) error {
		if err := c.run(ctx, n); !applied || !errors.Is(err, c.again) {
			return err
		}
		return nil
	})
	w.mustHave(c, base.OutcomeApplied)
}

// mustHave reports whether a call is applied, and fails the test if an outcome says otherwise.
func (w *world) mustHave(c call, outcome base.Outcome) (applied bool) {
	if c.applied == nil {
		return false
	}
	w.do("the check", func(ctx context.Context, n *node.Node) (err error) { applied, err = c.applied(ctx, n); return err })
	if outcome != base.OutcomeUnknown && applied != (outcome == base.OutcomeApplied) {
		w.t.Errorf("wrong outcome: %v", outcome)
	}
	return applied
}
