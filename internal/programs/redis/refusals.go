package redis

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/redis/script"
)

const (
	// refusalAlert fires after refusalsToFire commands, each within refusalWindow of the one before, and resolves after as long
	// without any. A worker that repeats a refused command often reports only that it has no job.
	refusalAlert   = "redis_refusals"
	refusalWindow  = 5 * time.Minute
	refusalsToFire = 5
)

// refusals counts the commands that exceeded a limit.
type refusals struct {
	logged logLimit

	mu    sync.Mutex // protects the fields below
	count int
	last  time.Time

	firing bool // belongs to monitor
}

// overLimit reports whether err refuses a command for its size, time or memory.
func overLimit(err error) bool {
	for _, limit := range []error{cache.ErrTooLarge, errReplyTooLarge, errTooSlow, script.ErrLimit, memory.ErrTimeout} {
		if errors.Is(err, limit) {
			return true
		}
	}
	return false
}

// remedy returns advice for a script that has exceeded a limit on its size as a whole. Other errors have their own.
func (k *call) remedy(err error) string {
	isScript := k.compound() && k.multi == nil
	if !isScript || !k.bulk || errors.Is(err, memory.ErrTimeout) {
		return ""
	}
	return "; process fewer items in each run of the script, for example with the batch size or limit of your job queue"
}

func (c *conn) noteOverLimit(k *call) {
	r := &c.s.refusals
	if r.logged.allow() {
		c.s.log.Warn("a Redis command exceeded a limit", "client", c.nc.RemoteAddr(), "command", k.cmd.name, "error", k.reply.Text)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count++
	r.last = time.Now()
}

// recent returns the number of refusals since the last quiet window.
func (r *refusals) recent() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > refusalWindow {
		r.count = 0
	}
	return r.count
}

func (s *Server) updateRefusalAlert() {
	n, message := s.refusals.recent(), ""
	if n >= refusalsToFire {
		message = fmt.Sprintf("%d Redis commands exceeded a limit of size, time or memory; a queue may be stuck", n)
	} else if !s.refusals.firing {
		return
	}
	s.refusals.firing = message != ""
	_ = s.cache.SetAlert(refusalAlert, message) // the name is valid
}
