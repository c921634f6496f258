package redis

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// watchSet holds the watched keys of a connection.
type watchSet struct {
	keys       map[string]*watchedKey
	memory     memory.Claim
	incomplete bool // a WATCH failed, so EXEC must not assume that its keys are unchanged
}

// watchedKey is the state of a key at WATCH. A later change either alters the fingerprint, or involves an item that has come and
// gone. The mark finds the put of that item in the history.
type watchedKey struct {
	fingerprint fingerprint
	mark        base.WriteMark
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

// writtenSince reports whether any key was written after its mark. If not, the transaction commits only while that holds.
func (t *txn) writtenSince(marks base.WriteMarks) bool {
	for _, err := range t.r.RangeScan(cache.All(), callopt.CheckMarks(&marks)) {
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
	marks := make(base.WriteMarks, 0, len(s.keys))
	for key, w := range s.keys {
		t.noteWatched(key, w.fingerprint)
		if t.fingerprint(key) != w.fingerprint || t.err != nil {
			return true
		}
		marks = append(marks, &w.mark)
	}
	return len(marks) > 0 && t.writtenSince(marks)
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
	args, err := c.db.resolve(args, keySpec{1, len(args) - 1, 1})
	if err != nil {
		return c.s.errorReply(err)
	}
	if w.keys == nil {
		w.keys = map[string]*watchedKey{}
	}
	var added []*watchedKey
	for _, arg := range args[1:] {
		key := string(arg)
		if _, watched := w.keys[key]; watched || !storable(cache.K(key, "")) {
			continue
		}
		if refusal := c.hold(&w.memory, len(key)+entryOverhead); refusal.IsError() {
			return refusal
		}
		// Pages are written ahead of a commit and after it, but a change of the collection always writes its header.
		w.keys[key] = &watchedKey{mark: base.WriteMark{Primary: key, Ignored: pagesOf(key)}}
		added = append(added, w.keys[key])
	}
	if err := c.readWatched(ctx, added); err != nil {
		return c.s.errorReply(err)
	}
	return proto.OK()
}

// A WATCH of many keys reads them concurrently, so that they share read barriers and the commits that begin to record them.
const (
	keysPerWatchReader = 8
	maxWatchReaders    = 32
)

// readWatched sets the marks and fingerprints of keys.
func (c *conn) readWatched(ctx context.Context, keys []*watchedKey) error {
	var begun atomic.Int64
	var failed atomic.Bool
	read := func() error {
		for !failed.Load() {
			i := int(begun.Add(1)) - 1
			if i >= len(keys) {
				break
			}
			t := txn{r: marking{direct{ctx, c.store}, &keys[i].mark}}
			t.lookups = max(i-maxWatchReaders, 0) // at least these keys are done, see blameSize
			keys[i].fingerprint = t.fingerprint(keys[i].mark.Primary)
			if t.err != nil {
				failed.Store(true)
				return t.err
			}
		}
		return nil
	}
	if len(keys) < 2*keysPerWatchReader {
		return read()
	}
	var readers errgroup.Group
	for range min(len(keys)/keysPerWatchReader, maxWatchReaders) {
		readers.Go(func() (err error) {
			defer func() {
				if cause := recover(); cause != nil { // see serve
					c.logPanic(cause)
					err = errors.New("a read of WATCH has panicked")
				}
			}()
			return read()
		})
	}
	return readers.Wait()
}
