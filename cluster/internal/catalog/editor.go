package catalog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// KV is the catalog shard.
type KV interface {
	// ReadCatalog returns all items, as they are at some moment after the call.
	ReadCatalog(ctx context.Context) ([]base.Item, error)
	// WriteCatalog applies the writes, all or none, if every condition holds;
	// else the error wraps base.ErrVersionMismatch. There is a result for each write.
	WriteCatalog(ctx context.Context, writes []base.Write) ([]base.Result, error)
}

// The back-off after a conflict with another editor is a random part of a limit that doubles from
// firstPause to lastPause.
const (
	firstPause = 5 * time.Millisecond
	lastPause  = 500 * time.Millisecond
	// maxEdits bounds the attempts. With each conflict another editor succeeds, so only a fault
	// elsewhere can use them up.
	maxEdits = 100
)

// Editor changes the catalog.
type Editor struct {
	KV    KV
	Cache *Cache // updated with each State that is read or written; may be nil
}

// Edit runs fn on the present State and applies the writes it returns, again
// and again until no other change comes between. It returns the State that has
// the change; with no writes, the State that needs none. fn returns the
// writes of one transition, and none for what is done already: after an unknown
// outcome Edit reads and runs it again.
//
// The error is that of fn or of the KV. It wraps base.ErrConflict if others came
// between too often and base.ErrUnavailable if ctx ended; in both cases nothing was
// applied. It wraps base.ErrIndeterminate if a write was sent and its outcome could not be
// read.
func (e *Editor) Edit(ctx context.Context, fn func(*State) ([]base.Write, error)) (*State, error) {
	var unknown error // the outcome of the last write is not known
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
			return nil, indeterminate(unknown, err) // the change that ended the right may have overwritten the write too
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
			unknown = err // and stays so, until a read that succeeds has shown the outcome
		case errors.Is(err, base.ErrVersionMismatch):
		default:
			return nil, indeterminate(unknown, err)
		}
	}
	return nil, indeterminate(unknown, fmt.Errorf("%w: the catalog was changed concurrently %d times in a row", base.ErrConflict, maxEdits))
}

// indeterminate returns err, unless the outcome of a write before it is unknown.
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
	return e.publish(s.after(writes, results[len(results)-1].Version)) // that of the epoch, and of all that was put
}

// publish puts a State into the cache, unless it could not be built.
func (e *Editor) publish(s *State, err error) (*State, error) {
	if err == nil && e.Cache != nil {
		e.Cache.Update(s)
	}
	return s, err
}

// pause waits before the next try.
func pause(ctx context.Context, try int) error {
	if !backoff.Sleep(ctx, backoff.FullJitter(backoff.Delay(firstPause, lastPause, try-1))+time.Millisecond) {
		return fmt.Errorf("%w: changing the catalog: %w", base.ErrUnavailable, base.Ended(ctx))
	}
	return nil
}
