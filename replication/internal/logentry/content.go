package logentry

import (
	"crypto/sha256"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Content is a digest of the value and expiry of an item. A pipelined Update uses it in place of a version, when it has read a write
// that is not committed yet. The digest is cryptographic because callers choose the values.
type Content [sha256.Size]byte

// ContentOf returns the Content of an item. expiresAt is 0 if it does not expire.
func ContentOf(value []byte, expiresAt base.Version) (c Content) {
	h := sha256.New()
	h.Write(AppendVersion(make([]byte, 0, 8), expiresAt))
	h.Write(value)
	h.Sum(c[:0])
	return c
}

// ReadsContent reports whether a read of the command is validated by r.Content, so that any version with that content satisfies it.
func (c *Command) ReadsContent(r Read) bool { return c.Concurrent && r.Version == base.PendingVersion }

func (c *Command) appendRead(buf []byte, r Read) []byte {
	buf = AppendVersion(AppendKey(buf, r.Key), r.Version)
	if c.ReadsContent(r) {
		buf = append(buf, r.Content[:]...)
	}
	return buf
}

func (c *Command) decodeRead(r *wire.Reader) Read {
	read := Read{Key: DecodeKey(r), Version: base.Version(r.Uint64())}
	if c.ReadsContent(read) {
		read.Content = new(Content)
		r.Fixed(read.Content[:])
	}
	return read
}
