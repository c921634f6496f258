package standby

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/outside"
)

const (
	// retryDelay is the pause after a step has failed.
	retryDelay = time.Second
	// idleTick is a longer interval than tick for checking the site's state. It applies on a node of a primary that has no
	// archive, since the site cannot be demoted through that node.
	idleTick = time.Second
	// maxErrorBytes bounds the length of an error message in the state.
	maxErrorBytes = 2000
)

// job identifies the work that a site state calls for. The worker goroutines are replaced when it changes.
type job struct {
	phase    phase
	claim    archiver.Marker
	newcomer bool
	confined bool
}

func (st *state) job() job { return job{st.Phase, st.Claim, st.Newcomer != "", st.Confined != nil} }

// Run tracks the site's state until ctx is done, and does the work of the site while this node is its leader. When it replaces
// workers, it does not wait for the old ones until it returns, because they may hang in a request to the archive of a lost site.
func (s *Site) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	defer outside.Await(&s.calls)
	workers.Go(func() { s.finishCheck(ctx) })
	if s.inCluster() && s.cfg.Archive.Store != nil {
		workers.Go(func() { s.watchWithoutQuorum(ctx) })
	}
	if s.inCluster() {
		workers.Go(func() { s.followLease(ctx) })
	}
	if len(s.cfg.Pair.Stores()) > 0 {
		workers.Go(func() { s.stayReady(ctx) })
	}
	var running job
	stop := func() {}
	for ctx.Err() == nil {
		changed := s.changed.Changed()
		if s.gate != nil {
			s.gate.poll(ctx)
		} else if s.outdated() {
			_ = s.Refresh(ctx) // retried in the next round
		}
		var wanted job
		if v := s.known.Load(); v.confirmed && s.shouldWork(v) && s.cfg.Host.Finalized() {
			wanted = v.job()
		}
		if wanted != running {
			stop()
			running = wanted
			stop = s.start(ctx, wanted, &workers)
		}
		interval := tick
		if s.serving.Load() && s.cfg.Archive.Store == nil {
			interval = idleTick
		}
		backoff.SleepOrWake(ctx, interval, changed)
	}
}

// shouldWork reports whether this node should do the job of a state. Normally only the leader does. But the role of a new or
// restored site is decided by any node that is configured as part of a pair, because the leader may not have been restarted with
// that configuration yet.
func (s *Site) shouldWork(v *view) bool {
	if v.Phase == following && v.Newcomer != "" {
		return s.cfg.Paired()
	}
	return s.cfg.Leads()
}

// outdated reports whether the state may have changed since it was last read. A primary can usually tell from its local replicas,
// without a message, because a change of role fences every shard.
func (s *Site) outdated() bool {
	v, local := s.known.Load(), s.cfg.Host.LocalSite()
	switch {
	case !v.confirmed || !s.serving.Load() || len(v.Unsent) > 0:
		return true
	case !v.Bound.matches(s.cfg.MaxLag) && s.cfg.Host.UsesFormat(base.Format050):
		return true
	case local == nil:
		return s.cfg.Archive.Store != nil
	}
	return local.Sequence > v.record.Sequence
}

// start starts the workers of a job.
func (s *Site) start(ctx context.Context, j job, workers *sync.WaitGroup) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	if j.phase == "" {
		return stop
	}
	step := func(fn stepFunc) { workers.Go(func() { s.repeat(ctx, j, fn) }) }
	workers.Go(func() { s.sendMarkers(ctx) })
	switch j.phase {
	case primary:
		if s.cfg.Archive.Store != nil {
			workers.Go(func() { s.watchForSuccessor(ctx) })
			workers.Go(func() { s.publishPolicy(ctx) })
		} else {
			workers.Go(func() { (&boundKeeper{Site: s}).runWithoutArchive(ctx) })
		}
		if s.cfg.Archive.Store != nil && (s.cfg.Paired() || j.claim.Next != 0) {
			workers.Go(func() { s.watchPair(ctx) })
		}
	case demoting:
		step(s.finishDemotion)
	case following:
		if j.newcomer {
			step(s.decideNewcomerRole)
			break
		}
		s.noteActivity()
		step(s.newFollower().follow)
		workers.Go(func() { s.followPolicy(ctx) })
	case promoting:
		step(s.newFollower().promote)
	case opening, resuming:
		step(s.liftFences)
	case superseded:
		step(s.endLineage)
	}
	return stop
}

// stepFunc does one step of the work of a phase, given the current state. It returns how long to wait before the next call.
type stepFunc func(context.Context, *view) (time.Duration, error)

// repeat calls step for as long as the state calls for the job, and records the step's error in the state.
func (s *Site) repeat(ctx context.Context, j job, step stepFunc) {
	for wait := time.Duration(0); backoff.Sleep(ctx, wait); {
		v, err := s.read(ctx)
		if err != nil || v.job() != j {
			wait = tick
			continue
		}
		wait, err = step(ctx, v)
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, base.ErrConflict), errors.Is(err, archiver.ErrNotArchiving):
			wait = tick / 4
		case err != nil:
			wait = retryDelay
			s.report(ctx, j.phase, err, func(st *state) *string { return &st.Error })
		case v.Error != "" && !v.endMarkerPending():
			s.report(ctx, j.phase, nil, func(st *state) *string { return &st.Error })
		}
	}
}

// report stores the message of failure in a field of the state, or clears the field if failure is nil. It does so only while the
// site is in the given phase.
func (s *Site) report(ctx context.Context, in phase, failure error, field func(*state) *string) {
	var text string
	if failure != nil {
		text = fmt.Sprintf("%.*s", maxErrorBytes, failure)
	}
	known := *field(&s.known.Load().state)
	if known == text || ctx.Err() != nil {
		return
	}
	if known == "" {
		s.cfg.Logger.Error("the standby is not progressing; will retry", "phase", string(in), "error", failure)
	}
	_ = s.update(ctx, func(st *state) error { // if this fails for lack of a quorum, the status reports that instead
		if st.Phase == in {
			*field(st) = text
		}
		return nil
	})
}
