package sites

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests draw the actions of an operator at random, and apply them to a pair of sites under payments. operatorsteps_test.go
// and operatorspare_test.go have the actions, operatorchecks_test.go and operatorbound_test.go the rules that must hold after
// each, and operatoradvice_test.go the way back to health. Runs that take settings away have their actions in
// operatorsettings_test.go, and further rules in operatorpromises_test.go.

var (
	operatorRuns  = flag.Int("operatorruns", 0, "runs of each random test of the operator; 0 is the default of each")
	operatorSteps = flag.Int("operatorsteps", 12, "actions in each of those runs")
	operatorSeed  = flag.Uint64("operatorseed", 0, "repeat only the run with this seed")
)

// fault removes a protection, to show that the checks notice.
type fault int

const (
	noFault      fault = iota
	blindRestart       // a wiped site does not look at the other site's archive
	silentTarget       // a forced promotion accepts any loss
	drillByForce       // a drill is a forced promotion
	testByForce        // a restore test promotes itself by force
	silentDoubt        // the list of lost transactions never says that it may be incomplete
	noWait             // a forced promotion does not see the bound, and so does not wait for it
)

// traits are the settings that stay the same during a run.
type traits struct {
	encrypted bool
	prunes    bool // the retention is short
	lifecycle bool // and a rule expires old objects
	keyless   bool // the first steps find no keys
	maxLag    time.Duration
	takesAway bool // the steps are those of settingSteps
}

// traitsOf draws the traits of a random run.
func traitsOf(seed uint64) traits {
	rng := rand.New(rand.NewPCG(seed, 1))
	tr := traits{encrypted: seed%2 == 1, prunes: rng.IntN(3) == 0, keyless: rng.IntN(4) == 0}
	tr.lifecycle = tr.prunes && rng.IntN(2) == 0
	if rng.IntN(3) == 0 {
		tr.maxLag = usualMaxLag
	}
	return tr
}

// world is a pair of sites, their archives, and an application that pays.
type world struct {
	t       *testing.T
	rng     *rand.Rand // draws the steps
	samples *rand.Rand // draws payments, whose number depends on scheduling and must not change the steps
	network *cachetest.Network
	ports   int
	traits
	fault       fault
	scripted    bool
	sites       [2]*simSite
	ledger      ledger
	reached     *tally
	otherMaxLag time.Duration // what the current step changes the bound to

	// The next four last until the pair is healthy again.
	forced          bool     // a site may have taken over without a demotion
	split           bool     // and the other may have been cut off from that
	replacedLineage bool     // a restore or a recovery may have discarded archived payments
	emptied         *simSite // its archive was deleted

	deleted   time.Time   // when objects were last deleted
	erased    bool        // and some payments have been missing ever since
	resting   atomic.Bool // the payer pauses
	refusals  int
	history   []string
	violation string // the first one
	misreport string // the first wrong status, which does not end the run, so that it hides no other violation
}

// newWorld starts a pair that is encrypted if the seed is odd. Each site has a delay as a standby: the given one, or a random one.
func newWorld(t *testing.T, seed uint64, sizes [2]int, delay ...time.Duration) *world {
	return newWorldWith(t, seed, traits{encrypted: seed%2 == 1}, sizes, delay...)
}

func newWorldWith(t *testing.T, seed uint64, tr traits, sizes [2]int, delay ...time.Duration) *world {
	w := &world{t: t, network: cachetest.NewNetwork(t), traits: tr, reached: &tally{}}
	w.rng = rand.New(rand.NewPCG(seed, 0))
	w.samples = rand.New(rand.NewPCG(seed, 2))
	w.ledger.byID = map[cache.RequestID]*entry{}
	w.ledger.keyless.Store(tr.keyless)
	stores := [2]*memoryStore{newMemoryStore(), newMemoryStore()}
	for i, name := range []string{"a", "b"} {
		s := &simSite{world: w, name: name, size: sizes[i], usuallyStandby: i == 1, running: make([]*cache.Cache, sizes[i])}
		s.archive = &storeLink{store: stores[i]}
		s.source = &storeLink{store: stores[1-i]}
		s.elsewhere = &storeLink{store: newMemoryStore()}
		if len(delay) > 0 {
			s.usualDelay = delay[0]
		} else if w.rng.IntN(3) == 0 {
			s.usualDelay = 2 * time.Minute
		}
		s.replaceMachines()
		w.sites[i] = s
	}
	for _, s := range w.sites {
		t.Cleanup(s.stop)
	}
	must(t, w.sites[0].start(false))
	_, err := w.sites[0].admin().ArchiveBase(t.Context())
	must(t, err)
	must(t, w.sites[1].start(true))
	return w
}

func (w *world) other(s *simSite) *simSite {
	if s == w.sites[0] {
		return w.sites[1]
	}
	return w.sites[0]
}

// draw returns a random choice among n. A script takes the first.
func (w *world) draw(n int) int {
	if w.scripted {
		return 0
	}
	return w.rng.IntN(n)
}

func (w *world) note(format string, args ...any) {
	w.history = append(w.history, time.Now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (w *world) violate(rule, format string, args ...any) {
	if w.violation != "" {
		return
	}
	w.violation = rule + ": " + fmt.Sprintf(format, args...)
	for _, s := range w.sites {
		w.note("site %s has the alerts %v and the status %+v", s.name, s.alerts(), s.status())
	}
}

// payInBackground pays twice a second at whichever site accepts it, as a client that lists both sites does.
func (w *world) payInBackground() (stop func()) {
	done := make(chan struct{})
	var payer sync.WaitGroup
	payer.Go(func() {
		for turn := 0; ; turn++ {
			select {
			case <-done:
				return
			case <-time.After(time.Second / 2):
			}
			if w.resting.Load() {
				continue
			}
			id := cache.NewRequestID()
			if !w.ledger.pay(w.t.Context(), w.sites[turn%2], id) {
				w.ledger.pay(w.t.Context(), w.sites[1-turn%2], id)
			}
		}
	})
	return func() {
		close(done)
		payer.Wait()
	}
}

// run takes some steps, or those with the given names at the given sites, and then follows the doctor's advice.
func (w *world) run(script ...string) {
	w.scripted = script != nil
	defer w.payInBackground()()
	time.Sleep(3 * time.Second)
	if w.takesAway {
		time.Sleep(10 * time.Second) // until the bound is in force
	}
	for i := 0; w.violation == ""; i++ {
		s, action, more := w.nextStep(i, script)
		if !more {
			break
		}
		if i == *operatorSteps/2 {
			w.ledger.keyless.Store(false)
		}
		w.note("%s at %s (%s; the other is %s)", action.name, s.name, s.role(), w.other(s).role())
		if err := action.do(w, s); err != nil {
			w.refusals++
			w.note("  refused: %.400v", err)
		}
		if w.takesAway {
			w.checkPromises()
		}
		w.checkOnePrimary()
		w.checkPayments()
		time.Sleep([]time.Duration{5 * time.Second, 0, time.Second, 20 * time.Second}[w.draw(4)])
	}
	if w.violation == "" {
		w.followAdvice()
	}
	w.violation = cmp.Or(w.violation, w.misreport)
}

func (w *world) report() string {
	return fmt.Sprintf("%s\n%+v, sizes: %d and %d, delays: %v and %v\n%s", w.violation, w.traits,
		w.sites[0].size, w.sites[1].size, w.sites[0].usualDelay, w.sites[1].usualDelay, strings.Join(w.history, "\n"))
}

// operate makes one run for each seed.
func operate(t *testing.T, seeds []uint64, sizes ...[2]int) {
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, seed, traitsOf(seed), sizes[seed/2%uint64(len(sizes))])
			w.run()
			if w.violation != "" {
				t.Errorf("%s\nrepeat it with -operatorseed %d -operatorruns 1", w.report(), seed)
			}
		}))
	}
}

// newSeeds draws seeds, unless the flags name their number or value.
func newSeeds(t *testing.T, runs int) []uint64 {
	rng := testkit.Rand(t)
	seeds := make([]uint64, cmp.Or(*operatorRuns, runs))
	for i := range seeds {
		seeds[i] = cmp.Or(*operatorSeed, rng.Uint64())
	}
	return seeds
}

// TestOperatorWithKnownSeeds repeats the same runs for every change. Add each seed that finds a fault.
func TestOperatorWithKnownSeeds(t *testing.T) {
	testkit.CITier(t)
	seeds := []uint64{3019831833205351907, 3295040315574287163, 1522141502345385101, 16055157498148116957, 16676477667744104635, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
	operate(t, seeds[:testkit.Sized(len(seeds), 2)], [2]int{1, 1})
}

func TestOperator(t *testing.T) {
	testkit.RowOnly(t)
	operate(t, newSeeds(t, testkit.Sized(16, 2)), [2]int{1, 1})
}

func TestOperatorWithClusters(t *testing.T) {
	testkit.RowOnly(t)
	operate(t, newSeeds(t, testkit.Sized(6, 1)), [2]int{3, 1}, [2]int{1, 3}, [2]int{3, 3})
}

// TestAdviceAfterAPromotedSiteIsLost loses a site between its claim and the start of its log.
func TestAdviceAfterAPromotedSiteIsLost(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		w := newWorld(t, 1, [2]int{1, 1}, 0)
		a, b := w.sites[0], w.sites[1]
		must(t, a.demote())
		b.archive.down.Store(true)
		must(t, b.promote(cache.PromoteOptions{}))
		b.wipe()
		w.run("repair the links b")
		if w.violation != "" {
			t.Error(w.report())
		}
	})(t)
}

// TestRestoreAndPromotionAtOnce makes both sites claim the pair in the same instant, before either new lineage has a keyring.
func TestRestoreAndPromotionAtOnce(t *testing.T) {
	testkit.CITier(t)
	for run := range testkit.Sized(6, 1) { // the order within that instant varies
		t.Run(fmt.Sprint(run), testkit.Bubble(func(t *testing.T) {
			w := newWorld(t, 1, [2]int{1, 1}, 2*time.Minute)
			time.Sleep(5 * time.Second)
			w.sites[0].wipe()
			_, err := cache.RestoreArchive(t.Context(), w.sites[0].archive, w.sites[0].options(0), cache.ArchiveRestoreOptions{})
			must(t, err)
			must(t, w.sites[0].start(false))
			must(t, w.forceToPosition(w.sites[1]))
			if w.checkOnePrimary(); w.violation != "" {
				t.Error(w.report())
			}
		}))
	}
}

// TestSwitchoverAfterTheKeyringIsDeleted demotes a primary before its next check of the archive. The standby needs the keyring
// for the last segments and for the end marker, and a demoted site can no longer replace it.
func TestSwitchoverAfterTheKeyringIsDeleted(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		w := newWorld(t, 1, [2]int{1, 1}, 0)
		a, b := w.sites[0], w.sites[1]
		time.Sleep(time.Minute)
		must(t, w.deleteFromArchive(a, *a.archive.lineage.Load()+"/keys/"))
		must(t, a.demote())
		must(t, b.promote(cache.PromoteOptions{}))
		if !w.accepts(b) {
			t.Error("the promoted site refuses payments")
		}
	})(t)
}
