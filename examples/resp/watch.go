package resp

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/examples/resp/internal/proto"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/callopt"
	"github.com/distributedcache/cache/internal/poison"
)

// watchSet holds the watched keys of a connection.
type watchSet struct {
	keys       map[string]watchedKey
	memory     memory.Claim
	incomplete bool // a WATCH failed, so EXEC must not assume that its keys are unchanged
}

// watchedKey is the state of a key at WATCH. A later change either alters the fingerprint, or involves an item that has come and
// gone. The mark finds the put of that item in the history.
type watchedKey struct {
	fingerprint fingerprint
	mark        *base.WriteMark
}

// fingerprint is a digest of the secondaries and versions of a primary.
type fingerprint [sha256.Size]byte

func (t *txn) fingerprint(key string) (f fingerprint) {
	t.closeCollection(key)
	h := sha256.New()
	var record []byte
	for item := range t.items(key, cache.KeysOnly()) {
		record = binary.BigEndian.AppendUint64(poison.Reset(record), uint64(item.Version))
		record = binary.BigEndian.AppendUint32(record, uint32(len(item.Key.Secondary)))
		record = append(record, item.Key.Secondary...)
		h.Write(record)
	}
	h.Sum(f[:0])
	return f
}

// marking reads without a transaction, and sets a mark before its Get. That must be the first read of a fingerprint: an item that
// was put between the two would otherwise be in neither.
type marking struct {
	direct
	mark *base.WriteMark
}

// Get implements reader.
func (m marking) Get(key cache.Key) (cache.Item, error) {
	return m.store.Get(m.ctx, key, callopt.Mark(m.mark))
}

// writtenSince reports whether a key was written after its mark. If not, the transaction commits only while that holds.
func (t *txn) writtenSince(mark *base.WriteMark) bool {
	for _, err := range t.r.RangeScan(cache.Primary(mark.Primary), callopt.Mark(mark)) {
		if !errors.Is(err, base.ErrWritten) {
			t.fail(err)
		}
		return true
	}
	return false
}

// changed reports whether EXEC must abort.
func (s *watchSet) changed(t *txn) bool {
	if s.incomplete {
		return true
	}
	for key, w := range s.keys {
		t.noteWatched(key)
		if t.fingerprint(key) != w.fingerprint || t.err != nil || t.writtenSince(w.mark) {
			return true
		}
	}
	return false
}

func (c *conn) unwatch(arguments) proto.Value {
	c.endMulti()
	return proto.OK()
}

func (c *conn) watch(args arguments) (reply proto.Value) {
	if c.multi != nil {
		return proto.Error("ERR WATCH inside MULTI is not allowed")
	}
	ctx, w := c.deadline.context(c.s), &c.watched
	defer func() { w.incomplete = w.incomplete || reply.IsError() }()
	if refusal := c.s.checkDatabase(c.db); refusal != "" {
		return proto.Error(refusal)
	}
	args, err := c.db.resolve(args, keySpec{1, -1, 1})
	if err != nil {
		return c.s.errorReply(err)
	}
	if w.keys == nil {
		w.keys = map[string]watchedKey{}
	}
	for _, arg := range args[1:] {
		key := string(arg)
		if _, watched := w.keys[key]; watched || !storable(cache.K(key, "")) {
			continue
		}
		if refusal := c.hold(&w.memory, len(key)+entryOverhead); refusal.IsError() {
			return refusal
		}
		// Pages are written ahead of a commit and after it, but a change of the collection always writes its header.
		mark := &base.WriteMark{Primary: key, Ignored: pagesOf(key)}
		t := txn{r: marking{direct{ctx, c.store}, mark}}
		w.keys[key] = watchedKey{t.fingerprint(key), mark}
		if t.err != nil {
			return c.s.errorReply(t.err)
		}
	}
	return proto.OK()
}
