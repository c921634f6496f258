package archiver

import (
	"context"
	"time"
)

// responseKey is the context key of the function that noteResponse calls whenever a store has responded.
type responseKey struct{}

// WithIdleTimeout returns a context with an idle timeout: it is canceled once no request made with it has had a response from a store for
// the duration silence. Work that takes several requests can therefore finish on a slow link, and is still abandoned if a store hangs.
func WithIdleTimeout(ctx context.Context, silence time.Duration) (context.Context, context.CancelFunc) {
	watched, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(silence, cancel)
	respond := func() {
		if watched.Err() == nil {
			timer.Reset(silence)
		}
		noteResponse(ctx)
	}
	return context.WithValue(watched, responseKey{}, respond), func() {
		cancel()
		timer.Stop()
	}
}

// noteResponse restarts the idle timeouts that WithIdleTimeout has attached to ctx.
func noteResponse(ctx context.Context) {
	if respond, ok := ctx.Value(responseKey{}).(func()); ok {
		respond()
	}
}
