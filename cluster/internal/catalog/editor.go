package catalog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// KV reads and writes the catalog shard.
type KV interface {
	// ReadCatalog returns all items, as of one moment during the call.
	ReadCatalog(ctx context.Context) ([]base.Item, error)
	// WriteCatalog applies the writes atomically if all their conditions hold, and returns one result per write.
	// Otherwise the error wraps base.ErrVersionMismatch.
	WriteCatalog(ctx context.Context, writes []base.Write) ([]base.Result, error)
}

// After a conflict with another editor, Edit backs off for a random fraction of a limit that doubles from firstPause to maxPause.
const (
	firstPause = 5 * time.Millisecond
	maxPause   = 500 * time.Millisecond
	// maxEdits bounds the attempts of one Edit. Each conflict means that another editor succeeded, so only a bug elsewhere
	// can exhaust them.
	maxEdits = 100
)

// Editor changes the catalog.
type Editor struct {
	KV    KV
	Cache *Cache // updated with each State that is read or written; may be nil
}

// Edit runs fn on the current State and applies the writes that it returns. It retries if another change interferes, and returns
// the resulting State. fn must return the writes of one transition, and none if the change has already been made, because Edit
// also runs it again after a write with an unknown outcome.
//
// Edit passes on the errors of fn and of the KV. The error wraps base.ErrConflict after too many conflicts, and
// base.ErrUnavailable if ctx is done. In both cases nothing was applied. It wraps base.ErrIndeterminate if a write was sent
// and its outcome could not be determined.
func (e *Editor) Edit(ctx context.Context, fn func(*State) ([]base.Write, error)) (*State, error) {
	var unknown error // the error of an earlier write whose outcome is unknown, or nil
	for try := range maxEdits {
		if try > 0 {
			if err := pause(ctx, try); err != nil {
				return nil, indeterminate(unknown, err)
			}
		}
		s, err := e.read(ctx)
		if err != nil {
			return nil, indeterminate(unknown, err)
		}
		writes, err := fn(s)
		if errors.Is(err, base.ErrPermission) || errors.Is(err, base.ErrUnauthenticated) {
			return nil, indeterminate(unknown, err) // the change that revoked the permission may also hide the earlier write
		}
		if err != nil || len(writes) == 0 {
			return s, err
		}
		if _, err := s.preview(writes); err != nil {
			return nil, err
		}
		next, err := e.write(ctx, s, writes)
		switch {
		case err == nil:
			return next, nil
		case errors.Is(err, base.ErrIndeterminate):
			unknown = err // the next successful read shows the outcome
		case errors.Is(err, base.ErrVersionMismatch):
		default:
			return nil, indeterminate(unknown, err)
		}
	}
	return nil, indeterminate(unknown, fmt.Errorf("%w: the catalog was changed concurrently %d times in a row", base.ErrConflict, maxEdits))
}

// indeterminate returns err if unknown is nil. Otherwise an earlier write may have been applied, so it wraps unknown instead.
func indeterminate(unknown, err error) error {
	if unknown == nil {
		return err
	}
	return fmt.Errorf("%w; on retry: %v", unknown, err)
}

func (e *Editor) read(ctx context.Context) (*State, error) {
	items, err := e.KV.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	return e.publish(Build(items))
}

func (e *Editor) write(ctx context.Context, s *State, writes []base.Write) (*State, error) {
	results, err := e.KV.WriteCatalog(ctx, writes)
	if err != nil {
		return nil, err
	}
	return e.publish(s.after(writes, results[len(results)-1].Version)) // all writes of a batch get the same version
}

// publish stores s in the cache if err is nil, and returns both arguments.
func (e *Editor) publish(s *State, err error) (*State, error) {
	if err == nil && e.Cache != nil {
		e.Cache.Update(s)
	}
	return s, err
}

// pause waits before the next try.
func pause(ctx context.Context, try int) error {
	if !backoff.Sleep(ctx, backoff.FullJitter(backoff.Delay(firstPause, maxPause, try-1))+time.Millisecond) {
		return fmt.Errorf("%w: changing the catalog: %w", base.ErrUnavailable, base.Ended(ctx))
	}
	return nil
}
