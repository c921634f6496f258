package metrics

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// slowKept is how many slow operations are kept. With the longest keys they take 1.5 MiB.
	slowKept = 256
	// slowLines is how many slow operations are logged per second. When a disk stalls, every operation is slow, and logging all of
	// them would make the stall worse.
	slowLines = 10
	// slowKeyBytes is how much of a key a log line shows.
	slowKeyBytes = 128
	// slowErrBytes is how much of an error is kept.
	slowErrBytes = 256
)

// slowLog keeps the latest slow operations in a ring buffer, and logs them at a limited rate.
type slowLog struct {
	logger *slog.Logger
	clock  base.Clock
	epoch  time.Time

	// mu protects the fields below. It is not held while a line is logged.
	mu         sync.Mutex
	ring       []base.SlowOp // up to slowKept entries; once it is full, ring[next] is the oldest
	next       int
	second     time.Duration // the second, since epoch, for which lines counts the logged lines
	lines      int
	suppressed int // operations that were not logged since the last logged line
}

func (l *slowLog) record(ctx context.Context, op base.SlowOp) {
	if op.At.IsZero() {
		op.At = l.clock()
	}
	op.Key = base.Redact(op.Key)
	op.Key = base.Key{Primary: strings.Clone(op.Key.Primary), Secondary: strings.Clone(op.Key.Secondary)}
	op.Err = truncate(op.Err, slowErrBytes)
	suppressed, ok := l.keep(op)
	if !ok {
		return
	}
	key := "" // stays empty for a batch or a scan
	if !op.Key.IsZero() {
		key = truncate(op.Key.String(), slowKeyBytes)
	}
	l.logger.WarnContext(ctx, "SLOW operation",
		"op", op.Op, "key", key, "keys", op.Keys,
		"duration", op.Duration, "queue", op.Stages.Queue, "forward", op.Stages.Forward, "quorum", op.Stages.Quorum, "apply", op.Stages.Apply, "slowest", op.Stages.Slowest, "error", op.Err, "suppressed", suppressed)
}

// keep puts op into the ring. ok says whether to log it, and suppressed is the number of operations that were not logged before it.
func (l *slowLog) keep(op base.SlowOp) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ring) < slowKept {
		l.ring = append(l.ring, op)
	} else {
		l.ring[l.next] = op
	}
	l.next = (l.next + 1) % slowKept

	if second := time.Since(l.epoch).Truncate(time.Second); second != l.second {
		l.second, l.lines = second, 0
	}
	if l.lines >= slowLines {
		l.suppressed++
		return 0, false
	}
	l.lines++
	suppressed, l.suppressed = l.suppressed, 0
	return suppressed, true
}

func (l *slowLog) latest(k int) []base.SlowOp {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := min(max(k, 0), len(l.ring))
	ops := make([]base.SlowOp, n)
	for i := range ops {
		ops[i] = l.ring[(l.next-1-i+slowKept)%slowKept]
	}
	return ops
}

// truncate returns a copy of s. If s is longer than n bytes, it is truncated to valid UTF-8 and ends with "...".
func truncate(s string, n int) string {
	if len(s) <= n {
		return strings.Clone(s)
	}
	return strings.ToValidUTF8(s[:n], "") + "..."
}
