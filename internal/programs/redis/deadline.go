package redis

import (
	"context"
	"time"
)

// deadlineSlack is the part of the request timeout, one in so many, by which a command may time out early.
const deadlineSlack = 100

// sharedDeadline lets the commands that a connection starts in quick succession share a context. A new
// context and its timer would cost about half as much as the cache's part of a GET.
type sharedDeadline struct {
	ctx     context.Context
	cancel  context.CancelFunc
	created time.Time
}

// context returns a context with the request timeout. It is valid until the next call.
func (d *sharedDeadline) context(s *Server) context.Context {
	if d.ctx == nil || time.Since(d.created) > s.opts.RequestTimeout/deadlineSlack {
		d.release()
		d.created = time.Now()
		d.ctx, d.cancel = s.timeout()
	}
	return d.ctx
}

// release cancels the current context.
func (d *sharedDeadline) release() {
	if d.cancel != nil {
		d.cancel()
	}
}
