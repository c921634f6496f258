package logentry

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	rememberedVersion = 1
	// rememberedSumsVersion is the version of a request whose result has sums.
	rememberedSumsVersion = 2
	// rememberedHomeVersion is the version of a request with a Home, which needs cluster format 9.
	rememberedHomeVersion = 3
)

// RequestClass selects the retention of a request, and the index in which its shard keeps it.
type RequestClass int

// The classes of requests.
const (
	// CallerRequests have an ID that a caller has supplied, or are from before cluster format 9.
	CallerRequests RequestClass = iota
	// GeneratedRequests have an ID from base.GenerateRequestID.
	GeneratedRequests
	// RequestClasses is the number of classes.
	RequestClasses
)

// Class returns the class of a request that is remembered under an ID.
func (m *Remembered) Class(id base.RequestID) RequestClass {
	if m.Home != 0 && base.IsGenerated(id) {
		return GeneratedRequests
	}
	return CallerRequests
}

// usesRequestClass reports whether the command has the section of appendRequestClass.
func (c *Command) usesRequestClass() bool { return c.Home != 0 || c.Sweep.GeneratedTo != 0 }

func (c *Command) appendRequestClass(buf []byte) []byte {
	if !c.usesRequestClass() {
		return buf
	}
	return wire.AppendUvarint(wire.AppendUint64(buf, c.Home), c.Sweep.GeneratedTo)
}

// Remembered is what a shard stores about a request ID: enough to distinguish a retry from a reuse of the ID, and to answer the retry.
type Remembered struct {
	Sequence uint64 // position among the remembered requests of its class on the shard
	Digest   uint64
	At       base.Version // when it was decided
	Result   Result
	// Home, modulo the number of shards, is the shard that a retry reaches. It is 0 for a request from before cluster format 9.
	Home uint64
}

// Append appends the binary form:
//
//	version u8 | status u8 | sequence u64 | digest u64 | at u64 | version u64
//	count, versions u64 | count, failed uvarint | in version 3 home u64 | sums, if there are any, see appendSums
//
// Version 1 has no sums, and version 2 has some.
func (m *Remembered) Append(buf []byte) []byte {
	version := byte(rememberedVersion)
	switch {
	case m.Home != 0:
		version = rememberedHomeVersion
	case len(m.Result.Sums) > 0:
		version = rememberedSumsVersion
	}
	buf = append(buf, version, byte(m.Result.Status))
	buf = wire.AppendUint64(buf, m.Sequence)
	buf = wire.AppendUint64(buf, m.Digest)
	buf = wire.AppendUint64(buf, uint64(m.At))
	buf = appendOutcome(buf, &m.Result)
	if m.Home != 0 {
		buf = wire.AppendUint64(buf, m.Home)
	}
	if len(m.Result.Sums) > 0 {
		buf = appendSums(buf, &m.Result)
	}
	return buf
}

// DecodeRemembered is the inverse of Append. The error wraps base.ErrCorrupt.
func DecodeRemembered(buf []byte) (*Remembered, error) {
	r := wire.NewReader(buf)
	version := r.Byte()
	if r.Err() == nil && (version < rememberedVersion || version > rememberedHomeVersion) {
		return nil, fmt.Errorf("%w: remembered request of version %d, supported up to %d", base.ErrCorrupt, version, rememberedHomeVersion)
	}
	m := &Remembered{}
	m.Result.Status = Status(r.Byte())
	if m.Result.Status > StatusReused {
		r.Fail("unknown status %d", m.Result.Status)
	}
	m.Sequence, m.Digest = r.Uint64(), r.Uint64()
	m.At = base.Version(r.Uint64())
	readOutcome(r, &m.Result)
	if version == rememberedHomeVersion {
		if m.Home = r.Uint64(); m.Home == 0 {
			r.Fail("version %d without a home", version)
		}
	}
	sumsFollowHome := version == rememberedHomeVersion && r.Len() > 0
	if version == rememberedSumsVersion || sumsFollowHome {
		if readSums(r, &m.Result); len(m.Result.Sums) == 0 {
			r.Fail("version %d without sums", version)
		}
	}
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: remembered request: %w", base.ErrCorrupt, err)
	}
	return m, nil
}
