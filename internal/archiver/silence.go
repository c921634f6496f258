package archiver

import (
	"context"
	"time"
)

// responseKey is the context key of the function that a response of a store calls.
type responseKey struct{}

// UntilSilent returns a context that ends once no store has responded to a request made with it for a time. Work that takes
// several requests therefore ends on a slow link, and is still abandoned if a store hangs.
func UntilSilent(ctx context.Context, silence time.Duration) (context.Context, context.CancelFunc) {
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

// noteResponse extends the contexts of UntilSilent.
func noteResponse(ctx context.Context) {
	if respond, ok := ctx.Value(responseKey{}).(func()); ok {
		respond()
	}
}
