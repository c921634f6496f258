package loadgen

import (
	"math"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// near reports whether a frequency is within Bernstein's bound, which holds for rare ranks too: a
// right one is outside of it with a probability below 1e-10.
func near(got, want float64, draws int) bool {
	variance := want * (1 - want) * float64(draws)
	if variance == 0 {
		return got == want
	}
	const exponent = 25.0 // 2*exp(-25) = 3e-11
	most := exponent/3 + math.Sqrt(exponent*exponent/9+2*exponent*variance)
	return math.Abs(got-want)*float64(draws) <= most
}

// Every rank comes as often as the law says, for few and many ranks.
func TestZipf(t *testing.T) {
	r := testkit.Rand(t)
	const draws = 50_000
	for _, theta := range []float64{0, 0.5, zipfTheta, 1.5} {
		for _, n := range []int{1, 2, 10, 1000} {
			z := newZipf(n, theta)
			counts := make([]int, n)
			for range draws {
				counts[z.choose(r)]++
			}
			total := 0.0
			for k := range n {
				total += math.Pow(float64(k+1), -theta)
			}
			for k, count := range counts {
				want := math.Pow(float64(k+1), -theta) / total
				if got := float64(count) / draws; !near(got, want, draws) {
					t.Errorf("theta %v, rank %d of %d: %v, want %v", theta, k, n, got, want)
				}
			}
		}
	}
}

func TestUniform(t *testing.T) {
	r := testkit.Rand(t)
	const draws, n = 200_000, 50
	counts := make([]int, n)
	choose := newChooser(&workload{Distribution: distUniform}, n)
	for range draws {
		counts[choose(r)]++
	}
	for i, count := range counts {
		if !near(float64(count)/draws, 1.0/n, draws) {
			t.Errorf("%d came %d times of %d", i, count, draws)
		}
	}
}

// A scatter is a permutation, so that it changes who is hot and not how hot.
func TestScatter(t *testing.T) {
	for n := 1; n < 500; n++ {
		seen := make([]bool, n)
		for i := range n {
			to := scatter(i, n)
			if to < 0 || to >= n || seen[to] {
				t.Fatalf("%d of %d goes to %d", i, n, to)
			}
			seen[to] = true
		}
	}
	if to := scatter(maxKeys-1, maxKeys); to < 0 || to >= maxKeys {
		t.Error("it overflows")
	}
}

func TestChoosersOfFlags(t *testing.T) {
	r := testkit.Rand(t)
	for _, dist := range []string{distUniform, distZipf} {
		for _, n := range []int{1, 7} {
			choose := newChooser(&workload{Distribution: dist}, n)
			for range 1000 {
				if i := choose(r); i < 0 || i >= n {
					t.Fatalf("%s chose %d of %d", dist, i, n)
				}
			}
		}
	}
}

func TestKeysAreOrdered(t *testing.T) {
	if keyOf(12).String() != "key/000000012:" || rowOf(3, 7).Secondary != "007" || accounts.Key(123456).Primary != "account/123456" {
		t.Error(keyOf(12), rowOf(3, 7), accounts.Key(123456))
	}
	if !keysFrom(9).Contains(keyOf(10)) || keysFrom(9).Contains(keyOf(8)) || keysFrom(9).Contains(rowOf(0, 0)) || !rowsFrom(1, 5).Contains(rowOf(1, 127)) {
		t.Error("ranges")
	}
}

// What is prepared is what its name says.
func TestPrepare(t *testing.T) {
	seed := testkit.Seed(t)
	for _, dist := range []string{distUniform, distZipf} {
		w := &workload{Keys: 100, Accounts: 2, ValueBytes: 10, Distribution: dist, Seed: seed}
		c := newClient(newTarget(nil, w), 1)
		for range 100 {
			c.prepare(opMultiPut)
			if len(c.opSet) != batchSize {
				t.Fatalf("%s: a batch of %d", dist, len(c.opSet))
			}
			seen := map[string]bool{}
			for _, key := range c.keySet {
				seen[key.Primary] = true
			}
			if len(seen) != batchSize {
				t.Fatalf("%s: a batch has only %d primaries", dist, len(seen))
			}
			c.prepare(opMultiGetPrimary)
			if len(c.keySet) != batchSize || c.keySet[0].Primary != c.keySet[batchSize-1].Primary {
				t.Fatalf("%s: a batch inside one primary: %v", dist, c.keySet)
			}
			c.prepare(opTransfer)
			if c.amount < 1 || c.key == c.other {
				t.Fatalf("%s: %d from %v to %v", dist, c.amount, c.key, c.other)
			}
		}
	}
	t0 := newTarget(nil, &workload{Keys: 100, Accounts: 2, Seed: seed})
	if newClient(t0, 1).random.Uint64() == newClient(t0, 2).random.Uint64() {
		t.Error("two clients do the same")
	}
}

func TestLocalKeys(t *testing.T) {
	nodesOf := func(key cache.Key) []string {
		if key == keyOf(3) || key == keyOf(7) {
			return []string{"there", "here"}
		}
		return []string{"there"}
	}
	choose, err := localChooser(10, "here", nodesOf)
	if err != nil {
		t.Fatal(err)
	}
	chosen, r := map[int]bool{}, testkit.Rand(t)
	for range 100 {
		chosen[choose(r)] = true
	}
	if len(chosen) != 2 || !chosen[3] || !chosen[7] {
		t.Errorf("chosen: %v", chosen)
	}
	if _, err := localChooser(10, "nowhere", nodesOf); err == nil {
		t.Error("a node without keys has a chooser")
	}
}
