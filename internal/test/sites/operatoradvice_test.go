package sites

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

// adviceRounds bounds the visits to the doctor. Some findings take over a minute to appear.
const adviceRounds = 30

// followAdvice repairs the links and the settings, and then does what the doctor says until there is one primary and one healthy standby.
func (w *world) followAdvice() {
	w.ledger.keyless.Store(false)
	w.repairLinks()
	w.restoreSettings()
	w.awaitFence()
	for range adviceRounds {
		healthy := true
		for _, s := range w.sites {
			healthy = !w.treat(s) && healthy
			w.checkOnePrimary()
		}
		if w.violation != "" {
			return
		}
		if healthy && w.standbyFollows() {
			w.checkPayments()
			w.forced = false
			w.replacedLineage = false
			w.emptied = nil
			return
		}
		time.Sleep(15 * time.Second)
	}
	w.violate(badAdvice, "there is no primary with a healthy standby")
}

// standbyFollows reports whether one site is the primary, and a new payment reaches the other within its delay.
func (w *world) standbyFollows() bool {
	primary := w.primary()
	if primary == nil || w.other(primary).role() != cache.SiteStandby {
		return false
	}
	if w.ledger.keyless.Load() {
		return w.other(primary).status().Error == ""
	}
	standby, id := w.other(primary), cache.NewRequestID()
	if !w.ledger.pay(w.t.Context(), primary, id) {
		return false
	}
	time.Sleep(standby.status().Delay + 5*time.Second)
	paid, _ := w.readReceipts(standby)
	return paid[id]
}

// treat acts on the worst problem of a site whose advice applies, and reports whether there was any problem.
func (w *world) treat(s *simSite) (ill bool) {
	if !s.isUp() { // cachectl says to start a server that does not respond
		err := s.start(s.usuallyStandby)
		s.cannotStart = err != nil
		if err != nil {
			w.note("site %s does not start: %.400v", s.name, err)
			w.startAfresh(s)
		}
		return true
	}
	problems, err := s.problems()
	if err != nil {
		return true
	}
	for _, p := range problems {
		w.note("doctor at %s: %s: %.300s", s.name, p.Name, p.Message)
		if action := w.interpret(s, p); action != nil {
			w.note("  fix: %s -> %.300v", p.Do, action())
			break
		}
	}
	return len(problems) > 0
}

// problems returns what the doctor finds, except what only lingers.
func (s *simSite) problems() ([]cache.Problem, error) {
	ctx, cancel := context.WithTimeout(s.world.t.Context(), 30*time.Second)
	defer cancel()
	diagnosis, err := s.admin().Diagnose(ctx)
	return slices.DeleteFunc(diagnosis.Problems, func(p cache.Problem) bool {
		return slices.Contains([]string{"archive_gap", "errors", "leaders_move", "unusual_rate", "unusual_latency", "writes_slow"}, p.Name)
	}), err
}

// hasProblems reports whether the doctor finds something at either site. Both must be up.
func (w *world) hasProblems() bool {
	return slices.ContainsFunc(w.sites[:], func(s *simSite) bool {
		problems, err := s.problems()
		return err != nil || len(problems) > 0
	})
}

// interpret returns the action that an advice asks for, or nil. The operator knows which machines are lost, and can look at the
// other site.
func (w *world) interpret(s *simSite, p cache.Problem) func() error {
	says := func(text string) bool { return strings.Contains(p.Do, text) }
	mayReplace := strings.Contains(p.Message, "If this site replaces that primary, run cachectl standby promote --force")
	other := w.other(s)
	otherIsPrimary := other.role() == cache.SitePrimary && !other.quorumLost
	otherIsWorse := other.isUp() && other.role() != cache.SitePrimary && (s.role() == cache.SiteStandby || other.role() != cache.SiteStandby)
	switch {
	case s.quorumLost && says("docs/disaster-recovery.md"):
		return func() error { return w.recoverSite(s) }
	case says("empty data directories") && (otherIsPrimary || s.quorumLost):
		return s.rebuild
	case says("If you accept their loss"):
		return func() error {
			w.checkPayments()
			return s.promote(cache.PromoteOptions{Force: true})
		}
	case mayReplace && s.role() == cache.SitePrimary && !otherIsPrimary:
		return func() error { return s.promote(cache.PromoteOptions{Force: true}) }
	case says("standby promote") && (otherIsWorse || !other.isUp() && other.cannotStart):
		return func() error { return w.promoteAsAdvised(s) }
	case says("cachectl archive max-lag resume") && isSuspended(s.status()):
		return func() error { return s.call(resumeBound) }
	case says("cachectl archive base"):
		return func() error {
			_, err := s.admin().ArchiveBase(w.t.Context())
			return err
		}
	}
	return nil
}

// promoteAsAdvised adds the flags that the refusals name.
func (w *world) promoteAsAdvised(s *simSite) error {
	err := s.promote(cache.PromoteOptions{})
	if err == nil || !strings.Contains(err.Error(), "--force") {
		return err
	}
	w.forced = true
	if err = s.promote(cache.PromoteOptions{Force: true}); err != nil && strings.Contains(err.Error(), "--to") {
		return w.forceToPosition(s)
	}
	return err
}

// startAfresh is for a site with --standby that has nothing to follow, while the other site is of no use either.
func (w *world) startAfresh(s *simSite) {
	if other := w.other(s); s.usuallyStandby && (other.role() == cache.SiteDrill || !other.isUp() && other.cannotStart) {
		_ = s.start(false) // the next round repeats it
	}
}
