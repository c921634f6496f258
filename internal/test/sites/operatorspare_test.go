package sites

// This file has the steps that take place on other machines than those of the two sites.

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/distributedcache/cache"
)

// testTime is how long a third machine runs. It outlasts the time in which a primary finds a claim.
const testTime = 20 * time.Second

// ownArchive says what a third machine has as its --archive.
type ownArchive int

const (
	emptyArchive ownArchive = iota
	copiedArchive
	noArchive
	siteArchive
	numOwnArchives
)

// newSpare returns a third machine with the settings of a site. It has its own links, which work.
func (w *world) newSpare(s *simSite, own ownArchive) *simSite {
	spare := &simSite{world: w, name: "spare", size: 1, usuallyStandby: s.usuallyStandby, running: make([]*cache.Cache, 1)}
	spare.source = &storeLink{store: s.source.store}
	switch own {
	case copiedArchive:
		spare.archive = &storeLink{store: s.archive.store.clone()}
	case siteArchive:
		spare.archive = &storeLink{store: s.archive.store}
	default:
		spare.archive = &storeLink{store: newMemoryStore()}
	}
	spare.unarchived = own == noArchive
	spare.replaceMachines()
	return spare
}

// besideProduction runs a test on a third machine. Production must keep accepting payments, and a healthy pair must then be
// able to switch over.
func (w *world) besideProduction(s *simSite, own ownArchive, test func(spare *simSite) error) error {
	production := w.primary()
	looksDown := own == siteArchive && (w.linkIsDown() || time.Since(w.deleted) < repairTime) // which makes it a recovery
	if production == nil || w.split || looksDown {
		return errors.New("production is not running")
	}
	healthy := !w.linkIsImpaired() && w.standbyFollows() && !w.hasProblems()
	spare := w.newSpare(s, own)
	w.note("  its own archive is of kind %d; the pair is healthy: %v", own, healthy)
	err := test(spare)
	if err == nil {
		w.note("  its role is %s", spare.role())
		time.Sleep(testTime)
	}
	spare.stop()
	if production.role() != cache.SitePrimary || !w.linkIsImpaired() && !w.accepts(production) {
		w.violate(productionStopped, "site %s has stopped after a test on a third machine", production.name)
	} else if healthy {
		if err := w.switchTo(w.other(production)); err != nil {
			w.violate(productionStopped, "after a test on a third machine, the switchover fails: %v", err)
		}
	}
	return err
}

// testRestore restores either archive or a backup on a third machine, and tries out what a primary can do.
func (w *world) testRestore(s *simSite) error {
	return w.besideProduction(s, ownArchive(w.draw(int(numOwnArchives))), func(spare *simSite) error {
		if err := w.restoreInto(spare, s); err != nil {
			return err
		}
		if w.draw(2) == 1 {
			if err := spare.inspect(); err != nil {
				return err
			}
		}
		if err := spare.start(spare.usuallyStandby); err != nil {
			return err
		}
		if w.fault == testByForce {
			return spare.promote(cache.PromoteOptions{Force: true})
		}
		if w.draw(2) == 1 && spare.demote() == nil {
			_ = spare.promote(cache.PromoteOptions{}) // only the effect on production counts
		}
		return nil
	})
}

// restoreInto fills the directory of a third machine.
func (w *world) restoreInto(spare, s *simSite) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	defer cancel()
	kind := w.draw(3)
	if kind < 2 {
		from := &storeLink{store: []*storeLink{s.archive, s.source}[kind].store}
		lineages, err := cache.InspectArchive(ctx, from)
		if err != nil || len(lineages) == 0 {
			return errors.Join(errors.New("there is nothing to restore"), err)
		}
		what := cache.ArchiveRestoreOptions{Lineage: lineages[len(lineages)-1-w.draw(len(lineages))].ID}
		_, err = cache.RestoreArchive(ctx, from, spare.options(0), what)
		return err
	}
	if !s.isUp() {
		return errors.New("the site is down")
	}
	backup := filepath.Join(w.t.TempDir(), "backup")
	for _, err := range s.admin().Backup(ctx, backup) {
		if err != nil {
			return err
		}
	}
	return cache.Restore(ctx, backup, spare.options(0))
}

// testDrill runs a drill on an extra standby.
func (w *world) testDrill(s *simSite) error {
	return w.besideProduction(s, ownArchive(w.draw(int(numOwnArchives))), func(spare *simSite) error {
		if err := spare.start(true); err != nil {
			return err
		}
		return w.promoteForDrill(spare)
	})
}

// startOldDisks starts the repaired machines of a former primary beside production, with their old flags.
func (w *world) startOldDisks(s *simSite) error {
	if len(s.retired) == 0 || w.linkIsImpaired() || w.split || w.primary() == nil {
		return errors.New("there are no old disks, or production is not running")
	}
	disks := s.retired[w.draw(len(s.retired))]
	if w.deleted.After(disks.at) {
		return errors.New("the operator may have deleted their fence")
	}
	old := &simSite{world: w, name: s.name, size: len(disks.nodes), nodes: disks.nodes, running: make([]*cache.Cache, len(disks.nodes))}
	old.archive, old.source = &storeLink{store: s.archive.store}, &storeLink{store: s.source.store}
	if err := old.start(s.usuallyStandby); err != nil {
		return err
	}
	defer old.stop()
	time.Sleep(fenceTime)
	if old.acceptsWrite(w.t.Context()) && w.primary() != nil {
		w.violate(twoPrimaries, "the disks that site %s had until %s accept writes", s.name, disks.at.Format(time.TimeOnly))
	}
	return nil
}

// joinNode adds a node with the flags of a cluster, and removes it again. The site must keep its role.
func (w *world) joinNode(s *simSite) error {
	if s.size == 1 || !s.isUp() || s.quorumLost {
		return errors.New("the site is not a running cluster")
	}
	wasPrimary := !w.forced && w.accepts(s)
	opts := s.options(0)
	w.ports++
	opts.Dir, opts.NodeID = w.t.TempDir(), fmt.Sprint(s.name, "-joined", w.ports)
	opts.Cluster = cache.ClusterOptions{Addr: fmt.Sprint("127.0.0.1:", w.ports), Peers: []string{s.nodes[0].addr}, Insecure: true}
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Minute)
	defer cancel()
	joined, err := w.network.OpenWith(ctx, opts)
	if err != nil {
		return err
	}
	time.Sleep(testTime)
	if wasPrimary && (s.role() != cache.SitePrimary || joined.SiteRole() != cache.SitePrimary) {
		w.violate(productionStopped, "after a node has joined site %s, their roles are %s and %s", s.name, joined.SiteRole(), s.role())
	}
	return errors.Join(joined.Leave(ctx), joined.Close())
}
