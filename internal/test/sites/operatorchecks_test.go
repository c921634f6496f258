package sites

import (
	"errors"
	"slices"
	"time"

	"github.com/distributedcache/cache"
)

// The rules.
const (
	twoPrimaries      = "two primaries"
	discardedPayments = "archived payments discarded"
	drillNoticed      = "drill noticed"
	unlistedPayment   = "payment neither present nor listed"
	wrongTotals       = "wrong totals"
	badAdvice         = "advice leads nowhere"
	productionStopped = "production stopped"
	falseSuccess      = "false success"
	boundBroken       = "bound on loss broken"
	silentlyUnbounded = "bound neither enforced nor suspended"
	boundOutlives     = "bound outlives its settings"
	wrongStatus       = "wrong status"
	wrongStopCheck    = "wrong answer of can-stop"
)

const (
	// fenceTime is how long an old primary may take to stop once it can see the archive.
	fenceTime = 10 * time.Second
	// slowFenceTime replaces it on a slow link.
	slowFenceTime = time.Minute
	// alertTime is how long a primary that is cut off from its archive may take to alert.
	alertTime = 40 * time.Second
	// repairTime is how long a primary may take to replace a deleted keyring, without which no marker can be authenticated.
	repairTime = 25 * time.Second
)

// accepts makes a payment of production at a site.
func (w *world) accepts(s *simSite) bool { return w.ledger.pay(w.t.Context(), s, cache.NewRequestID()) }

// bothAccept rules out a role that moves from one site to the other between two payments.
func (w *world) bothAccept() bool {
	return w.accepts(w.sites[0]) && w.accepts(w.sites[1]) && w.accepts(w.sites[0])
}

// checkOnePrimary allows two primaries only while a forced promotion is cut off, and then demands an alert.
func (w *world) checkOnePrimary() {
	if w.split && !w.linkIsDown() {
		w.awaitFence()
	}
	if w.forced && w.linkIsSlow() && w.bothAccept() {
		time.Sleep(slowFenceTime)
	}
	if !w.bothAccept() {
		w.split = w.split || w.forced && w.linkIsDown()
		return
	}
	cutOff := w.linkIsDown() || time.Since(w.deleted) < repairTime
	if !w.forced || !cutOff {
		w.violate(twoPrimaries, "both sites accept payments")
		return
	}
	w.split = true
	for began := time.Now(); w.bothAccept(); time.Sleep(time.Second) {
		alerts := slices.Concat(w.sites[0].alerts(), w.sites[1].alerts())
		if slices.Contains(alerts, "site_conflict") || slices.Contains(alerts, "archive_behind") {
			return
		}
		if time.Since(began) > alertTime {
			w.violate(twoPrimaries, "both sites accept payments, and neither alerts")
			return
		}
	}
}

// awaitFence gives an old primary its time, after the links have returned.
func (w *world) awaitFence() {
	if !w.linkIsDown() {
		time.Sleep(fenceTime)
		if w.linkIsSlow() {
			time.Sleep(slowFenceTime)
		}
		w.split = false
	}
}

// primary returns the only site that accepts payments, or nil.
func (w *world) primary() *simSite {
	a, b := w.accepts(w.sites[0]), w.accepts(w.sites[1])
	switch {
	case a == b:
		return nil
	case a:
		return w.sites[0]
	}
	return w.sites[1]
}

// checkPayments finds each acknowledged payment on the primary or in the list of lost transactions. It then retries the missing
// ones, and some others.
func (w *world) checkPayments() {
	payments := w.ledger.snapshot()
	primary := w.primary()
	if primary == nil || w.linkIsImpaired() || w.violation != "" {
		return
	}
	paid, ok := w.readReceipts(primary)
	if !ok {
		return
	}
	w.checkNothingLost(slices.DeleteFunc(slices.Clone(payments), func(e entry) bool { return paid[e.id] }))
	var retries []cache.RequestID
	for _, e := range payments {
		uploaded := e.version <= cache.Version(e.site.archive.uploaded.Load())
		switch {
		case paid[e.id] && w.samples.IntN(len(payments)) >= 10:
		case paid[e.id] || e.forgiven || uploaded:
			retries = append(retries, e.id)
		}
	}
	missing := slices.DeleteFunc(slices.Clone(payments), func(e entry) bool {
		return paid[e.id] || e.forgiven || !slices.Contains(retries, e.id)
	})
	w.checkListed(missing, false)
	for _, id := range retries {
		if !w.ledger.pay(w.t.Context(), primary, id) {
			return
		}
	}
	w.readReceipts(primary)
	if len(missing) > 0 {
		time.Sleep(3 * time.Second) // until the retries are in the archive
		w.checkListed(missing, true)
	}
}

func (w *world) readReceipts(s *simSite) (paid map[cache.RequestID]bool, ok bool) {
	paid, err := receipts(w.t.Context(), s)
	if errors.Is(err, errPaidTwice) {
		w.violate(wrongTotals, "site %s: %v", s.name, err)
	}
	return paid, err == nil
}

// checkListed requires each missing payment in the list. If its log has passed the retention, the list may instead say that it is
// incomplete.
func (w *world) checkListed(missing []entry, retried bool) {
	if len(missing) == 0 {
		return
	}
	applied, err := w.lostTransactions()
	for _, e := range missing {
		got, listed := applied[e.id]
		mayBePruned := w.prunes && time.Since(e.version.Time()) > shortRetention
		if !listed && mayBePruned && errors.Is(err, cache.ErrIndeterminate) {
			continue
		}
		if !listed || got != retried {
			w.violate(unlistedPayment, "site %s acknowledged version %d; listed: %v, as applied: %v, retried: %v, error: %v",
				e.site.name, e.version, listed, got, retried, err)
		}
	}
}

// checkNothingLost fails if payments are missing, and cachectl standby lost would succeed.
func (w *world) checkNothingLost(missing []entry) {
	w.erased = w.erased && len(missing) > 0
	if len(missing) == 0 || w.erased {
		return
	}
	applied, err := w.lostTransactions()
	if err != nil && w.fault != silentDoubt {
		return
	}
	for _, e := range missing {
		if got, listed := applied[e.id]; got || !listed {
			w.violate(falseSuccess, "the list of lost transactions is complete, but lacks version %d of site %s", e.version, e.site.name)
		}
	}
}

// lostTransactions returns whether each listed request ID has been applied again.
func (w *world) lostTransactions() (applied map[cache.RequestID]bool, _ error) {
	s := w.sites[0]
	applied = map[cache.RequestID]bool{}
	for t, err := range cache.LostTransactions(w.t.Context(), cache.LostQuery{Archive: s.archive, Other: s.source, Keys: s.options(0).Security.Encryption.Keys}) {
		if err != nil {
			return applied, err
		}
		applied[t.RequestID] = t.Applied
	}
	return applied, nil
}
