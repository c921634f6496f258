package gossip

import (
	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base/wire"
)

// Meta is the metadata that a node publishes about itself. Other nodes may see an outdated value.
type Meta struct {
	CatalogEpoch  uint64 // the epoch of the node's cached catalog
	RefusesToLead bool   // the node refuses to lead
	Full          bool   // its disk is too full for writes
	RequestsFull  bool   // request IDs have used up their space on the node; set only from cluster format 9 on
	Withdrawn     bool   // its disk hangs, and other nodes lead all its groups
	Calls         uint16 // its call rate, as a level of CallMeter
	// Lacking is the number of under-replicated shards. Only the leader of the catalog sets it. The encoding caps it at maxLacking.
	Lacking uint16
}

// announcement is the wire form of Meta, together with the fields that are fixed while the node runs.
//
//	version  1 byte, metaVersion
//	cluster  8 bytes, a hash of the cluster id
//	protocol 4 bytes, the least and the greatest version
//	epoch    8 bytes, of the catalog
//	flags    1 byte
//	calls    2 bytes
//	lacking  2 bytes, with the highest bit set unless it is 0
//	id       1 byte of length, and the node id
type announcement struct {
	cluster                  uint64
	protocolMin, protocolMax uint16
	id                       string
	Meta
}

const (
	metaVersion = 1
	// maxNodeIDBytes matches the limit of a data directory's node ID. It keeps an announcement well below 512 bytes, above
	// which memberlist panics.
	maxNodeIDBytes = 128

	lackingMark = 1 << 15
	maxLacking  = lackingMark - 1

	flagWithdrawn = 1 << 0 // releases with formats up to 2 accept this bit, but neither set nor read it
	flagDraining  = 1 << 1
	flagFull      = 1 << 2
	flagRequests  = 1 << 3
	knownFlags    = flagWithdrawn | flagDraining | flagFull | flagRequests
)

// clusterHash stands for a cluster id in an announcement.
func clusterHash(id string) uint64 { return xxhash.Sum64String(id) }

// append appends the announcement to buf.
func (a *announcement) append(buf []byte) []byte {
	flags := byte(0)
	if a.RefusesToLead {
		flags |= flagDraining
	}
	if a.Withdrawn {
		flags |= flagWithdrawn
	}
	if a.Full {
		flags |= flagFull
	}
	if a.RequestsFull {
		flags |= flagRequests
	}
	buf = wire.AppendUint64(append(buf, metaVersion), a.cluster)
	buf = wire.AppendUint32(buf, uint32(a.protocolMin)<<16|uint32(a.protocolMax))
	buf = append(wire.AppendUint64(buf, a.CatalogEpoch), flags)
	lacking := min(uint32(a.Lacking), maxLacking)
	if lacking > 0 {
		lacking |= lackingMark
	}
	return wire.AppendString(wire.AppendUint32(buf, uint32(a.Calls)<<16|lacking), a.id)
}

// decodeAnnouncement reads what append wrote. Errors wrap wire.ErrMalformed.
// A later release may add fields only under a new version number, which this release rejects. It must therefore not send
// that version until all nodes understand it.
func decodeAnnouncement(buf []byte) (a announcement, err error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != metaVersion {
		r.Fail("metadata of version %d", v)
	}
	a.cluster = r.Uint64()
	protocol := r.Uint32()
	a.protocolMin, a.protocolMax = uint16(protocol>>16), uint16(protocol)
	a.CatalogEpoch = r.Uint64()
	flags := r.Byte()
	a.RefusesToLead, a.Full, a.Withdrawn = flags&flagDraining != 0, flags&flagFull != 0, flags&flagWithdrawn != 0
	a.RequestsFull = flags&flagRequests != 0
	counts := r.Uint32()
	a.Calls = uint16(counts >> 16)
	if counts&lackingMark != 0 {
		a.Lacking = uint16(counts) & maxLacking
	}
	a.id = r.String(maxNodeIDBytes)
	if flags&^knownFlags != 0 {
		r.Fail("unknown flags %x", flags)
	}
	return a, r.Close()
}
