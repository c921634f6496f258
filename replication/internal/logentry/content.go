package logentry

import (
	"crypto/sha256"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Content identifies the value and expiry of an item whose version is not known yet. The digest is cryptographic
// because callers choose the values.
type Content [sha256.Size]byte

// ContentOf returns the Content of an item. expiresAt is 0 if it does not expire.
func ContentOf(value []byte, expiresAt base.Version) (c Content) {
	h := sha256.New()
	h.Write(AppendVersion(make([]byte, 0, 8), expiresAt))
	h.Write(value)
	h.Sum(c[:0])
	return c
}

// ReadsContent reports whether a read of the command holds for any version of its key that has r.Content.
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
