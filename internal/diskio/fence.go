package diskio

import "context"

// Fence is the state of a store or a node that has failed for good, and must not answer any more.
// It never goes back.
type Fence struct {
	ctx  context.Context // ends when the fence trips
	trip context.CancelCauseFunc
}

// NewFence returns one that has not tripped.
func NewFence() *Fence {
	ctx, trip := context.WithCancelCause(context.Background())
	return &Fence{ctx, trip}
}

// Trip fences with a typed cause; only the first call counts.
func (f *Fence) Trip(cause error) { f.trip(cause) }

// Err returns the cause, or nil as long as all is well.
func (f *Fence) Err() error {
	if !f.Down() { // without the lock that context.Cause takes
		return nil
	}
	return context.Cause(f.ctx)
}

// Down reports whether the fence has tripped.
func (f *Fence) Down() bool { return f.ctx.Err() != nil }

// Tripped is closed when the fence trips.
func (f *Fence) Tripped() <-chan struct{} { return f.ctx.Done() }

// Until returns a context that also ends when the fence trips.
func (f *Fence) Until(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(f.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}
