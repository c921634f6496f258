package diskio

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
)

// openGrace is the time in which an opening undoes its work after the end of its context, unless it hangs.
const openGrace = 30 * time.Second

// OpenWithin returns the result of open, which ends with ctx as far as it can. Nothing interrupts a system call: if open hangs, it goes on in
// the background, and its result is closed.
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
				_ = opened.Close() // nobody is left to tell
			}
		}
	}()
	if returned, r := outside.Outlast(ctx, openGrace, done); returned {
		return r.opened, r.err
	}
	close(abandoned)
	return none, fmt.Errorf("%w: a disk or the key provider is not responding; the directory stays locked until it responds or the process exits", base.GivenUp(ctx))
}
