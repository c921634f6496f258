package indexes

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// detourDuration is how long a node's claims avoid the head of a queue after a conflict. They then return to the head, so that no
	// row starves.
	detourDuration = time.Second
	// maxDetourWindow bounds the unreserved entries that a claim skips.
	maxDetourWindow = 2048
	// maxDetours bounds the queues of a table whose detours a node remembers.
	maxDetours = 1024
)

// reservations keeps the calls of Claim on one node from competing for the same rows. It only avoids wasted work: correctness comes
// from each commit checking its rows. The zero value is ready to use, and the methods may be called concurrently.
type reservations struct {
	mu      sync.Mutex // protects the fields below
	rows    map[base.Key]struct{}
	detours map[string]detour // by queue, which is the primary of the index entries that are claimed
}

// detour makes the claims of a node skip the first entries of a queue. That separates them from the claims of other nodes, whose
// reservations the node cannot see.
type detour struct {
	skip   int // how many unreserved entries to skip; less than window
	window int
	until  time.Time
}

// reserve reserves a row, and reports whether it was free.
func (r *reservations) reserve(row base.Key) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, taken := r.rows[row]; taken {
		return false
	}
	if r.rows == nil {
		r.rows = map[base.Key]struct{}{}
	}
	r.rows[row] = struct{}{}
	return true
}

func (r *reservations) isFree(row base.Key) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, taken := r.rows[row]
	return !taken
}

func (r *reservations) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.rows)
}

func (r *reservations) release(candidates ...candidate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range candidates {
		delete(r.rows, c.row)
	}
}

// detour returns the current detour of a queue, which is zero if there is none.
func (r *reservations) detour(queue string) detour {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d := r.detours[queue]; time.Now().Before(d.until) {
		return d
	}
	return detour{}
}

// conflict replaces the detour failed, which has led to a conflict, with a random one from a window of twice the size. It does
// nothing if another claim has already replaced it.
func (r *reservations) conflict(queue string, failed detour) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if d := r.detours[queue]; d != failed && now.Before(d.until) {
		return
	}
	if r.detours == nil || len(r.detours) >= maxDetours {
		r.detours = map[string]detour{}
	}
	const otherNodes = 4 // the first window has room for this many nodes that reserve as many rows as this one
	window := min(max(2*failed.window, otherNodes*len(r.rows), 1), maxDetourWindow)
	r.detours[queue] = detour{skip: rand.IntN(window), window: window, until: now.Add(detourDuration)}
}
