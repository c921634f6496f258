package archiver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/outside"
)

const (
	// maxAttempts is how often a call of the store is tried. The delays add up to about a second.
	maxAttempts = 5
	// responseTimeout is how long to wait for the first response of a store that may be unreachable, while a caller is waiting.
	responseTimeout = 10 * time.Second
	// These timeouts bound one attempt. An upload gets writeTimeout, plus the time that its data takes at minUploadRate.
	readTimeout   = 2 * time.Minute
	listTimeout   = 15 * time.Minute
	writeTimeout  = 20 * time.Second
	minUploadRate = 64 << 10 // bytes per second
)

// objects wraps a store with retries, timeouts and typed errors. The store is application code, so it may fail in any way.
type objects struct{ store base.ObjectStore }

// callStore runs f until it succeeds, fails permanently or has been tried maxAttempts times. what names the operation in errors. If
// read is set, a missing object is an ErrCorrupt, and a timeout is retried. Other timeouts are returned at once, so that the
// archiver can report the error before it retries by itself.
func callStore(ctx context.Context, what string, timeout time.Duration, read bool, f func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		bounded, cancel := context.WithTimeout(ctx, timeout)
		err := <-outside.Start(func() error { return f(bounded) })
		timedOut := bounded.Err() != nil
		cancel()
		switch {
		case err == nil:
			noteResponse(ctx)
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("cannot %s: %w", what, base.ContextEndedError(ctx))
		case errors.Is(err, fs.ErrPermission):
			return fmt.Errorf("%w: cannot %s; check the credentials and permissions of the archive: %w", base.ErrInvalid, what, err)
		case read && errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%w: cannot %s: %w", base.ErrCorrupt, what, fs.ErrNotExist)
		case errors.Is(err, base.ErrInvalid), errors.Is(err, base.ErrCorrupt), errors.Is(err, base.ErrTooLarge):
			return fmt.Errorf("cannot %s: %w", what, err)
		case attempt == maxAttempts || timedOut && !read:
			return fmt.Errorf("%w: cannot %s: %w", base.ErrUnavailable, what, err)
		}
		backoff.Sleep(ctx, backoff.EqualJitter(backoff.Delay(100*time.Millisecond, time.Second, attempt-1)))
	}
}

func (o objects) put(ctx context.Context, name string, data []byte) error {
	timeout := writeTimeout + time.Duration(len(data)/minUploadRate)*time.Second
	return callStore(ctx, "upload archive object "+name, timeout, false, func(ctx context.Context) error { return o.store.Put(ctx, name, data) })
}

func (o objects) getExactly(ctx context.Context, name string) (data []byte, err error) {
	err = callStore(ctx, "read archive object "+name, readTimeout, true, func(ctx context.Context) (err error) {
		data, err = o.store.Get(ctx, name)
		return err
	})
	return data, err
}

func (o objects) deleteExactly(ctx context.Context, name string) error {
	return callStore(ctx, "delete archive object "+name, writeTimeout, false, func(ctx context.Context) error { return o.store.Delete(ctx, name) })
}

// each calls visit once for each object under a prefix, in order, until it returns false.
func (o objects) each(ctx context.Context, prefix string, visit func(base.ObjectInfo) bool) error {
	return o.eachAfter(ctx, prefix, "", visit)
}

// eachAfter is like each, but visits only the names that sort after the name after.
func (o objects) eachAfter(ctx context.Context, prefix, after string, visit func(base.ObjectInfo) bool) error {
	visited := after
	return callStore(ctx, "list the archive", listTimeout, false, func(ctx context.Context) error {
		previous := ""
		for info, err := range o.list(ctx, prefix, after) {
			if err != nil {
				return err
			}
			noteResponse(ctx)
			if info.Name < previous {
				return fmt.Errorf("%w: the store lists %q after %q; it must list in lexical order", base.ErrInvalid, info.Name, previous)
			}
			previous = info.Name
			info.Name, _ = parseRenewal(info.Name)
			if info.Name <= visited {
				continue
			}
			if visited = info.Name; !visit(info) {
				return nil
			}
		}
		return ctx.Err() // a store may end an interrupted listing without an error
	})
}

// Probe returns an error if the store cannot be listed. It wraps fs.ErrPermission if the credentials are rejected.
func Probe(ctx context.Context, store base.ObjectStore) error {
	return objects{store}.each(ctx, "", func(base.ObjectInfo) bool { return false })
}

// NoResponse returns the error for a call of a store that was abandoned after a timeout.
func NoResponse(timeout time.Duration) error {
	return fmt.Errorf("%w: the archive did not respond within %v", base.ErrUnavailable, timeout)
}
