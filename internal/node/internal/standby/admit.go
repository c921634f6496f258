package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// splitNotice is how long a standby announces a transaction that it must apply in pieces. A node that serves reads has read the
// state within half of that.
const splitNotice = time.Second

type (
	primaryOnlyKey struct{}
	drillKey       struct{}
)

// PrimaryOnly returns a context for which Options.Reads does not count.
func PrimaryOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, primaryOnlyKey{}, true)
}

// InDrill returns a context whose calls a site in a drill serves.
func InDrill(ctx context.Context) context.Context { return context.WithValue(ctx, drillKey{}, true) }

// Detach returns a context that never ends, and has none of the values of ctx except for InDrill.
func Detach(ctx context.Context) context.Context {
	if ctx.Value(drillKey{}) != nil {
		return InDrill(context.Background())
	}
	return context.Background()
}

// Admit returns base.ErrStandby unless the site is the primary, or the call belongs to its drill.
func (s *Site) Admit(ctx context.Context) error {
	if err := s.gate.await(ctx); err != nil {
		return err
	}
	if s.unplaced.Load() {
		if err := s.awaitCheck(ctx); err != nil {
			return err
		}
	}
	if s.serving.Load() {
		return nil
	}
	inDrill := ctx.Value(drillKey{}) != nil
	if !inDrill || s.Role() != base.SiteDrill {
		_ = s.Refresh(ctx) // a promotion may just have returned on another node
	}
	switch v, role := s.known.Load(), s.Role(); {
	case role == base.SitePrimary, role == base.SiteDrill && inDrill:
		return nil
	case role == base.SiteDrill:
		return fmt.Errorf("%w: it is in a drill; send test calls with --drill in cachectl, the client's Options.Drill or cache.InDrill", base.ErrStandby)
	case role == base.SiteSuperseded && v.Newcomer != "":
		return fmt.Errorf("%w: %s; %s", base.ErrStandby, v.Refusal, wayOut)
	case role == base.SiteSuperseded:
		return fmt.Errorf("%w: another site was promoted in its place; use that site", base.ErrStandby)
	case v.Newcomer != "" && v.Error != "", v.Discarded && v.Error != "":
		return fmt.Errorf("%w: %s", base.ErrStandby, v.Error)
	}
	return fmt.Errorf("%w: it is a standby; use the primary, or promote this site", base.ErrStandby)
}

// AdmitWrite is Admit, but also waits for the check at startup.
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

// allowsReads reports whether a standby may serve a read. It serves none of a history that a takeover has discarded.
func (s *Site) allowsReads(ctx context.Context) bool {
	if !s.cfg.Reads || s.serving.Load() || ctx.Value(primaryOnlyKey{}) != nil {
		return false
	}
	v := s.known.Load()
	return v.role() == base.SiteStandby && !v.Discarded && v.Newcomer == "" && !v.Drill
}

// AdmitRead is Admit for a call that Options.Reads allows. It waits while a standby has only part of a transaction.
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

// ConfirmRead repeats AdmitRead after a read of some shards. The read may have brought their replicas past a demotion, or into a
// transaction, that this node had missed.
func (s *Site) ConfirmRead(ctx context.Context, shards []base.ShardID) error {
	if s.allowsReads(ctx) {
		if began := s.refreshed.Load(); began != nil && time.Since(*began) > splitNotice/2 {
			_ = s.Refresh(ctx) // without a quorum, nothing is replayed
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

// LastSplit identifies the last transaction that was applied in pieces.
func (s *Site) LastSplit() base.Version { return s.known.Load().Split }

// ConfirmWhole follows ConfirmRead for a read that may take long. It returns an error if LastSplit has changed during the read.
func (s *Site) ConfirmWhole(before base.Version) error {
	if last := s.LastSplit(); last != before && last != 0 {
		return errPartial()
	}
	return nil
}
