package logbook

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache"
)

// tailBytes is how much of the log is remembered: some thousand lines.
const tailBytes = 512 << 10

// tail remembers the last lines that were written to it.
type tail struct {
	mu    sync.Mutex // protects lines and size
	lines []line     // the oldest first
	size  int
}

type line struct {
	at   time.Time
	text string
}

// Write implements io.Writer. Each call is one line.
func (t *tail) Write(text []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines = append(t.lines, line{time.Now(), string(text)})
	for t.size += len(text); t.size > tailBytes && len(t.lines) > 1; t.lines = t.lines[1:] {
		t.size -= len(t.lines[0].text)
	}
	return len(text), nil
}

// since returns the lines that were written after a time.
func (t *tail) since(from time.Time) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []byte
	for _, l := range t.lines {
		if l.at.After(from) {
			out = append(out, l.text...)
		}
	}
	return out
}

// hidden stands for a key.
const hidden = "(left out)"

// withoutKeys leaves keys out of the last lines, which may be personal data: bundles are sent to others.
func withoutKeys(_ []string, a slog.Attr) slog.Attr {
	switch a.Key {
	case "key", "path":
		return slog.String(a.Key, hidden)
	case "error":
		if a.Value.Kind() == slog.KindString && a.Value.String() != "" { // as of a slow operation: its keys cannot be told from the rest
			return slog.String(a.Key, hidden)
		}
	}
	if err, ok := a.Value.Any().(error); ok {
		return slog.String(a.Key, errorWithoutKeys(err))
	}
	return a
}

// errorWithoutKeys returns the text of an error of the cache without the keys in it.
func errorWithoutKeys(err error) string {
	e, ofCall := errors.AsType[*cache.Error](err)
	// The refusal of a request names keys, and a batch has many.
	for _, kind := range []error{cache.ErrNotFound, cache.ErrVersionMismatch, cache.ErrBounds, cache.ErrDecode, cache.ErrInvalid, cache.ErrTooLarge, cache.ErrPermission} {
		if errors.Is(err, kind) && (kind != cache.ErrInvalid || ofCall && !strings.Contains(e.Op, "backup")) {
			return kind.Error() + ": " + hidden
		}
	}
	text := err.Error()
	if ofCall && !e.Key.IsZero() {
		shortened := strings.TrimPrefix((&cache.Error{Key: e.Key}).Error(), "cache ")
		text = strings.NewReplacer(e.Key.String(), hidden, shortened, hidden).Replace(text)
	}
	return text
}
