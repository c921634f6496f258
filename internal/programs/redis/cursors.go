package redis

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
)

const (
	cursorLifetime = 10 * time.Minute
	maxCursorBytes = 32 << 20

	// cursorPrimary holds the cursors of all servers of a cluster, one in each slot.
	cursorPrimary = serverPrefix + "cursors"
	cursorFormat  = 1

	// A cursor's number is a slot of 32 bits followed by random bits, which detect that the slot has
	// been reused. It is below 2^53, and so exact in JavaScript and Lua.
	cursorRandomBits = 21
	// cursorSlots bounds the stored cursors of a server, which cycles through that many slots from a
	// random start. With keys of usual length they take about 8 MiB.
	cursorSlots = 1 << 16
)

// cursor is where a SCAN or HSCAN continues. Clients parse cursors as numbers, so positions stay
// on the servers.
type cursor struct {
	id    uint64
	hash  string // its primary; empty for SCAN
	after string // the last key or field examined; empty at the start
}

func cursorKey(id uint64) cache.Key {
	return cache.K(cursorPrimary, strconv.FormatUint(id>>cursorRandomBits, 16))
}

func (c cursor) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{cursorFormat}, c.id)
	b = appendField(b, []byte(c.hash))
	return append(b, c.after...)
}

func decodeCursor(b []byte) (c cursor, ok bool) {
	const header = 1 + 8
	if len(b) < header || b[0] != cursorFormat {
		return c, false
	}
	hash, after, ok := cutField(b[header:])
	return cursor{id: binary.BigEndian.Uint64(b[1:]), hash: string(hash), after: string(after)}, ok
}

// newCursor gives a position a number. Other servers know it once t has ended.
func (t *txn) newCursor(c cursor) uint64 {
	slot := t.s.firstSlot + t.s.cursorCount.Add(1)%cursorSlots
	c.id = uint64(slot)<<cursorRandomBits + 1 + rand.Uint64N(1<<cursorRandomBits-1)
	t.s.cursors.put(c.id, c, len(c.hash)+len(c.after))
	if len(t.cursors) == maxGroup {
		t.cursors = t.cursors[1:]
	}
	t.cursors = append(t.cursors, c)
	return c.id
}

// findCursor returns the position that any server has given this number.
func (t *txn) findCursor(id uint64) (c cursor, found bool) {
	t.cursors = slices.DeleteFunc(t.cursors, func(c cursor) bool { return c.id == id }) // a script loops over the pages
	if c, found := t.s.cursors.get(id); found {
		return c, true
	}
	item, err := t.s.cache.Get(t.ctx, cursorKey(id))
	if !errors.Is(err, cache.ErrNotFound) {
		t.fail(err)
	}
	c, found = decodeCursor(item.Value)
	return c, found && c.id == id
}

// shareCursors stores cursors for the other servers. On a full disk they stay local, because
// clients must be able to scan for keys to delete.
func (s *Server) shareCursors(ctx context.Context, cursors []cursor) error {
	if len(cursors) == 0 || !s.sharesState() {
		return nil
	}
	ops := make([]cache.Op, len(cursors))
	for i, c := range cursors {
		ops[i] = cache.PutOp(cursorKey(c.id), c.encode(), cache.TTL(cursorLifetime))
	}
	_, err := s.cache.MultiPut(ctx, ops)
	if half := len(cursors) / 2; half > 0 && errors.Is(err, cache.ErrTooLarge) {
		return errors.Join(s.shareCursors(ctx, cursors[:half]), s.shareCursors(ctx, cursors[half:]))
	}
	return s.sharingError("cursor", err)
}
