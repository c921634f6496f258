package audit

import (
	"context"

	"github.com/distributedcache/cache/internal/base/backoff"
)

// Sync waits until the records so far are durable, so that [Log.Head] covers them. That takes up to a second. It gives up when ctx
// ends, or while records cannot be written.
func (l *Log) Sync(ctx context.Context) {
	l.mu.Lock()
	newest := l.end.seq
	l.mu.Unlock()
	for l.Err() == nil {
		if durable, _ := l.Head(); durable >= newest || !backoff.Sleep(ctx, tickInterval/50) {
			return
		}
	}
}
