package diskio

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
)

// maxBackgroundFailures is the number of consecutive failed flushes and compactions after which the store is fenced. The
// engine would otherwise retry them forever, without a pause.
const maxBackgroundFailures = 10

// EngineLog is the logger and the event listener of an engine. It fences the store when the
// engine is broken.
type EngineLog struct {
	Logger *slog.Logger
	Fence  *Fence
	Name   string // the engine's name in messages
	Syncs  *Syncs // the statistics of the engine's disk, which also record write stalls
	// OnChange, if not nil, is called after each flush and compaction. The engine holds its locks during the call, so OnChange
	// must neither block nor call the engine.
	OnChange func()

	closing  <-chan struct{} // closed when the store closes; set by OpenEngine
	failures atomic.Int32    // consecutive failures of background work
	stalls   atomic.Int64
	damaged  atomic.Pointer[string]
}

// DamagedFile returns the path of the file in which corruption was most recently found, or "" if none was found.
func (l *EngineLog) DamagedFile() string {
	if path := l.damaged.Load(); path != nil {
		return *path
	}
	return ""
}

// NoteDamage records that a check outside the engine found a corrupt file, so that DamagedFile returns its path.
func (l *EngineLog) NoteDamage(path string) { l.damaged.Store(&path) }

// Stalls returns how often writes had to wait for the engine.
func (l *EngineLog) Stalls() int64 { return l.stalls.Load() }

// Infof implements pebble.Logger.
func (l *EngineLog) Infof(format string, args ...any) { l.logf(slog.LevelDebug, format, args) }

// Errorf implements pebble.Logger.
func (l *EngineLog) Errorf(format string, args ...any) { l.logf(slog.LevelWarn, format, args) }

// Fatalf implements pebble.Logger. The engine expects it to exit the process, but it trips the fence and returns. That is safe
// because, once the store is fenced, nothing reaches the disk and no call succeeds.
func (l *EngineLog) Fatalf(format string, args ...any) {
	l.logf(slog.LevelError, format, args)
	err := fmt.Errorf(format, args...)
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			err = fmt.Errorf("%s: %w", err.Error(), cause)
		}
	}
	l.Fence.Trip(Typed(l.Name, err))
}

func (l *EngineLog) logf(level slog.Level, format string, args []any) {
	if l.Logger.Enabled(context.Background(), level) {
		l.Logger.Log(context.Background(), level, l.Name, "message", fmt.Sprintf(format, args...))
	}
}

// Listener returns the event listener. Its functions run with locks of the engine held.
func (l *EngineLog) Listener() *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: l.backgroundError,
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			l.damaged.Store(&info.Path)
			l.Logger.Error(l.Name+": corrupt file", "path", info.Path, "error", info.Details)
		},
		FlushEnd: func(info pebble.FlushInfo) {
			l.Logger.Debug(l.Name+": memtable flushed", "bytes", info.InputBytes, "took", info.TotalDuration, "error", info.Err)
			l.backgroundDone(info.Err)
		},
		CompactionEnd: func(info pebble.CompactionInfo) {
			l.Logger.Debug(l.Name+": compacted", "reason", info.Reason, "took", info.TotalDuration, "error", info.Err)
			l.backgroundDone(info.Err)
		},
		WriteStallBegin: func(info pebble.WriteStallBeginInfo) {
			l.stalls.Add(1)
			l.Syncs.BeginStall()
			l.Logger.Info(l.Name+": write stall", "reason", info.Reason)
		},
		WriteStallEnd: func() { l.Syncs.EndStall() },
	}
}

func (l *EngineLog) backgroundDone(err error) {
	if err == nil {
		l.failures.Store(0)
	}
	if l.OnChange != nil {
		l.OnChange()
	}
}

// backgroundError is called when a flush, a compaction or the collection of table statistics fails. The engine retries at once.
func (l *EngineLog) backgroundError(err error) {
	if l.Fence.Down() && readsStatistics() {
		<-l.closing // block, or the retries of an unreadable file would keep a processor busy until Close
	}
	if l.Fence.Down() || errors.Is(err, base.ErrClosed) || errors.Is(err, pebble.ErrCancelledCompaction) {
		runtime.Gosched()
		return
	}
	l.Logger.Warn(l.Name+": background work failed", "error", err.Error()) // logging err itself would print a stack trace
	if pebble.IsCorruptionError(err) || !IsTransient(err) && l.failures.Add(1) >= maxBackgroundFailures {
		l.Fence.Trip(Typed(l.Name+": background work", err))
	}
}

// readsStatistics reports whether the caller is the goroutine with which an engine reads the statistics of its data files. Only
// that goroutine reports errors without holding locks.
func readsStatistics() bool {
	return bytes.Contains(debug.Stack(), []byte(".(*DB).collectTableStats("))
}

// RecoverPanic is deferred around calls into an engine, which may panic on corrupt data that passes its checksum. It turns the
// panic into an error that wraps ErrCorrupt.
func RecoverPanic(log *slog.Logger, what string, err *error) {
	if r := recover(); r != nil {
		log.Error("storage engine panicked", "during", what, "panic", r, "stack", string(debug.Stack()))
		*err = fmt.Errorf("%w: %s: the storage engine panicked: %v", base.ErrCorrupt, what, r)
	}
}
