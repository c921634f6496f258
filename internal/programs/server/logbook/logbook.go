// Package logbook writes a server's log to stderr and to rotated files, and keeps the latest lines in memory for support bundles.
//
// Logging never blocks or stops a server. A line that cannot be written to a file, for example on a full disk, still goes to
// stderr. If the process that reads stderr stalls, lines are dropped from stderr.
package logbook

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/server/mount"
)

// Options say where the lines go.
type Options struct {
	Stderr io.Writer
	Level  slog.Level
	JSON   bool
	// Dir gets cache_server.log and metrics.log; "" is none. Of several servers with one Dir, the
	// second writes cache_server-2.log and so on.
	Dir      string
	MaxBytes int64 // of one file, before it is rotated
	MaxFiles int   // that are kept of each, the present one included
}

// ParseFormat reports whether a log is in JSON; the other format is text.
func ParseFormat(s string) (json bool, err error) {
	if s != "text" && s != "json" {
		err = errors.New("expected text or json")
	}
	return s == "json", err
}

// ParseLevel reads the least level of a log.
func ParseLevel(s string) (level slog.Level, err error) {
	if strings.EqualFold(s, "warning") { // as others call it
		s = "warn"
	}
	if level.UnmarshalText([]byte(s)) != nil {
		err = errors.New("expected debug, info, warn or error")
	}
	return level, err
}

// Logs are the open files, and the last lines.
type Logs struct {
	logger            *slog.Logger
	stderr            *stream // nil for From
	main              *file   // nil without a directory
	metrics           *file
	toMain, toMetrics *stream // a disk may hang
	tail              *tail
}

// maxServers is how many servers may share a directory.
const maxServers = 100

// Open opens the files. The error says why there are none; the logs then go to stderr only, and can
// be used all the same.
func Open(o Options) (*Logs, error) {
	l := &Logs{tail: &tail{}, stderr: newStream(o.Stderr, o)}
	var err error
	if o.Dir != "" {
		err = l.openFiles(o)
	}
	handlers := []slog.Handler{newHandler(l.stderr, o), slog.NewTextHandler(l.tail, &slog.HandlerOptions{Level: o.Level, ReplaceAttr: withoutKeys})}
	if l.main != nil {
		l.toMain, l.toMetrics = newStream(l.main, o), newStream(l.metrics, o)
		handlers = append(handlers, newHandler(l.toMain, o))
	}
	l.logger = slog.New(slog.NewMultiHandler(handlers...))
	return l, err
}

// From returns logs that are a logger and nothing else.
func From(log *slog.Logger) *Logs { return &Logs{logger: log, tail: &tail{}} }

func newHandler(w io.Writer, o Options) slog.Handler {
	opts := &slog.HandlerOptions{Level: o.Level}
	if o.JSON {
		return slog.NewJSONHandler(w, opts)
	}
	return slog.NewTextHandler(w, opts)
}

func (l *Logs) openFiles(o Options) error {
	if err := mount.At(o.Dir).Check(); err != nil {
		return err
	}
	if err := os.MkdirAll(o.Dir, 0o750); err != nil {
		return err
	}
	for i := 1; i <= maxServers; i++ {
		nth := ""
		if i > 1 {
			nth = fmt.Sprintf("-%d", i)
		}
		main, err := openFile(filepath.Join(o.Dir, "cache_server"+nth+".log"), o)
		if errors.Is(err, errTaken) {
			continue
		}
		if err != nil {
			return err
		}
		l.metrics, err = openFile(filepath.Join(o.Dir, "metrics"+nth+".log"), o)
		if err != nil {
			return errors.Join(err, main.Close())
		}
		l.main = main
		return nil
	}
	return fmt.Errorf("%d servers already log to %s", maxServers, o.Dir)
}

// Logger writes to all of it.
func (l *Logs) Logger() *slog.Logger { return l.logger }

// Metrics writes a line to metrics.log.
func (l *Logs) Metrics(line string) {
	if l.metrics != nil {
		_, _ = l.toMetrics.Write([]byte(line + "\n"))
	}
}

// Since returns the last lines, as far as they were written after a time, without keys.
func (l *Logs) Since(from time.Time) []byte { return l.tail.since(from) }

// Close closes the files. Later lines go to stderr only.
func (l *Logs) Close() error {
	if l.stderr != nil {
		l.stderr.close()
	}
	if l.main == nil {
		return nil
	}
	if main, metrics := l.toMain.close(), l.toMetrics.close(); !main || !metrics {
		return nil // the disk hangs, and so would the files
	}
	return errors.Join(l.main.Close(), l.metrics.Close())
}
