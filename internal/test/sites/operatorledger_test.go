package sites

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
)

// entry is an acknowledged payment.
type entry struct {
	id        cache.RequestID
	site      *simSite
	version   cache.Version
	forgiven  bool // the operator has destroyed every copy that a list could be made from
	discarded bool // by a forced promotion of the other site, so no standby replays it
}

// ledger is what the application knows about its payments.
type ledger struct {
	keyless atomic.Bool // the application only empties a queue, so the sites hold no keys

	mu      sync.Mutex // protects the fields below
	entries []*entry
	byID    map[cache.RequestID]*entry
}

func paymentOps(id cache.RequestID) []cache.Op {
	return []cache.Op{cache.AddOp(cache.K("receipt/"+id.String(), ""), 1), cache.AddOp(cache.K("merchant", ""), 1)}
}

// pay makes or retries a payment at any node of a site, and reports whether it was acknowledged.
func (l *ledger) pay(ctx context.Context, s *simSite, id cache.RequestID) bool {
	if l.keyless.Load() {
		return s.acceptsWrite(ctx)
	}
	for _, c := range s.caches() {
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		results, err := c.MultiPut(bounded, paymentOps(id), cache.WithRequestID(id))
		cancel()
		if err == nil {
			l.record(id, s, results[0].Version)
			return true
		}
	}
	return false
}

func (l *ledger) record(id cache.RequestID, s *simSite, version cache.Version) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.byID[id]
	if e == nil {
		e = &entry{id: id}
		l.entries = append(l.entries, e)
		l.byID[id] = e
	}
	if e.version != version {
		*e = entry{id: id, site: s, version: version, forgiven: s.archive.damaged.Load(), discarded: s.overtaken.Load()}
	}
}

// forgive marks the payments that a site has acknowledged after a version.
func (l *ledger) forgive(s *simSite, after cache.Version) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		e.forgiven = e.forgiven || e.site == s && e.version > after
	}
}

// discard marks the payments that a site has acknowledged after a version, and those that it still acknowledges.
func (l *ledger) discard(s *simSite, after cache.Version) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.overtaken.Store(true)
	for _, e := range l.entries {
		if e.site == s && e.version > after {
			e.discarded = true
		}
	}
}

// forgiveAllBut marks the payments that are not in a set.
func (l *ledger) forgiveAllBut(paid map[cache.RequestID]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		e.forgiven = e.forgiven || !paid[e.id]
	}
}

func (l *ledger) snapshot() (all []entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		all = append(all, *e)
	}
	return all
}

var errPaidTwice = errors.New("the totals are wrong")

// receipts returns the payments that a site has. It returns errPaidTwice unless each has been applied once.
func receipts(ctx context.Context, s *simSite) (paid map[cache.RequestID]bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err = s.caches()[0].View(ctx, func(tx *cache.Tx) error {
		paid = map[cache.RequestID]bool{}
		for item, err := range tx.RangeScan(cache.PrimaryPrefix("receipt/")) {
			if err != nil {
				return err
			}
			if string(item.Value) != "1" {
				return fmt.Errorf("%w: %s was paid %s times", errPaidTwice, item.Key.Primary, item.Value)
			}
			id, err := cache.ParseRequestID(item.Key.Primary[len("receipt/"):])
			if err != nil {
				return err
			}
			paid[id] = true
		}
		merchant, err := tx.Get(cache.K("merchant", ""))
		if err != nil && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
		if total, _ := strconv.Atoi(string(merchant.Value)); total != len(paid) {
			return fmt.Errorf("%w: the merchant has %d for %d receipts", errPaidTwice, total, len(paid))
		}
		return nil
	})
	return paid, err
}
