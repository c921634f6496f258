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
	// idleTick replaces tick on a primary that has no archive, and so cannot be demoted through this node.
	idleTick = time.Second
	// maxErrorBytes bounds an error in the state.
	maxErrorBytes = 2000
)

// job identifies the work that a state asks for. Workers are replaced when it changes.
type job struct {
	phase    phase
	claim    archiver.Marker
	newcomer bool
	confined bool
}

func (st *state) job() job { return job{st.Phase, st.Claim, st.Newcomer != "", st.Confined != nil} }

// Run follows the state until ctx ends, and does the work of the site while this node leads. It does not wait for replaced
// workers until then, because they may hang in the store of a site that is lost.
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
			s.gate.look(ctx)
		} else if s.outdated() {
			_ = s.Refresh(ctx) // the next round repeats it
		}
		var wanted job
		if v := s.known.Load(); v.confirmed && s.works(v) && s.cfg.Host.Finalized() {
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

// works reports whether this node does the job of a state. Only nodes that know the pair can place a newcomer, and the leader may
// not have been restarted with it yet.
func (s *Site) works(v *view) bool {
	if v.Phase == following && v.Newcomer != "" {
		return s.cfg.Paired()
	}
	return s.cfg.Leads()
}

// outdated reports whether the state may have changed. A primary needs no messages for that, because fences reach every shard.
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
			step(s.placeNewcomer)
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

// stepFunc does some work on the current state, and returns how long to wait before the next call.
type stepFunc func(context.Context, *view) (time.Duration, error)

// repeat calls a step for as long as the state asks for the job, and keeps its error in the state.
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
		case v.Error != "" && !v.ending():
			s.report(ctx, j.phase, nil, func(st *state) *string { return &st.Error })
		}
	}
}

// report stores an error, or its end, in a field of the state.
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
	_ = s.update(ctx, func(st *state) error { // without a quorum, the status reports that instead
		if st.Phase == in {
			*field(st) = text
		}
		return nil
	})
}
