package testkit

import (
	"context"
	"crypto/fips140"
	"flag"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

// seedFlag repeats a random test: go test ./pkg -run TestX -seed=N with the
// number that the failed run logged.
var seedFlag = flag.Uint64("seed", 0, "seed of random tests; 0 takes a new one each time")

// Seed returns the seed of this test, that of the -seed flag or a new one, and
// logs it as "seed=N".
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := *seedFlag
	for seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed=%d", seed)
	return seed
}

// Rand returns a random source for one test. Its seed is logged; the -seed
// flag gives it back. The source is not safe for concurrent use: a test with
// several goroutines derives one for each with Fork.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return NewRand(Seed(t))
}

// NewRand returns the source that Rand returns for seed.
func NewRand(seed uint64) *rand.Rand {
	return rand.New(rand.NewPCG(seed, 0x9E3779B97F4A7C15))
}

// Fork returns a new source that depends on the state of r only.
func Fork(r *rand.Rand) *rand.Rand {
	return rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
}

// Sized returns the size of a test, or that for short runs. The race detector needs the same paths, not the same amounts, and makes
// the storage engine 15 to 50 times slower.
func Sized[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// NotShort leaves a test out of short runs, such as those with the race detector: there it takes long, and
// others go through the same code.
func NotShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped by -short: the test runs in its tier without that flag")
	}
}

// Eventually waits until cond holds and fails the test if that takes longer
// than timeout; what says in the failure what was awaited. Make timeout many
// times what a slow machine needs: it is only waited for in full when the test
// fails.
func Eventually(t testing.TB, timeout time.Duration, what string, cond func() bool) {
	t.Helper()
	deadline, longest := time.Now().Add(timeout), 50*time.Millisecond
	if Simulated() { // where a condition may take days
		longest = max(longest, timeout/1000)
	}
	for pause := time.Millisecond; !cond(); pause = min(2*pause, longest) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v in vain for %s", timeout, what)
		}
		time.Sleep(pause)
	}
}

// contextTimeout is far above what any single test takes on a loaded machine
// and below the ten minutes after which go test kills the whole package, so
// that a hung operation fails its own test with its own message.
const contextTimeout = 4 * time.Minute

// Context returns a context with a generous deadline, of which there is none in simulated time. It
// outlives the test function, so cleanups registered after it may still use it.
func Context(t testing.TB) context.Context {
	t.Helper()
	if Simulated() {
		return context.Background()
	}
	ctx, cancel := context.WithTimeout(context.Background(), contextTimeout)
	t.Cleanup(cancel)
	return ctx
}

// Simulate runs a test in simulated time, side by side with others. Time only passes while all goroutines of
// the test wait, and then at once: no deadline ends because the machine is busy, and a day costs what is
// computed in it. The test calls it first, and returns if it reports true, as the test has run then:
//
//	func TestX(t *testing.T) {
//		if testkit.Simulate(t, TestX) {
//			return
//		}
//
// See testing/synctest for what a test may not do there. Besides, no loop may run without a pause, and no
// mutex be held while something waits for time to pass: time stands still then.
//
// In FIPS mode the test takes real time: crypto/rand is seeded by the jitter of the clock there, and panics in a bubble.
func Simulate(t *testing.T, test func(t *testing.T)) bool {
	t.Helper()
	if Simulated() {
		return false
	}
	t.Parallel()
	if fips140.Enabled() {
		return false
	}
	synctest.Test(t, test)
	return true
}

// Bubble is Simulate for a subtest: t.Run(name, testkit.Bubble(func(t *testing.T) { ... })).
func Bubble(test func(t *testing.T)) func(t *testing.T) {
	return func(t *testing.T) {
		if !Simulate(t, test) {
			test(t)
		}
	}
}

// Part runs a part of a test in simulated time, which has no subtests.
func Part(t *testing.T, name string, part func(t *testing.T)) {
	t.Helper()
	t.Log(name)
	part(t)
}

// Simulated reports whether the caller runs in simulated time, which begins in the year 2000.
func Simulated() bool { return time.Now().Year() < 2020 }

// VerifyNoLeaks is the TestMain of every package that starts goroutines: it
// runs the tests and fails if a goroutine outlives them.
//
//	func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }
func VerifyNoLeaks(m *testing.M) { verifyNoLeaks(m, runtime.GOMAXPROCS(0)) }

// VerifyNoLeaksOfMany is VerifyNoLeaks for a package whose tests mostly wait, for elections
// and the like: it runs three times as many side by side as there are processors.
// With the race detector they keep the processors busy, and wait no more.
func VerifyNoLeaksOfMany(m *testing.M) {
	if Race {
		VerifyNoLeaks(m)
		return
	}
	verifyNoLeaks(m, 3*runtime.GOMAXPROCS(0))
}

// maxParallel bounds the tests of a package that run side by side, unless -parallel says how many. Each has a cluster in
// memory, and go test runs a package on each processor too.
const maxParallel = 6

func verifyNoLeaks(m *testing.M, parallel int) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		if err := flag.Set("test.parallel", strconv.Itoa(min(parallel, maxParallel))); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m, append(leakOptions(), goleak.Cleanup(exit))...)
}

// atExit holds the functions of AtExit, as keys of type *func().
var atExit sync.Map

// AtExit has VerifyNoLeaks call f after the last test. The order of the calls is unspecified.
func AtExit(f func()) { atExit.Store(&f, nil) }

func exit(code int) {
	for f := range atExit.Range {
		(*f.(*func()))()
	}
	os.Exit(code)
}

// CheckNoLeaks fails the test if, after its cleanups registered later than
// this call, goroutines run that did not run at the call. Unlike VerifyNoLeaks
// it tells which test leaks; it is of no use in parallel tests.
func CheckNoLeaks(t testing.TB) {
	t.Helper()
	options := append(leakOptions(), goleak.IgnoreCurrent())
	t.Cleanup(func() { goleak.VerifyNone(t, options...) })
}

// leakOptions lists the goroutines that may outlive a test. Each has a reason.
func leakOptions() []goleak.Option {
	return nil
}
