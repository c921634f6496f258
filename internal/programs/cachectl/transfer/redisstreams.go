package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// errStreamSkipped does not stop an import, because one that has skipped streams with an earlier release must keep working.
var errStreamSkipped = errors.New("the stream cannot be copied")

// streamInfo is the reply of XINFO STREAM. Redis before 7.0 lacks the last two fields.
type streamInfo struct {
	Groups       int    `redis:"groups"`
	LastID       string `redis:"last-generated-id"`
	MaxDeletedID string `redis:"max-deleted-entry-id"`
	Added        uint64 `redis:"entries-added"`
}

// readStream copies the entries up to the last ID that the stream has at the start, so it ends however fast that grows.
func (r *redisReader) readStream(key string, c *collection.Collection) error {
	var info streamInfo
	reply, err := redis.Values(r.conn.Do("XINFO", "STREAM", key))
	if err == nil {
		err = redis.ScanStruct(reply, &info)
	}
	if err != nil {
		return streamError(err)
	}
	last, lastOK := collection.ParseID(info.LastID, 0)
	deleted, deletedOK := collection.ParseID(cmp.Or(info.MaxDeletedID, "0"), 0)
	if !lastOK || !deletedOK {
		return fmt.Errorf("%w: XINFO has returned an invalid ID", errStreamSkipped)
	}
	for more := true; more; {
		if more, err = r.readEntries(key, c, last); err != nil {
			return streamError(err)
		}
	}
	c.SetStream(collection.StreamState{LastID: last, MaxDeletedID: deleted, Added: max(info.Added, uint64(c.Len()))})
	if info.Groups > 0 {
		r.Warn(fmt.Sprintf("stream %.80q is copied without its %d consumer groups and their pending entries, because the server has no consumer groups", key, info.Groups))
	}
	return nil
}

// streamError converts a refusal of Redis. It returns nil if the key was deleted after SCAN.
func streamError(err error) error {
	reply, refused := errors.AsType[redis.Error](err)
	switch {
	case !refused:
		return err
	case strings.HasPrefix(string(reply), "ERR no such key"):
		return nil
	}
	return fmt.Errorf("%w: %w", errStreamSkipped, err)
}

// readEntries appends the next entries of a stream, and reports whether there may be more.
func (r *redisReader) readEntries(key string, c *collection.Collection, last collection.ID) (more bool, _ error) {
	next, ok := c.Stream().LastID.Next()
	if !ok {
		return false, nil
	}
	page, err := redis.Values(r.conn.Do("XRANGE", key, next.String(), last.String(), "COUNT", scanCount))
	for _, reply := range page {
		e, err := parseEntry(reply)
		if err != nil {
			return false, err
		}
		if size := e.Size(); size > maxValueBytes {
			return false, fmt.Errorf("%w: entry %v: %w", errStreamSkipped, e.ID, valueTooLarge(size))
		}
		if e.ID.Compare(last) > 0 || !c.Append(e) {
			return false, fmt.Errorf("%w: XRANGE has returned entry %v out of order", errStreamSkipped, e.ID)
		}
	}
	return len(page) == scanCount, err
}

func parseEntry(reply any) (e collection.Entry, err error) {
	var id string
	parts, err := redis.Values(reply, nil)
	if err == nil {
		_, err = redis.Scan(parts, &id, &e.Fields)
	}
	if err != nil {
		return e, err
	}
	var ok bool
	e.ID, ok = collection.ParseID(id, 0)
	if !ok || len(e.Fields)%2 != 0 {
		return e, fmt.Errorf("%w: XRANGE has returned the malformed entry %.40q", errStreamSkipped, id)
	}
	return e, nil
}
