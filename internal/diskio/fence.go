package diskio

import "context"

// Fence records that a store or a node has failed permanently and must stop serving. A tripped fence is never reset.
type Fence struct {
	ctx  context.Context // canceled when the fence trips
	trip context.CancelCauseFunc
}

// NewFence returns a Fence that has not tripped.
func NewFence() *Fence {
	ctx, trip := context.WithCancelCause(context.Background())
	return &Fence{ctx, trip}
}

// Trip trips the fence. cause should wrap a sentinel error (see Typed). Only the first call has an effect.
func (f *Fence) Trip(cause error) { f.trip(cause) }

// Err returns the cause with which the fence was tripped, or nil if it has not tripped.
func (f *Fence) Err() error {
	if !f.Down() { // fast path that avoids the lock in context.Cause
		return nil
	}
	return context.Cause(f.ctx)
}

// Down reports whether the fence has tripped.
func (f *Fence) Down() bool { return f.ctx.Err() != nil }

// Tripped returns a channel that is closed when the fence trips.
func (f *Fence) Tripped() <-chan struct{} { return f.ctx.Done() }

// Until returns a child of ctx that is also canceled when the fence trips.
func (f *Fence) Until(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(f.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}
