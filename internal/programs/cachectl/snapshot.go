package cachectl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"time"

	"github.com/distributedcache/cache"
)

// snapshotLine is one line of the response of /api/export?encoding=base64.
type snapshotLine struct {
	Items []struct {
		Key       cache.Key
		Value     []byte
		Version   cache.Version
		ExpiresAt time.Time `json:"expires_at"`
	}
	OK    bool
	Error *failure
}

// snapshotItems yields the items of a range as of one moment.
func (c *call) snapshotItems(ctx context.Context, r cache.Range) iter.Seq2[cache.Item, error] {
	return func(yield func(cache.Item, error) bool) {
		if err := c.readSnapshot(ctx, r, yield); err != nil {
			yield(cache.Item{}, err)
		}
	}
}

// withPagingAdvice adds to the error of a snapshot how to export without one.
func withPagingAdvice(items iter.Seq2[cache.Item, error]) iter.Seq2[cache.Item, error] {
	return func(yield func(cache.Item, error) bool) {
		for item, err := range items {
			if err != nil && !errors.Is(err, context.Canceled) {
				cause := describe(err)
				err = failed(cause.Code, nil, "%s\nto export page by page instead of from one snapshot, pass --consistent=false", cause.Message)
			}
			if !yield(item, err) {
				return
			}
		}
	}
}

// readSnapshot passes the items to yield. The timeout applies to each line, and excludes the time that yield takes.
func (c *call) readSnapshot(ctx context.Context, r cache.Range, yield func(cache.Item, error) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(c.timeout, func() { cancel(fmt.Errorf("no data for %v: %w", c.timeout, context.DeadlineExceeded)) })
	defer silence.Stop()
	resp, err := c.open(ctx, http.MethodGet, snapshotPath(r), nil)
	if err != nil {
		if describe(err).Code == "no_route" {
			return failed("no_route", err, "a snapshot requires a server newer than 0.2.0")
		}
		return err
	}
	defer resp.Body.Close()
	for lines := json.NewDecoder(resp.Body); ; {
		var line snapshotLine
		silence.Reset(c.timeout)
		if err := lines.Decode(&line); err != nil {
			return failed("interrupted", err, "the snapshot ended early (%v); run the export again", err)
		}
		silence.Stop()
		if line.Error != nil {
			return line.Error
		}
		for _, it := range line.Items {
			if !yield(cache.Item{Key: it.Key, Value: it.Value, Version: it.Version, ExpiresAt: it.ExpiresAt}, nil) {
				return nil
			}
		}
		if line.OK {
			return nil
		}
	}
}

func snapshotPath(r cache.Range) string {
	query := url.Values{"encoding": {"base64"}}
	if !r.Start.IsZero() {
		query.Set("start", r.Start.String())
	}
	if !r.End.IsZero() {
		query.Set("end", r.End.String())
	}
	return "/api/export?" + query.Encode()
}
