package loadgen

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/distributedcache/cache"
)

// newChooser returns what chooses one of n things, 0 to n-1, as a workload says. Clients share it.
func newChooser(w *workload, n int) func(r *rand.Rand) int {
	if w.Distribution != distZipf {
		return func(r *rand.Rand) int { return r.IntN(n) }
	}
	z := newZipf(n, zipfTheta)
	return func(r *rand.Rand) int { return scatter(z.choose(r), n) }
}

// localChooser returns a chooser among those of n keys that a node has a copy of.
func localChooser(n int, node string, nodesOf func(cache.Key) []string) (func(r *rand.Rand) int, error) {
	var local []int
	for i := range n {
		if slices.Contains(nodesOf(keyOf(i)), node) {
			local = append(local, i)
		}
	}
	if len(local) == 0 {
		return nil, fmt.Errorf("%s has none of the keys; --dist local wants more --keys or --shards", node)
	}
	return func(r *rand.Rand) int { return local[r.IntN(len(local))] }, nil
}

// scatter puts what is chosen often anywhere, instead of side by side. It is a permutation of 0..n-1: the factor is a prime
// that is larger than any n.
func scatter(rank, n int) int { return int(uint64(rank) * 2654435761 % uint64(n)) }

// zipfTheta is the exponent of --dist zipf, as YCSB has it.
const zipfTheta = 0.99

// zipf chooses rank k (from 0) with a probability proportional to
// (k+1)^-theta, exactly and in constant time and memory: rejection-inversion
// after Hörmann and Derflinger, "Rejection-inversion to generate variates from
// monotone discrete distributions", ACM TOMACS 6(3), 1996. math/rand's Zipf
// cannot do a theta of 1 or less, which is where caches live. A theta of 1 has other formulas.
type zipf struct {
	n, theta       float64
	low, high, cut float64
}

func newZipf(n int, theta float64) zipf {
	z := zipf{n: float64(n), theta: theta}
	z.low = z.integral(1.5) - 1
	z.high = z.integral(z.n + 0.5)
	z.cut = 2 - z.inverse(z.integral(2.5)-z.density(2))
	return z
}

func (z zipf) choose(r *rand.Rand) int {
	for {
		u := z.high + r.Float64()*(z.low-z.high)
		x := z.inverse(u)
		k := min(max(math.Floor(x+0.5), 1), z.n)
		if k-x <= z.cut || u >= z.integral(k+0.5)-z.density(k) {
			return int(k) - 1
		}
	}
}

// density is x^-theta, integral its integral from 1 to x, and inverse the
// inverse of integral.
func (z zipf) density(x float64) float64 { return math.Pow(x, -z.theta) }

func (z zipf) integral(x float64) float64 { return (math.Pow(x, 1-z.theta) - 1) / (1 - z.theta) }

func (z zipf) inverse(x float64) float64 { return math.Pow(1+x*(1-z.theta), 1/(1-z.theta)) }
