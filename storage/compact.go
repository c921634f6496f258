package storage

import (
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// Compact rewrites all data files, to free the space of deleted and overwritten data. progress, if not nil, is called after each
// shard.
func (s *Store) Compact(ctx context.Context, progress func(base.Progress)) error {
	total := int64(s.id.Shards + 1)
	for i := range total {
		if ctx.Err() != nil {
			return base.ContextEndedError(ctx)
		}
		if err := s.compactShard(ctx, nthShard(s.id, int(i))); err != nil {
			return err
		}
		if progress != nil {
			progress(base.Progress{Stage: "compact", Done: i + 1, Total: total})
		}
	}
	return nil
}

func (s *Store) compactShard(ctx context.Context, shard base.ShardID) error {
	return s.compactSpan(ctx, spanOf(shard))
}

func (s *Store) compactSpan(ctx context.Context, span pebble.KeyRange) (err error) {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	defer diskio.RecoverPanic(s.cfg.Logger, "compact", &err)
	defer s.fs.Hold.Lift()()
	callerCtx := ctx
	ctx, cancel := s.untilUnusable(ctx)
	defer cancel()
	spaceCtx, stop := s.cancelOnNoSpace(ctx)
	defer stop()
	err = s.db.Compact(spaceCtx, span.Start, span.End, true)
	switch {
	case callerCtx.Err() != nil:
		return base.ContextEndedError(callerCtx)
	case ctx.Err() != nil && s.fence.Err() == nil:
		return errClosed()
	case err != nil && spaceCtx.Err() != nil:
		return s.ioError("compact", context.Cause(spaceCtx))
	case err != nil:
		return s.ioError("compact", err)
	}
	return s.fence.Err()
}

// cancelOnNoSpace returns a context that is canceled with ErrNoSpace as soon as any compaction runs out of space, or at once
// if compactions are paused on a full disk. The engine runs its automatic compactions first, so a manual one would otherwise wait
// forever.
func (s *Store) cancelOnNoSpace(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	failure, cause := s.fs.Backoff.Failures.Changed(), fmt.Errorf("%w: not enough disk space for a compaction; free up space", base.ErrNoSpace)
	if !s.fs.Backoff.WaitForResume(ctx.Done()) {
		cancel(cause)
	}
	go func() {
		select {
		case <-failure:
			cancel(cause)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}
