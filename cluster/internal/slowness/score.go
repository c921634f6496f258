package slowness

import (
	"math/bits"

	"github.com/distributedcache/cache/internal/base/wire"
)

// history has a bit for each of the last 64 rounds, which is set if the round was late.
type history uint64

func (h history) add(late bool) history {
	if late {
		return h<<1 | 1
	}
	return h << 1
}

func (h history) count() uint8 { return uint8(bits.OnesCount64(uint64(h))) }

// score summarizes a node's recent rounds. The network count is that of the better of its two links.
type score struct {
	network, disk, pauses uint8 // the number of late rounds, by cause
	lost                  uint8 // the number of consecutive lost long messages
}

const scoreVersion = 1

func (s score) encode() []byte { return []byte{scoreVersion, s.network, s.disk, s.pauses, s.lost} }

func decodeScore(buf []byte) (s score, ok bool) {
	r := wire.NewReader(buf)
	version := r.Byte()
	s.network, s.disk, s.pauses, s.lost = r.Byte(), r.Byte(), r.Byte(), r.Byte()
	return s, r.Close() == nil && version == scoreVersion
}
