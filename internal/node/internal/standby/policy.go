package standby

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// policyInterval is how often a primary checks for changed roles, tokens and eviction rules. It is also the minimum time
	// between a standby's checks for their upload.
	policyInterval = time.Second
	// policyRenewal is how often an unchanged policy is uploaded, so that no lifecycle rule expires the only copy.
	policyRenewal = time.Hour
	// maxLocal bounds the roles and tokens that are created on a standby, because their names are in the state, which every
	// replayed batch rewrites.
	maxLocal = 128
)

// Policy is the encoded roles, tokens and eviction rules of a site.
type Policy struct {
	Version base.Version // orders the policies of a lineage
	Encoded []byte
	Empty   bool
}

// Policies gives access to the roles, tokens and eviction rules of the site.
type Policies interface {
	// Known returns a comparable value that changes whenever the policy does. It does not wait.
	Known() any
	// Export returns the current policy.
	Export(ctx context.Context) (Policy, error)
	// Import replaces the policy with that of the primary. Before each attempt, it calls local with the primary's records. The
	// records whose keys local returns belong to the standby itself, and are kept.
	Import(ctx context.Context, encoded []byte, local func(primary []base.Item) ([]base.Key, error)) error
}

// publishPolicy runs on the leader of a primary, and uploads the policy whenever it changes.
func (s *Site) publishPolicy(ctx context.Context) {
	var known any
	var uploaded []byte
	renewed := time.Now()
	for wait := time.Duration(0); backoff.Sleep(ctx, wait); {
		wait = policyInterval
		if time.Since(renewed) >= policyRenewal {
			known, uploaded, renewed = nil, nil, time.Now()
		}
		current := s.cfg.Policies.Known()
		if current == known {
			continue
		}
		encoded, err := s.uploadPolicy(ctx, uploaded) // the archiver reports a failing archive
		if err == nil {
			known, uploaded = current, encoded
			continue
		}
		known, uploaded = nil, nil // the upload may have succeeded
		if errors.Is(err, archiver.ErrNotArchiving) {
			wait = tick
		}
	}
}

// uploadPolicy uploads the current policy unless its encoding equals last. It returns the current encoding.
func (s *Site) uploadPolicy(ctx context.Context, last []byte) ([]byte, error) {
	p, err := s.cfg.Policies.Export(ctx)
	if err != nil || bytes.Equal(p.Encoded, last) {
		return last, err
	}
	return p.Encoded, s.cfg.Archiver().PutPolicy(ctx, p.Version, p.Encoded, p.Empty)
}

// followPolicy runs on the leader of a standby, and applies the primary's policy. The primary extends its log after each change
// of the policy, so replay sees a new segment and wakes this loop.
func (s *Site) followPolicy(ctx context.Context) {
	defer s.note(forgedMarker, "")
	f := s.newFollower()
	var applied string
	var tended time.Time
	var tendedLineage uint32
	for ctx.Err() == nil {
		news, v := s.policyHint.Changed(), s.known.Load()
		f.pace()
		newest, err := f.lineages.last(ctx, &v.state, noLimit)
		if err == nil {
			s.noteForged(forgedMarker, newest.Markers)
			applied, err = f.syncPolicy(ctx, v, newest, applied)
		}
		due := time.Since(tended) >= monitorInterval || newest.lineage != tendedLineage
		if newest.store != nil && due && f.maintainStandby(ctx, newest) == nil {
			tended, tendedLineage = time.Now(), newest.lineage
		}
		if err == nil {
			err = s.checkReplaced(ctx, v, newest)
		}
		s.report(ctx, following, err, func(st *state) *string { return &st.PolicyError })
		if backoff.Sleep(ctx, policyInterval) && err == nil {
			backoff.SleepOrWake(ctx, idleMarkerInterval-policyInterval, news)
		}
	}
}

// syncPolicy applies the newest policy of a lineage, unless applied is already the name of its object. It returns the name of the
// newest object.
func (f *follower) syncPolicy(ctx context.Context, v *view, at listing, applied string) (string, error) {
	if v.Own && at.lineage == v.Lineage {
		return applied, nil
	}
	name, encoded, err := f.tailOf(at.store, at.lineage).Policy(ctx, applied)
	if err == nil && encoded != nil {
		f.noteActivity()
		err = f.cfg.Policies.Import(ctx, encoded, func(primary []base.Item) ([]base.Key, error) { return f.localRecords(ctx, primary) })
	}
	if err != nil {
		return "", fmt.Errorf("cannot follow the primary's roles, tokens and eviction rules: %w", err)
	}
	return name, nil
}

func localName(key base.Key) string { return key.Primary + "/" + key.Secondary }

func localKey(name string) base.Key {
	kind, id, _ := strings.Cut(name, "/")
	return base.K(kind, id)
}

// localRecords returns the keys of the roles and tokens that were created on the standby. Any that the primary also has stop
// being local.
func (s *Site) localRecords(ctx context.Context, primary []base.Item) (keys []base.Key, err error) {
	var names []string
	err = s.update(ctx, func(st *state) error {
		if !st.replays() {
			return fmt.Errorf("%w: the site is no longer a standby", base.ErrUnavailable)
		}
		st.Local = slices.DeleteFunc(slices.Clone(st.Local), func(name string) bool {
			key := localKey(name)
			return slices.ContainsFunc(primary, func(item base.Item) bool { return item.Key == key })
		})
		names = st.Local
		return nil
	})
	for _, name := range names {
		keys = append(keys, localKey(name))
	}
	return keys, err
}

// AdmitPolicy must be called before a change of roles or tokens. On a standby, it records new roles and tokens as local. It
// refuses changes to those of the primary, because the next import would undo them. The exception is a change that creates or
// renews a token, which may also drop expired tokens.
func (s *Site) AdmitPolicy(ctx context.Context, have *access.Policy, writes []base.Write) error {
	if s.Role() != base.SiteStandby {
		return nil
	}
	return s.update(ctx, func(st *state) error {
		if !st.replays() && st.Phase != demoting {
			return nil
		}
		st.Local = slices.Clone(st.Local)
		if len(st.Local) >= maxLocal {
			st.Local = slices.DeleteFunc(st.Local, func(name string) bool { return !have.Has(localKey(name)) })
		}
		createsOrRenews := len(writes) > 0 && writes[0].Kind == base.WritePut && writes[0].Key.Primary == access.TokenPrimary
		for _, w := range writes {
			switch name := localName(w.Key); {
			case slices.Contains(st.Local, name), have.Has(w.Key) && createsOrRenews:
			case have.Has(w.Key):
				return fmt.Errorf("%w: %s %q follows the primary; change it there", base.ErrStandby, w.Key.Primary, w.Key.Secondary)
			case len(st.Local) >= maxLocal:
				return fmt.Errorf("%w: a standby can have %d roles and tokens of its own; create others on the primary", base.ErrTooLarge, maxLocal)
			default:
				st.Local = append(st.Local, name)
			}
		}
		return nil
	})
}

// ChangePolicy runs a change of roles, tokens or eviction rules. Fenced shards do not stop such changes, so a change that
// overlaps a demotion may miss the last upload and later be undone. ChangePolicy then reports it as indeterminate.
func (s *Site) ChangePolicy(ctx context.Context, change func() error) error {
	if s.cfg.Archive.Store == nil || s.Role() != base.SitePrimary {
		return change()
	}
	if err := change(); err != nil {
		return err
	}
	_ = s.Refresh(ctx) // ignore errors: tokens must stay revocable while shard 0 has no quorum, and no demotion can begin then
	if s.Role() == base.SitePrimary {
		return nil
	}
	return &base.Error{
		Outcome: base.OutcomeUnknown,
		Err:     fmt.Errorf("%w: the site stopped being the primary during this change; repeat it on the new primary", base.ErrIndeterminate),
	}
}
