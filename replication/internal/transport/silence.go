package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// ErrSilent aborts a stream whose node has stopped sending. A node whose disk hangs still responds to pings, so its connection
// stays open.
var ErrSilent = fmt.Errorf("%w: a node stopped sending; its disk may be hung", base.ErrUnavailable)

// StreamUnlessSilent is like Router.Stream, but fails with ErrSilent once the node has sent nothing for the duration longest. A
// duration of 0 means no limit. The time spent in yield does not count.
func StreamUnlessSilent(ctx context.Context, router Router, node string, request []byte, longest time.Duration, yield func(piece []byte) error) error {
	if longest == 0 {
		return router.Stream(ctx, node, request, yield)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(longest, func() { cancel(ErrSilent) })
	defer silence.Stop()
	err := router.Stream(ctx, node, request, func(piece []byte) error {
		silence.Stop()
		defer silence.Reset(longest)
		return yield(piece)
	})
	if err != nil && errors.Is(context.Cause(ctx), ErrSilent) {
		return fmt.Errorf("%w: nothing received from %s for %v", ErrSilent, node, longest)
	}
	return err
}
