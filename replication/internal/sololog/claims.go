package sololog

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// maxClaims bounds the number of claims, because each write is compared with all of them.
const maxClaims = 256

// claims holds the active claims. An Update that keeps conflicting takes a claim on the keys and ranges that it has read, which makes
// other writes to them wait while it runs again. A write or a claim waits only for the claims that came before it, so nothing starves,
// and there is no deadlock.
type claims struct {
	mu   sync.Mutex               // held while list is replaced
	list atomic.Pointer[[]*claim] // in order of arrival; nil if there is no claim
}

// claim is one element of claims. It is immutable.
type claim struct {
	txn      *logentry.Txn
	keys     map[base.Key]struct{} // the keys that txn has read
	ranges   []base.Range          // the ranges that txn has scanned
	until    time.Time
	released chan struct{}
}

func newClaim(txn *logentry.Txn) *claim {
	c := &claim{txn: txn, keys: map[base.Key]struct{}{}, until: time.Now().Add(inflight.LockTimeout), released: make(chan struct{})}
	for i := range txn.Parts {
		for _, read := range txn.Parts[i].Command.Reads {
			c.keys[read.Key] = struct{}{}
		}
		for _, read := range txn.Parts[i].Command.Ranges {
			c.ranges = append(c.ranges, read.Range)
		}
	}
	return c
}

// blocks reports whether a transaction writes a claimed key.
func (c *claim) blocks(txn *logentry.Txn) bool {
	claimed := func(w base.Write) bool {
		_, read := c.keys[w.Key]
		return read || slices.ContainsFunc(c.ranges, func(r base.Range) bool { return r.Contains(w.Key) })
	}
	for i := range txn.Parts {
		cmd := &txn.Parts[i].Command
		if slices.ContainsFunc(cmd.Writes, claimed) || cmd.Step.Kind.DeletesRange() && c.overlaps(cmd.Range) {
			return true
		}
	}
	return false
}

func (c *claim) overlaps(r base.Range) bool {
	for key := range c.keys {
		if r.Contains(key) {
			return true
		}
	}
	return slices.ContainsFunc(c.ranges, r.Overlaps)
}

func (cs *claims) all() []*claim {
	if list := cs.list.Load(); list != nil {
		return *list
	}
	return nil
}

// add appends c, and returns the earlier claims. If there are already maxClaims, it adds nothing and returns false.
func (cs *claims) add(c *claim) (before []*claim, added bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if before = cs.all(); len(before) >= maxClaims {
		return nil, false
	}
	cs.list.Store(new(append(slices.Clip(before), c)))
	return before, true
}

func (cs *claims) release(c *claim) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.list.Store(new(slices.DeleteFunc(slices.Clone(cs.all()), func(other *claim) bool { return other == c })))
	close(c.released)
}

// Claim takes a claim on the keys and ranges that a transaction has read. It returns nil if it cannot. It implements the log of
// package replication.
func (l *Log) Claim(ctx context.Context, txn *logentry.Txn) *inflight.Claim {
	c := newClaim(txn)
	before, added := l.claims.add(c)
	if !added {
		return nil
	}
	err := l.await(ctx, before, func(other *claim) bool { return other.blocks(txn) || c.blocks(other.txn) })
	if err != nil || l.Propose(ctx, &logentry.Txn{}) != nil { // the empty transaction waits for the writes that were queued before the claim
		l.claims.release(c)
		return nil
	}
	return inflight.NewClaim(func() { l.claims.release(c) })
}

// awaitClaims waits for the claims on keys that a transaction writes, unless the transaction holds a claim itself.
func (l *Log) awaitClaims(ctx context.Context, txn *logentry.Txn) error {
	all := l.claims.all()
	if len(all) == 0 || txn.Unclaim != nil {
		return nil
	}
	return l.await(ctx, all, func(c *claim) bool { return c.blocks(txn) })
}

// await waits until the claims for which inTheWay is true are released or have expired.
func (l *Log) await(ctx context.Context, all []*claim, inTheWay func(*claim) bool) error {
	bounded, cancel := l.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	for _, c := range all {
		if !inTheWay(c) {
			continue
		}
		if !base.MayWait(ctx) {
			return inflight.NotApplied(base.ErrWouldWait)
		}
		select {
		case <-c.released:
		case <-time.After(time.Until(c.until)):
		case <-l.stop:
			return inflight.NotApplied(base.ErrClosed)
		case <-bounded.Done():
			return inflight.NotApplied(fmt.Errorf("%w: blocked by another transaction: %w", base.ErrUnavailable, l.cfg.CallTimeout.Ended(ctx)))
		}
	}
	return nil
}
