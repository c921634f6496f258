package replication

import (
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// WriteAll is Write for several writes to different keys. After an error it has buffered none of them.
func (tx *Tx) WriteAll(writes []base.Write) error {
	count, bytes := len(tx.writes), tx.bytes
	replaced := make(map[int]base.Write) // by the index in tx.writes
	for _, w := range writes {
		if i, again := tx.written[w.Key]; again {
			replaced[i] = tx.writes[i]
		}
		if err := tx.Write(w); err != nil {
			for _, added := range tx.writes[count:] {
				delete(tx.written, added.Key)
			}
			for i, earlier := range replaced {
				tx.writes[i] = earlier
			}
			tx.writes, tx.bytes = tx.writes[:count], bytes
			return err
		}
	}
	return nil
}

// HasWritten reports whether the transaction writes a key.
func (tx *Tx) HasWritten(key base.Key) bool {
	_, written := tx.written[key]
	return written
}

// FixExpiry replaces the TTL of a write with an expiry time that counts from now, instead of from the commit.
func (tx *Tx) FixExpiry(w *base.Write) {
	w.ExpiresAt = base.Version(logentry.ExpiryOf(w, tx.Now()))
	w.TTL = 0
}

// Now returns the time against which a read on this node would evaluate expiry.
func (tx *Tx) Now() base.Version { return max(base.VersionAt(tx.h.Now()), tx.h.log.NewestVersion()) }

// Limits returns the limits of the transaction's writes.
func (tx *Tx) Limits() base.Limits { return tx.limits }

// UsesFormat is Host.UsesFormat.
func (tx *Tx) UsesFormat(format int) bool { return tx.h.UsesFormat(format) }
