package loadgen

import (
	"time"

	"github.com/distributedcache/cache"

	"github.com/cespare/xxhash/v2"
)

// Two data sets beside the accounts: keys of a primary each, for whatever goes across primaries, and rows, many in one primary.
const (
	keyPrefix = "key/"
	rowPrefix = "row/"
)

// sessionTTL is short, so that sessions expire as fast as they are created even in a short run.
const sessionTTL = time.Second

func sessionOf(i int) cache.Key { return cache.K(numbered("session/", i, 10), "") }

// rowsPerPrimary leaves room for a scan or a batch to start in several places.
const rowsPerPrimary = 128

func keyOf(i int) cache.Key { return cache.K(numbered(keyPrefix, i, 9), "") }

func (w *workload) key(i int) cache.Key { return w.fill(keyOf(i)) }

// fill extends a key to KeyBytes, with letters that differ from key to key.
func (w *workload) fill(key cache.Key) cache.Key {
	if len(key.Primary) >= w.KeyBytes {
		return key
	}
	name := append(make([]byte, 0, w.KeyBytes), key.Primary...)
	for bits := xxhash.Sum64String(key.Primary); len(name) < w.KeyBytes; bits = bits*6364136223846793005 + 1 { // a linear congruential generator
		name = append(name, 'a'+byte(bits>>60))
	}
	return cache.K(string(name), "")
}

func rowOf(primary, row int) cache.Key { return cache.K(rowPrimary(primary), rowName(row)) }

func rowPrimary(i int) string { return numbered(rowPrefix, i, 9) }

func rowName(row int) string { return numbered("", row, 3) }

// numbered appends n with so many digits. Names are made for every call, and
// fmt takes longer than a read that finds its value in memory.
func numbered(prefix string, n, digits int) string {
	name := make([]byte, len(prefix)+digits)
	copy(name, prefix)
	for i := len(name) - 1; i >= len(prefix); i-- {
		name[i] = byte('0' + n%10)
		n /= 10
	}
	return string(name)
}

// rowPrimaries returns how many primaries have rows, so that there are about as
// many rows as keys.
func (w *workload) rowPrimaries() int { return max(w.Keys/rowsPerPrimary, 1) }

// keysFrom returns the range of the keys from i on.
func keysFrom(i int) cache.Range {
	r := cache.PrimaryPrefix(keyPrefix)
	r.Start = keyOf(i)
	return r
}

// rowsFrom returns the range of the rows of a primary from row on.
func rowsFrom(primary, row int) cache.Range {
	return cache.Primary(rowPrimary(primary)).Between(rowName(row), "")
}
