package diskio

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
)

// openGrace is how long OpenWithin lets a canceled open clean up before it assumes that the open hangs.
const openGrace = 30 * time.Second

// OpenWithin calls open and returns its result. open should return soon after ctx is canceled, but a system call cannot be
// interrupted. If open hangs, OpenWithin returns an error, and open continues in the background, where its result is closed.
func OpenWithin[T io.Closer](ctx context.Context, open func() (T, error)) (none T, _ error) {
	if ctx.Done() == nil {
		return open()
	}
	type result struct {
		opened T
		err    error
	}
	done, abandoned := make(chan result), make(chan struct{})
	go func() {
		opened, err := open()
		select {
		case done <- result{opened, err}:
		case <-abandoned:
			if err == nil {
				_ = opened.Close() // the caller has returned, so the error cannot be reported
			}
		}
	}()
	if returned, r := outside.WaitWithGrace(ctx, openGrace, done); returned {
		return r.opened, r.err
	}
	close(abandoned)
	return none, fmt.Errorf("%w: a disk or the key provider is not responding; the directory stays locked until it responds or the process exits", base.ContextEndedError(ctx))
}
