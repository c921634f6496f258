package redis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/redis/script"
)

const (
	// scriptPrimary holds the scripts of SCRIPT LOAD. A secondary is "<digest>/<size>", so the bounds
	// can be checked without reading any source.
	scriptPrimary = serverPrefix + "scripts"
	scriptFormat  = 1
	// The oldest stored scripts make room beyond these bounds. An application has a few dozen.
	maxStoredScripts     = 1000
	maxStoredScriptBytes = 16 << 20

	// scriptFlushPrimary has one item, whose version is that of the last SCRIPT FLUSH.
	scriptFlushPrimary = serverPrefix + "script-flush"
	// scriptLease is how long a server uses its compiled scripts without checking that item.
	// SCRIPT FLUSH waits as long before it replies.
	scriptLease = 100 * time.Millisecond
)

// scriptFlushes is what a server knows about SCRIPT FLUSH on other servers.
type scriptFlushes struct {
	leaseEnd atomic.Int64 // nanoseconds after the server's start

	mu   sync.Mutex
	last cache.Version
}

func encodeScript(source []byte) []byte { return append([]byte{scriptFormat}, source...) }

// decodeScript returns the source in a stored value, if it has the given digest.
func decodeScript(value []byte, sha string) (source []byte, ok bool) {
	if len(value) == 0 || value[0] != scriptFormat {
		return nil, false
	}
	return value[1:], script.Digest(value[1:]) == sha
}

// storedScript returns the source of a script that any server has loaded.
func (s *Server) storedScript(ctx context.Context, sha string) (source []byte, found bool, err error) {
	for item, err := range s.cache.RangeScan(ctx, cache.Primary(scriptPrimary).Prefix(sha), cache.Limit(1)) {
		source, found = decodeScript(item.Value, sha)
		return source, found, err
	}
	return nil, false, nil
}

// shareScript stores a script for the other servers.
func (s *Server) shareScript(ctx context.Context, session *cache.Session, sha string, source []byte) error {
	if !s.sharesState() {
		return nil
	}
	if _, found, err := s.storedScript(ctx, sha); found || err != nil {
		return err
	}
	if session != nil { // any token will do, but it must still be valid
		err := session.View(ctx, func(*cache.Tx) error { return nil })
		if err != nil {
			return err
		}
	}
	_, err := s.cache.Update(ctx, func(tx *cache.Tx) error {
		key := cache.K(scriptPrimary, sha+"/"+strconv.Itoa(len(source)))
		if err := tx.Put(key, encodeScript(source)); err != nil {
			return err
		}
		return trimScripts(tx)
	})
	return s.sharingError("script", err)
}

// trimScripts deletes the oldest scripts beyond the bounds.
func trimScripts(tx *cache.Tx) error {
	var stored []cache.Item
	for item, err := range tx.RangeScan(cache.Primary(scriptPrimary), cache.KeysOnly()) {
		if err != nil {
			return err
		}
		stored = append(stored, item)
	}
	slices.SortFunc(stored, func(a, b cache.Item) int { return cmp.Compare(b.Version, a.Version) })
	total := 0
	for i, item := range stored {
		_, digits, _ := strings.Cut(item.Key.Secondary, "/")
		size, _ := strconv.Atoi(digits)
		total += size
		if i < maxStoredScripts && total <= maxStoredScriptBytes {
			continue
		}
		if err := tx.Delete(item.Key); err != nil {
			return err
		}
	}
	return nil
}

// flushScripts implements SCRIPT FLUSH. It reaches the other servers only if the session may operate.
func (s *Server) flushScripts(ctx context.Context, session *cache.Session) error {
	defer s.scripts.clear()
	err := check(ctx, session, cache.MayOperate, cache.All())
	if errors.Is(err, cache.ErrPermission) {
		return nil
	}
	if err == nil {
		err = s.cache.DeleteRange(ctx, cache.Primary(scriptPrimary))
	}
	if err != nil || !s.sharesState() {
		return err
	}
	if _, err := s.cache.Put(ctx, cache.K(scriptFlushPrimary, ""), nil); err != nil {
		return err
	}
	backoff.Sleep(s.ctx, scriptLease)
	return nil
}

// renewScriptLease drops the compiled scripts if another server has executed SCRIPT FLUSH.
func (s *Server) renewScriptLease(ctx context.Context) error {
	f, now := &s.scriptFlushes, time.Since(s.started)
	if int64(now) < f.leaseEnd.Load() {
		return nil
	}
	var flush cache.Item
	if s.sharesState() {
		var err error
		flush, err = s.cache.Get(ctx, cache.K(scriptFlushPrimary, ""))
		if err != nil && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if flush.Version > f.last {
		f.last = flush.Version
		s.scripts.clear()
	}
	f.leaseEnd.Store(int64(now + scriptLease))
	return nil
}
