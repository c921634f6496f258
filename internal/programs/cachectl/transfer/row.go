// Package transfer implements cachectl import and export: it reads rows from CSV, JSON Lines and Redis, writes them to a
// server in batches, and formats items as CSV and JSON Lines. Memory use does not depend on the number of rows,
// except that a Redis list, set or sorted set is held whole.
package transfer

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/base/timetext"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

const (
	// maxValueBytes is the largest value that a server can be configured to accept.
	maxValueBytes = 4 << 20
	// maxRowBytes has room for the largest value with every byte escaped as \u0000.
	maxRowBytes = 6*maxValueBytes + 1<<20
	// maxExpiryYear is the last year in which a key can expire.
	maxExpiryYear = 2254
)

// Row is one key to import.
type Row struct {
	Key       client.Key
	Value     []byte
	ExpiresAt time.Time // zero if the key does not expire
	Line      int       // where the row starts in its file; 0 for a row from Redis

	// Of the header of a Redis list, set or sorted set:
	paged    *pageSet // nil if it never had pages
	pageRows int      // further rows of the file that it stands for
}

// redisServerPrefix starts the primaries under which servers share Redis scripts and cursors.
const redisServerPrefix = "_redisdb/server/"

// isInternal reports whether a key must not be copied: the state of running processes, such as a lock, or an index, which
// would claim to be ready before its rows have arrived.
func isInternal(key client.Key) bool {
	for _, prefix := range [...]string{cache.LockPrefix, cache.LoaderPrefix, cache.TablePrefix, redisServerPrefix} {
		if strings.HasPrefix(key.Primary, prefix) {
			return true
		}
	}
	return false
}

// InputError reports input that cannot be imported.
type InputError struct {
	Line int // 0 if the error does not belong to a line
	Err  error
}

// Error returns the line and the cause.
func (e *InputError) Error() string {
	if e.Line == 0 {
		return e.Err.Error()
	}
	return fmt.Sprintf("line %d: %v", e.Line, e.Err)
}

// Unwrap returns the cause.
func (e *InputError) Unwrap() error { return e.Err }

func inputErrorf(line int, format string, args ...any) error {
	return &InputError{line, fmt.Errorf(format, args...)}
}

// internal also covers a page without its header.
func (r *Row) internal() bool { return isInternal(r.Key) || collection.IsPage(r.Key.Secondary) }

func (r *Row) expired(now time.Time) bool { return !r.ExpiresAt.IsZero() && !r.ExpiresAt.After(now) }

// reject returns err with the position of the row.
func (r *Row) reject(err error) error {
	if r.Line == 0 {
		err = fmt.Errorf("key %.80q: %w", r.Key.Primary, err)
	}
	return &InputError{r.Line, err}
}

// validate checks the limits that all servers share.
func (r *Row) validate() error {
	switch {
	case len(r.Value) > maxValueBytes:
		return valueTooLarge(len(r.Value))
	case r.ExpiresAt.Year() > maxExpiryYear:
		return fmt.Errorf("the expiry time is after the year %d; remove it if the key should not expire", maxExpiryYear)
	}
	return r.Key.Validate()
}

func valueTooLarge(size int) error {
	return fmt.Errorf("%w: the value has %d bytes, and no server accepts more than %d", client.ErrTooLarge, size, maxValueBytes)
}

// The fields of a row, in the order of an exported CSV file.
const (
	fieldPrimary = iota
	fieldSecondary
	fieldValue
	fieldExpiresAt
	fieldCount
)

func fieldNames() []string { return []string{"primary", "secondary", "value", "expires_at"} }

// foldName returns the form in which column names are compared, so that "Expires At" matches "expires_at".
func foldName(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == '\ufeff' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}

// parseExpiry parses a time that starts with the year. Other date orders and plain numbers are ambiguous. So is a time
// without an offset, unless zone is set.
func parseExpiry(text string, zone *time.Location) (time.Time, error) {
	if text = strings.TrimSpace(text); text == "" {
		return time.Time{}, nil
	}
	t, err := timetext.Parse(text, zone)
	switch {
	case err == nil:
		return t, nil
	case errors.Is(err, timetext.ErrNoZone):
		return time.Time{}, fmt.Errorf("expiry time %q has no time zone; add one, or pass --timezone, such as UTC or Asia/Shanghai", text)
	}
	return time.Time{}, fmt.Errorf("expiry time %.60q: expected a time such as 2030-01-31T18:00:00Z, or nothing for no expiry", text)
}

var errRowTooLong = errors.New("the row is longer than 25 MiB (missing closing quote or line break?)")
