package indexes

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// detourLasts is how long a node stays away from the head of a queue after a conflict. Returning keeps rows from starving.
	detourLasts = time.Second
	// maxDetourWindow bounds the free entries that a claim passes over.
	maxDetourWindow = 2048
	// maxDetours bounds the queues of a table whose detours a node remembers.
	maxDetours = 1024
)

// reservations keep the claims of one node from competing for the same rows. They only save work: each commit checks its rows.
// The zero value is ready, and its methods may be called concurrently.
type reservations struct {
	mu      sync.Mutex // protects the fields below
	rows    map[base.Key]struct{}
	detours map[string]detour // by the primary of a queue's entries
}

// detour moves the claims of a node away from those of other nodes, whose reservations it cannot see.
type detour struct {
	skip   int // free entries to pass over; below window
	window int
	until  time.Time
}

// reserve reports whether a row was free, and is now reserved.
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

// conflict picks a detour at random from a doubled window, unless another claim has already replaced the one that has failed.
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
	const otherNodes = 4 // that the first window has room for, if each reserves as much as this one
	window := min(max(2*failed.window, otherNodes*len(r.rows), 1), maxDetourWindow)
	r.detours[queue] = detour{skip: rand.IntN(window), window: window, until: now.Add(detourLasts)}
}
