package standby

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// sendHeartbeat writes a heartbeat to the archives, which tells the primary of the newest lineage that this standby is alive.
func (s *Site) sendHeartbeat(ctx context.Context, newest listing) {
	h := archiver.Heartbeat{Lineage: newest.lineage, At: s.now(), Site: s.siteID(), Format: base.NewestFormat, Node: s.cfg.Host.Store.Identity().NodeID}
	_ = s.cfg.Pair.PutHeartbeat(ctx, newest.store, h) // prove reports missing write access
}

// siteID returns a number that identifies a standby site: the lineage that the site had as a primary, or that its restore started.
func (s *Site) siteID() uint32 {
	id, _ := s.cfg.Host.Lineage() // 0 means unknown
	return id
}

// Standbys returns the standbys that have recently sent this primary a heartbeat. If one archive fails, it returns the error
// together with the standbys that the other archive shows.
func (s *Site) Standbys(ctx context.Context) ([]base.KnownStandby, error) {
	if s.Role() != base.SitePrimary {
		return nil, fmt.Errorf("%w: only a primary has standbys", base.ErrStandby)
	}
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return nil, err
	}
	type result struct {
		standbys []base.KnownStandby
		err      error
	}
	found, err := queryStore(ctx, s, failureTimeout, func(ctx context.Context) (result, error) {
		ctx, cancel := archiver.WithIdleTimeout(ctx, slowTimeout)
		defer cancel()
		standbys, err := s.cfg.Pair.Standbys(ctx, lineage, s.ago(heartbeatTimeout))
		if err != nil && ctx.Err() != nil {
			err = archiver.NoResponse(slowTimeout)
		}
		return result{standbys, err}, nil
	})
	return found.standbys, cmp.Or(err, found.err)
}

// checkStandbys updates the alerts about silent or unready standbys. since is the time, as a version, when this node became the
// primary's leader.
func (s *Site) checkStandbys(ctx context.Context, since base.Version) {
	standbys, err := s.Standbys(ctx)
	if err != nil && len(standbys) == 0 { // keep the previous findings
		return
	}
	var silent string
	sendsHeartbeats := s.cfg.Host.UsesFormat(base.Format040) // a standby of version 0.3.0 sends none
	switch {
	case len(standbys) > 0:
		s.lastHeartbeat.Store(uint64(base.VersionAt(slices.MaxFunc(standbys, bySeen).Seen)))
	case s.lastHeartbeat.Load() == 0 && (!sendsHeartbeats || s.since(since) <= heartbeatTimeout):
	default:
		last := cmp.Or(base.Version(s.lastHeartbeat.Load()), since)
		silent = "no standby has sent this primary a heartbeat since " + last.Time().Format(time.RFC3339)
		if !sendsHeartbeats {
			silent += "; it is down, or was rolled back to version 0.3.0, which sends none"
		}
	}
	s.note(silentStandby, silent)
	if err == nil {
		s.note(unfitStandby, s.describeUnfit(standbys))
	}
}

func bySeen(a, b base.KnownStandby) int { return a.Seen.Compare(b.Seen) }

// describeUnfit returns why no standby is ready for a switchover, or "" if any is ready. So an additional standby that exists
// only for a drill raises no alert.
func (s *Site) describeUnfit(standbys []base.KnownStandby) (problem string) {
	for _, k := range standbys {
		switch {
		case s.cfg.Host.UsesFormat(k.NewestFormat + 1):
			problem = nameOf(k) + " runs an older release, which cannot replay this site's format; upgrade it"
		case k.Site != "" && !k.CanBeFollowed:
			problem = nameOf(k) + " has no --archive, or another one than this site's --standby-source, so this site could not follow it after a switchover"
		default:
			return ""
		}
	}
	return problem
}

func nameOf(k base.KnownStandby) string {
	if k.Site == "" {
		return "the standby of version 0.4.0 that last reported at " + k.Seen.Format(time.RFC3339)
	}
	return fmt.Sprintf("the standby with node %s (site %s)", k.Node, k.Site)
}

// FinalizationWarning says why a standby may be unable to follow this site after finalization, or returns "".
func (s *Site) FinalizationWarning(ctx context.Context) string {
	if s.cfg.Archive.Store == nil || s.Role() != base.SitePrimary {
		return ""
	}
	const consequence = "An older standby stops replaying when this site is finalized, and must not be forced until it is upgraded"
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	standbys, err := s.Standbys(ctx)
	older := slices.IndexFunc(standbys, func(k base.KnownStandby) bool { return k.NewestFormat < base.NewestFormat })
	switch {
	case older >= 0:
		return nameOf(standbys[older]) + " runs an older release. " + consequence
	case len(standbys) > 0 || !s.cfg.Paired():
		return ""
	case err != nil:
		return fmt.Sprintf("cannot tell which release the standby runs: %v. %s", err, consequence)
	}
	return "the standby of --standby-source sends no heartbeats, so it is down or runs version 0.3.0. " + consequence
}
