package sites

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

// step is something that an operator does to a site, or that happens to it. Its error is a refusal, which is always allowed.
type step struct {
	name   string
	weight int
	do     func(*world, *simSite) error
}

func steps() []step {
	return []step{
		{"demote", 2, (*world).demote},
		{"promote", 2, func(w *world, s *simSite) error { return w.promote(s, cache.PromoteOptions{}) }},
		{"switch", 3, (*world).switchTo},
		{"force", 4, (*world).force},
		{"force during an outage", 2, (*world).forceDuringOutage},
		{"force during a partition", 3, (*world).forceDuringPartition},
		{"force to its position", 1, (*world).forceToPosition},
		{"drill", 2, (*world).drill},
		{"crash", 3, func(_ *world, s *simSite) error { s.crash(); return nil }},
		{"restart", 4, func(_ *world, s *simSite) error { s.crash(); return s.start(s.usuallyStandby) }},
		{"wipe", 3, (*world).wipeAndRestart},
		{"rebuild", 2, func(_ *world, s *simSite) error { return s.rebuild() }},
		{"restore", 2, func(w *world, s *simSite) error { return w.restore(s, false) }},
		{"restore and inspect", 2, func(w *world, s *simSite) error { return w.restore(s, true) }},
		{"test a restore", 5, (*world).testRestore},
		{"test a drill", 1, (*world).testDrill},
		{"start old disks", 3, (*world).startOldDisks},
		{"join a node", 2, (*world).joinNode},
		{"let time pass", 3, (*world).letTimePass},
		{"slow the links", 2, (*world).slowLinks},
		{"lose the quorum", 1, (*world).loseQuorum},
		{"recover", 2, (*world).recoverSite},
		{"lose the link to its archive", 1, func(_ *world, s *simSite) error { s.archive.down.Store(true); return nil }},
		{"lose the link to its source", 1, func(_ *world, s *simSite) error { s.source.down.Store(true); return nil }},
		{"repair the links", 3, func(w *world, _ *simSite) error { w.repairLinks(); return nil }},
		{"delete the archive", 1, func(w *world, s *simSite) error { return w.deleteFromArchive(s, "") }},
		{"delete a lineage", 2, (*world).deleteLineage},
		{"change flags", 2, (*world).changeFlags},
		{"follow the advice", 2, func(w *world, _ *simSite) error { w.followAdvice(); return nil }},
	}
}

// nextStep returns step i of a script, whose lines end with the site. Without a script, it draws one.
func (w *world) nextStep(i int, script []string) (_ *simSite, _ step, more bool) {
	all := steps()
	if w.takesAway {
		all = settingSteps()
	}
	var choices []step
	for _, s := range all {
		choices = append(choices, slices.Repeat([]step{s}, s.weight)...)
	}
	if script == nil && w.takesAway {
		return w.currentPrimary(), choices[w.rng.IntN(len(choices))], i < *operatorSteps
	}
	if script == nil {
		return w.sites[w.rng.IntN(2)], choices[w.rng.IntN(len(choices))], i < *operatorSteps
	}
	if i == len(script) {
		return nil, step{}, false
	}
	name, site := script[i][:len(script[i])-2], script[i][len(script[i])-1]
	return w.sites[site-'a'], choices[slices.IndexFunc(choices, func(s step) bool { return s.name == name })], true
}

// currentPrimary returns the site with that role, whether or not it accepts payments.
func (w *world) currentPrimary() *simSite {
	if w.sites[1].role() == cache.SitePrimary {
		return w.sites[1]
	}
	return w.sites[0]
}

func (w *world) repairLinks() {
	for _, s := range w.sites {
		s.eachLink((*storeLink).repair)
	}
}

func (w *world) anyLink(is func(*storeLink) bool) bool {
	return slices.ContainsFunc(w.sites[:], func(s *simSite) bool { return is(s.archive) || is(s.source) })
}

func (w *world) linkIsDown() bool { return w.anyLink((*storeLink).isBroken) }

func (w *world) linkIsSlow() bool {
	return w.anyLink(func(l *storeLink) bool { return l.delay.Load() > 0 })
}

func (w *world) linkIsImpaired() bool { return w.linkIsDown() || w.linkIsSlow() }

func (w *world) slowLinks(s *simSite) error {
	delay := []time.Duration{1200 * time.Millisecond, 300 * time.Millisecond, 3 * time.Second}[w.draw(3)]
	s.eachLink(func(l *storeLink) { l.delay.Store(int64(delay)) })
	return nil
}

// letTimePass waits until pruning and the lifecycle rule have removed what there is now.
func (w *world) letTimePass(*simSite) error {
	primary := w.primary()
	if !w.prunes || primary == nil || w.linkIsImpaired() || w.split {
		return errors.New("nothing is pruned")
	}
	if paid, ok := w.readReceipts(primary); ok && w.lifecycle { // the rule expires the logs that list the others
		w.ledger.forgiveAllBut(paid)
	}
	w.resting.Store(true)
	defer w.resting.Store(false)
	for began := time.Now(); time.Since(began) < lifecycleAge+shortBaseEvery; time.Sleep(time.Minute) {
		w.accepts(primary)
		for _, s := range w.sites {
			if w.lifecycle && time.Since(began) > shortBaseEvery { // after an outage, the primary has had time to catch up
				s.archive.store.expire(lifecycleAge)
			}
		}
	}
	w.erased = true
	w.ledger.forgive(w.other(primary), 0)
	return nil
}

// demote checks that a demotion which succeeds has stopped the writes.
func (w *world) demote(s *simSite) error {
	err := s.demote()
	if err == nil && w.accepts(s) {
		w.violate(falseSuccess, "site %s accepts payments after its demotion", s.name)
	}
	return err
}

// promote checks that a promotion which succeeds has left a primary.
func (w *world) promote(s *simSite, opts cache.PromoteOptions) error {
	was := s.role()
	err := s.promote(opts)
	if err == nil && was != cache.SitePrimary && !w.accepts(s) {
		w.violate(falseSuccess, "site %s refuses payments after its promotion", s.name)
	}
	return err
}

// switchTo checks that a switchover which succeeds has lost no payment.
func (w *world) switchTo(s *simSite) error {
	old := w.other(s)
	var before map[cache.RequestID]bool
	if old.role() == cache.SitePrimary && s.role() == cache.SiteStandby {
		before, _ = w.readReceipts(old)
	}
	if err := w.demote(old); err != nil {
		return err
	}
	if err := w.promote(s, cache.PromoteOptions{}); err != nil {
		return err
	}
	after, ok := w.readReceipts(s)
	for id := range before {
		if ok && !after[id] {
			w.violate(falseSuccess, "the switchover to site %s has lost the payment %v", s.name, id)
		}
	}
	return nil
}

// force promotes without a target. A delayed standby must then have every archived payment that no earlier failover has discarded.
func (w *world) force(s *simSite) error {
	before, old := s.status(), w.other(s)
	archived, payments := cache.Version(old.archive.uploaded.Load()), w.ledger.snapshot()
	w.forced = true
	bound, began := w.boundAt(old), time.Now()
	s.source.blind.Store(w.fault == noWait)
	err := w.promote(s, cache.PromoteOptions{Force: true})
	if err != nil && w.fault == silentTarget {
		err = w.forceToPosition(s)
	}
	if err == nil && bound > 0 && before.Role == cache.SiteStandby {
		w.checkBound(old, s, bound, began)
	}
	if err != nil || before.Role != cache.SiteStandby || before.Delay == 0 || before.Ended || before.Error != "" {
		return err
	}
	paid, err := receipts(w.t.Context(), s)
	for _, e := range payments {
		due := e.site == old && e.version > before.Version && e.version <= archived
		excused := e.forgiven || e.discarded || w.replacedLineage
		if err == nil && due && !excused && !paid[e.id] {
			w.violate(discardedPayments, "site %s was promoted without the archived payment at version %d", s.name, e.version)
		}
	}
	return nil
}

func (w *world) forceDuringOutage(s *simSite) error {
	wasDown := s.source.down.Swap(true)
	outage := []time.Duration{6 * time.Second, time.Minute}[w.rng.IntN(2)]
	if w.fault != noFault {
		outage = time.Minute
	}
	repaired := make(chan struct{})
	time.AfterFunc(outage, func() {
		s.source.down.Store(wasDown)
		close(repaired)
	})
	err := w.force(s)
	w.checkOnePrimary()
	<-repaired
	w.awaitFence()
	return err
}

func (w *world) forceToPosition(s *simSite) error {
	w.forced = true
	return w.promote(s, cache.PromoteOptions{Force: true, ToVersion: s.status().Version})
}

// drill cuts the standby off, pays there, ends the drill and repairs the link. Production must not notice.
func (w *world) drill(s *simSite) error {
	production := w.other(s)
	if s.role() != cache.SiteStandby || w.linkIsImpaired() || !w.accepts(production) {
		return errors.New("the pair is not ready for a drill")
	}
	s.source.down.Store(true)
	err := w.promoteForDrill(s)
	if err == nil {
		if w.fault == noFault && w.accepts(s) {
			w.violate(drillNoticed, "site %s accepts the payments of production during a drill", s.name)
		}
		ctx, cancel := context.WithTimeout(cache.InDrill(w.t.Context()), 5*time.Second)
		_, _, _ = s.caches()[0].Add(ctx, cache.K("merchant", ""), 1_000_000) // the totals show it if it ever reaches production
		cancel()
		_ = s.demote()
	}
	s.source.down.Store(false)
	time.Sleep(15 * time.Second)
	if !w.accepts(production) {
		w.violate(drillNoticed, "site %s has stopped after a drill at the other", production.name)
	}
	return err
}

func (w *world) wipeAndRestart(s *simSite) error {
	s.wipe()
	s.unpaired = w.fault == blindRestart
	return s.start(s.usuallyStandby)
}

// restore replaces the site with the latest point of either archive, and starts it with its usual flags.
func (w *world) restore(s *simSite, inspectFirst bool) error {
	from := []*storeLink{s.archive, s.archive, s.source}[w.draw(3)]
	lineages, err := cache.InspectArchive(w.t.Context(), from)
	if err != nil || len(lineages) == 0 {
		return errors.Join(errors.New("there is nothing to restore"), err)
	}
	lineage := lineages[w.rng.IntN(len(lineages))].ID
	s.wipe()
	w.forced = true
	w.replacedLineage = true
	got, err := cache.RestoreArchive(w.t.Context(), from, s.options(0), cache.ArchiveRestoreOptions{Lineage: lineage})
	if err != nil {
		return err
	}
	w.note("  restored %s as %s at %d", lineage, got.Lineage, got.Version)
	if inspectFirst {
		if err := s.inspect(); err != nil {
			return err
		}
	}
	return s.start(s.usuallyStandby)
}

func (w *world) loseQuorum(s *simSite) error {
	if s.size == 1 || !s.isUp() {
		return errors.New("the site is not a running cluster")
	}
	s.quorumLost = true
	for i := 1; i < s.size; i++ {
		s.stopNode(i)
	}
	return nil
}

func (w *world) recoverSite(s *simSite) error {
	if s.size == 1 || !s.isUp() {
		return errors.New("the site is not a running cluster")
	}
	w.forced = true
	w.replacedLineage = true
	return s.recoverFirstNode()
}

func (w *world) deleteLineage(s *simSite) error {
	lineages, err := cache.InspectArchive(w.t.Context(), s.archive)
	if err != nil || len(lineages) == 0 {
		return errors.Join(errors.New("there is no lineage"), err)
	}
	return w.deleteFromArchive(s, lineages[w.rng.IntN(len(lineages))].ID+"/")
}

// deleteFromArchive leaves one of the two archives in place. Without either, nothing shows that a site has ever existed.
func (w *world) deleteFromArchive(s *simSite, prefix string) error {
	if prefix == "" && w.emptied != nil && w.emptied != s {
		return errors.New("the other archive was deleted")
	}
	if prefix == "" {
		w.emptied = s
	}
	w.note("  deleting %q", prefix)
	s.archive.store.deleteAll(prefix)
	w.deleted = time.Now()
	w.erased = true
	if lineage := s.archive.lineage.Load(); lineage != nil && strings.HasPrefix(*lineage+"/", prefix) {
		s.archive.damaged.Store(true)
	}
	w.ledger.forgive(s, 0)
	return nil
}

// changeFlags restarts one node with another delay or, on a standby, with a short retention of request IDs.
func (w *world) changeFlags(s *simSite) error {
	i := w.rng.IntN(s.size)
	if !s.isUp() || s.quorumLost {
		return errors.New("the site is down")
	}
	if s.role() == cache.SiteStandby && w.rng.IntN(2) == 0 {
		s.nodes[i].retention = time.Minute
	} else {
		s.nodes[i].delay = 2*time.Minute - s.nodes[i].delay
	}
	w.note("  node %d has %+v", i, *s.nodes[i])
	s.stopNode(i)
	return s.start(s.usuallyStandby)
}
