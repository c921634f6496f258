package logentry

import (
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// ChecksOnly reports whether a write of the command is a check that takes only a shared lock on its key, as a read does. In commands
// that are not Concurrent, a check locks exclusively. Claims (Command.Claim) and sweeps depend on that, and are never Concurrent.
func (c *Command) ChecksOnly(w *base.Write) bool { return c.Concurrent && w.Kind == base.WriteCheck }

// ReadsPresence reports whether a read of the command requires only that its key exists, at any version. The command then also adds
// to that key with base.CondPresent. The lock of the add keeps the key from being deleted, so the read takes no lock.
func (c *Command) ReadsPresence(r Read) bool { return c.Concurrent && r.Version == base.AnyVersion }

// CanShare reports whether a write of the command can be a SharedAdd, if the stored item allows it.
func (c *Command) CanShare(w *base.Write) bool {
	return IsPlainAdd(w) || c.Concurrent && w.Kind == base.WriteAdd && w.Cond.Kind != base.CondVersion
}

// IsPlainAdd reports whether a write is an add without a condition or an expiry. It treats a missing key like a stored 0.
func IsPlainAdd(w *base.Write) bool {
	return w.Kind == base.WriteAdd && w.Cond.Kind == base.CondNone && w.TTL == 0 && w.ExpiresAt == 0
}

// The flags of a command from version 5 on.
const (
	flagHot = 1 << iota
	flagClaim
	flagProbe
	flagConcurrent // from version 6 on
	flagSite
	flagTransient
	flagGuards
	flagRequestClass
)

func (c *Command) flags(version byte) byte {
	return bitsOf(c.Hot, !c.Claim.IsZero(), c.Probe, c.Concurrent && version >= markVersion, c.Site != nil, c.Transient, c.Guards != nil,
		c.usesRequestClass())
}

// appendVariant appends the flags and the claim, if the version has them.
func (c *Command) appendVariant(buf []byte, version byte) []byte {
	if version >= concurrentVersion {
		buf = append(buf, c.flags(version))
	}
	if version != hotVersion && !c.Claim.IsZero() {
		buf = append(buf, c.Claim[:]...)
	}
	return buf
}

// readVariant is the inverse of appendVariant. It returns the flags, which finishDecoding checks.
func (c *Command) readVariant(r *wire.Reader, version byte) (flags byte) {
	flags = bitsOf(version == hotVersion, version == claimVersion)
	if version >= concurrentVersion {
		flags = r.Byte()
	}
	c.Concurrent = version == concurrentVersion || flags&flagConcurrent != 0
	c.Transient = flags&flagTransient != 0
	c.Hot = flags&flagHot != 0
	c.Probe = flags&flagProbe != 0
	if flags&flagSite != 0 {
		c.Site = new(Site)
	}
	if flags&flagGuards != 0 {
		c.Guards = new(Guards)
	}
	if flags&flagClaim != 0 {
		r.Fixed(c.Claim[:])
	}
	return flags
}
