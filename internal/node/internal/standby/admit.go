package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// splitNotice is how long in advance a standby announces a split transaction: one that is too large for a single batch, and is
// applied in pieces. A node serves a read only if it has read the state within half of this time, so it cannot miss the
// announcement.
const splitNotice = time.Second

type (
	primaryOnlyKey struct{}
	drillKey       struct{}
)

// PrimaryOnly returns a context whose reads a standby refuses, even if Options.Reads is set.
func PrimaryOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, primaryOnlyKey{}, true)
}

// InDrill returns a context that marks calls as test calls. A site in a drill, which is a trial promotion, serves only such calls.
func InDrill(ctx context.Context) context.Context { return context.WithValue(ctx, drillKey{}, true) }

// Detach returns a context that is never canceled, and has none of the values of ctx except for the mark of InDrill.
func Detach(ctx context.Context) context.Context {
	if ctx.Value(drillKey{}) != nil {
		return InDrill(context.Background())
	}
	return context.Background()
}

// Admit returns base.ErrStandby unless the site is the primary, or is in a drill and the call is marked with InDrill.
func (s *Site) Admit(ctx context.Context) error {
	if err := s.gate.await(ctx); err != nil {
		return err
	}
	if s.roleUndecided.Load() {
		if err := s.awaitCheck(ctx); err != nil {
			return err
		}
	}
	if s.serving.Load() {
		return nil
	}
	inDrill := ctx.Value(drillKey{}) != nil
	if !inDrill || s.Role() != base.SiteDrill {
		_ = s.Refresh(ctx) // Promote may just have returned on another node
	}
	switch v, role := s.known.Load(), s.Role(); {
	case role == base.SitePrimary, role == base.SiteDrill && inDrill:
		return nil
	case role == base.SiteDrill:
		return fmt.Errorf("%w: it is in a drill; send test calls with --drill in cachectl, the client's Options.Drill or cache.InDrill", base.ErrStandby)
	case role == base.SiteSuperseded && v.Newcomer != "":
		return fmt.Errorf("%w: %s; %s", base.ErrStandby, v.Refusal, rebuildAdvice)
	case role == base.SiteSuperseded:
		return fmt.Errorf("%w: another site was promoted in its place; use that site", base.ErrStandby)
	case v.Newcomer != "" && v.Error != "", v.Discarded && v.Error != "":
		return fmt.Errorf("%w: %s", base.ErrStandby, v.Error)
	}
	return fmt.Errorf("%w: it is a standby; use the primary, or promote this site", base.ErrStandby)
}

// AdmitWrite is like Admit, but also waits until the startup check for a successor has finished; see CheckAtStart.
func (s *Site) AdmitWrite(ctx context.Context) error {
	if s.checking.Load() {
		if err := s.Admit(ctx); err != nil {
			return err
		}
		if err := s.awaitCheck(ctx); err != nil {
			return err
		}
	}
	return s.Admit(ctx)
}

// allowsReads reports whether this node may serve a read as a standby. It may not if the standby has changes that the current
// primary has discarded.
func (s *Site) allowsReads(ctx context.Context) bool {
	if !s.cfg.Reads || s.serving.Load() || ctx.Value(primaryOnlyKey{}) != nil {
		return false
	}
	v := s.known.Load()
	return v.role() == base.SiteStandby && !v.Discarded && v.Newcomer == "" && !v.Drill
}

// AdmitRead is Admit for a read, which a standby serves if Options.Reads is set. It waits while the standby has applied only part
// of a split transaction.
func (s *Site) AdmitRead(ctx context.Context) error {
	if !s.allowsReads(ctx) {
		return s.Admit(ctx)
	}
	if !s.known.Load().partial() {
		return nil
	}
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	for s.known.Load().partial() {
		if !backoff.Sleep(ctx, tick/4) {
			return errPartial()
		}
	}
	return nil
}

func errPartial() error {
	return fmt.Errorf("%w: the standby is applying a very large transaction; retry", base.ErrUnavailable)
}

// ConfirmRead repeats the checks of AdmitRead after some shards were read. The read may have advanced their replicas past a
// demotion, or into a split transaction, that this node did not know of.
func (s *Site) ConfirmRead(ctx context.Context, shards []base.ShardID) error {
	if s.allowsReads(ctx) {
		if began := s.refreshed.Load(); began != nil && time.Since(*began) > splitNotice/2 {
			_ = s.Refresh(ctx) // safe to ignore: without a quorum, nothing is replayed
		}
		if s.known.Load().partial() {
			return errPartial()
		}
		return nil
	}
	if s.cfg.Archive.Store == nil || !s.inCluster() || !s.cfg.Host.FencedHere(shards) {
		return nil
	}
	if s.Refresh(ctx) != nil && !s.cfg.Reads {
		return base.ErrStandby
	}
	return s.AdmitRead(ctx)
}

// LastSplit returns the version of the last transaction that was applied in pieces, or 0.
func (s *Site) LastSplit() base.Version { return s.known.Load().Split }

// ConfirmNoSplit must follow ConfirmRead after a long read. before is the result of LastSplit from before the read. It returns an
// error if another split transaction has begun since, because the read may then have seen only part of it.
func (s *Site) ConfirmNoSplit(before base.Version) error {
	if last := s.LastSplit(); last != before && last != 0 {
		return errPartial()
	}
	return nil
}
