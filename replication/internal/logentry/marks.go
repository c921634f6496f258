package logentry

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// usesMarks reports whether the command needs version 6.
func (c *Command) usesMarks() bool {
	return c.Transient || c.Step.Kind == StepKeepKeys || slices.ContainsFunc(c.Ranges, RangeRead.ChecksHistory)
}

// ChecksHistory reports whether the read is the check of a base.WriteMark, which has no digest.
func (r RangeRead) ChecksHistory() bool { return r.Since != 0 }

func appendRanges(buf []byte, ranges []RangeRead, version byte) []byte {
	return wire.AppendList(buf, ranges, func(buf []byte, r RangeRead) []byte {
		buf = wire.AppendUint64(AppendKey(AppendKey(buf, r.Range.Start), r.Range.End), r.Digest)
		if version >= markVersion {
			buf = AppendVersion(buf, r.Since)
		}
		return buf
	})
}

func readRanges(r *wire.Reader, version byte) []RangeRead {
	return wire.ReadList(r, maxRanges, 12, func(r *wire.Reader) RangeRead {
		read := RangeRead{Range: base.Range{Start: DecodeKey(r), End: DecodeKey(r)}, Digest: r.Uint64()}
		if version >= markVersion {
			read.Since = base.Version(r.Uint64())
		}
		return read
	})
}
