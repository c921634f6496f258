package sololog

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
)

// durableVersion tracks the version up to which all writes are durable.
type durableVersion struct {
	kvfsm.Progress
	limit  base.CallTimeout
	failed context.Context // canceled once later versions may never become durable
	fail   context.CancelCauseFunc
}

func newDurableVersion(v base.Version, limit base.CallTimeout) *durableVersion {
	s := &durableVersion{limit: limit}
	s.failed, s.fail = context.WithCancelCause(context.Background())
	s.Reach(uint64(v))
	return s
}

// wait returns once everything up to v is durable.
func (s *durableVersion) wait(ctx context.Context, v base.Version) (err error) {
	ready := s.Await(uint64(v))
	if ready == nil {
		return nil
	}
	var wait base.Wait
	defer wait.End()
	select {
	case <-ready:
		return nil
	case <-s.failed.Done():
		err = context.Cause(s.failed)
	case <-ctx.Done():
	case <-wait.Begin(ctx, s.limit):
	}
	s.Forget(ready)
	if err == nil {
		err = fmt.Errorf("%w: waiting for a write to become durable: %w", base.ErrUnavailable, s.limit.Ended(ctx))
	}
	return err
}
