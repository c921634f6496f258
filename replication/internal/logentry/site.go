package logentry

import (
	"math"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// SiteOp says what a Site command does to its shard. The numbers are part of the format.
type SiteOp uint8

const (
	// SiteNote only stores Site.State.
	SiteNote SiteOp = iota
	// SiteReplay applies changes of the primary to a fenced shard: writes and records, or with StepClear a range deletion.
	SiteReplay
	// SiteFence fences the shard: it then refuses the writes of applications.
	SiteFence
	// SiteResume undoes SiteFence.
	SiteResume
	// SiteOpen lifts the fence, and starts a new lineage after Site.Version.
	SiteOpen
)

// maxSiteStateBytes bounds Site.State, which is a few hundred bytes unless a standby has many tokens of its own.
const maxSiteStateBytes = 1 << 20

// Site is the section of a command that replays changes on a standby, or changes the role of a site. Such a command is Concurrent.
// See internal/node/internal/standby/DESIGN.md.
type Site struct {
	Op SiteOp
	// Sequence numbers the states of the site. A shard refuses a command with a lower number than it has seen.
	Sequence uint64
	// Version is the position of the standby. The clock of the shard advances to it.
	Version base.Version
	// Lineage and FeedUntil are for SiteOpen. If FeedUntil is not 0, the shard records the feed until then.
	Lineage   uint32
	FeedUntil base.Version
	// State and Clears replace the site's state and pending range deletions, which shard 0 stores, provided that Sequence is the next
	// number. State is empty in commands that do not replace them.
	State  []byte
	Clears []Clear
	// Records are the feed's records of request IDs for the shard, in order.
	Records []SiteRecord
}

// Clear is a range deletion that a standby has yet to apply to a shard.
type Clear struct {
	Shard base.ShardID
	Range base.Range
}

// SiteRecord makes a shard remember Result for Request. If Result is nil, it makes the shard forget the requests of Class up to the
// version ForgetTo.
type SiteRecord struct {
	Request  base.RequestID
	Result   *Remembered
	ForgetTo base.Version
	Class    RequestClass
}

// Bytes returns an upper bound of the encoded size of the record.
func (r *SiteRecord) Bytes() int {
	const fixed = 88
	if r.Result == nil {
		return fixed
	}
	res := &r.Result.Result
	return fixed + 8*len(res.Versions) + 3*len(res.Failed) + 9*len(res.Sums)
}

// Bytes returns about how many bytes the section takes. s may be nil.
func (s *Site) Bytes() (n int) {
	if s == nil {
		return 0
	}
	for i := range s.Records {
		n += s.Records[i].Bytes()
	}
	return n + len(s.State)
}

// Floor returns the version to which the clock must be raised, if it is lower, before the command is applied.
func (c *Command) Floor() base.Version {
	if c.Site == nil {
		return c.After
	}
	return max(c.After, c.Site.Version)
}

// appendSite appends the section, if the command has one:
//
//	op u8 | sequence uvarint | version u64 | lineage uvarint | feed until u64 | state | clears
//	count, records, each one of:
//		result | request ID 16 bytes
//		empty result, or for GeneratedRequests the single byte 0 | forget to u64
//	for each write: original version u64
func (c *Command) appendSite(buf []byte) []byte {
	s := c.Site
	if s == nil {
		return buf
	}
	buf = wire.AppendUvarint(append(buf, byte(s.Op)), s.Sequence)
	buf = wire.AppendUvarint(AppendVersion(buf, s.Version), uint64(s.Lineage))
	buf = wire.AppendBytes(AppendVersion(buf, s.FeedUntil), s.State)
	var scratch []byte
	buf = wire.AppendList(AppendClears(buf, s.Clears), s.Records, func(buf []byte, r SiteRecord) []byte {
		if r.Result == nil {
			return AppendVersion(wire.AppendBytes(buf, make([]byte, r.Class)), r.ForgetTo)
		}
		scratch = r.Result.Append(scratch[:0])
		return append(wire.AppendBytes(buf, scratch), r.Request[:]...)
	})
	for i := range c.Writes {
		buf = AppendVersion(buf, c.Writes[i].Original)
	}
	return buf
}

// readSite is the inverse of appendSite. readVariant has allocated the section.
func (c *Command) readSite(r *wire.Reader) {
	s := c.Site
	if s == nil {
		return
	}
	s.Op = SiteOp(r.Number(uint64(SiteOpen)))
	s.Sequence = r.Uvarint()
	s.Version = base.Version(r.Uint64())
	s.Lineage = uint32(r.Number(math.MaxUint32))
	s.FeedUntil = base.Version(r.Uint64())
	s.State = r.Bytes(maxSiteStateBytes)
	s.Clears = ReadClears(r)
	s.Records = wire.ReadList(r, base.HardMaxBatchOps, 9, readSiteRecord)
	for i := range c.Writes {
		c.Writes[i].Original = base.Version(r.Uint64())
	}
}

func readSiteRecord(r *wire.Reader) (record SiteRecord) {
	result := r.Bytes(MaxCommandBytes)
	if len(result) == 0 || string(result) == "\x00" {
		record.Class = RequestClass(len(result))
		record.ForgetTo = base.Version(r.Uint64())
		return record
	}
	var err error
	if record.Result, err = DecodeRemembered(result); err != nil {
		r.Fail("%v", err)
	}
	r.Fixed(record.Request[:])
	return record
}

// AppendClears appends count, clears: shard uvarint, start key, end key.
func AppendClears(buf []byte, list []Clear) []byte {
	return wire.AppendList(buf, list, func(buf []byte, c Clear) []byte {
		return AppendKey(AppendKey(AppendSmall(buf, c.Shard), c.Range.Start), c.Range.End)
	})
}

// ReadClears is the inverse of AppendClears.
func ReadClears(r *wire.Reader) []Clear {
	return wire.ReadList(r, base.HardMaxBatchOps, 5, func(r *wire.Reader) Clear {
		return Clear{Shard: readShard(r), Range: base.Range{Start: DecodeKey(r), End: DecodeKey(r)}}
	})
}
