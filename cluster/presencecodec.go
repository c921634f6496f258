package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// probeResponse is a node's response to a liveness probe.
//
//	version  1 byte, presenceVersion
//	started  8 bytes, Unix time in microseconds
//	serving  1 byte, 0 or 1
//	labels   a count, then a name and a value for each, ordered by name
type probeResponse struct {
	Started time.Time
	Serving bool
	Labels  map[string]string
}

const presenceVersion = 1

// Append appends the encoded presence to buf.
func (p probeResponse) Append(buf []byte) []byte {
	serving := byte(0)
	if p.Serving {
		serving = 1
	}
	buf = append(wire.AppendUint64(append(buf, presenceVersion), uint64(p.Started.UnixMicro())), serving)
	return wire.AppendList(buf, slices.Sorted(maps.Keys(p.Labels)), func(buf []byte, name string) []byte {
		return wire.AppendString(wire.AppendString(buf, name), p.Labels[name])
	})
}

// decodePresence is the inverse of Append. Errors wrap wire.ErrMalformed.
func decodePresence(buf []byte) (p probeResponse, err error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != presenceVersion {
		r.Fail("presence version %d", v)
	}
	p.Started, p.Serving = time.UnixMicro(int64(r.Uint64())).UTC(), r.Number(1) == 1
	for range r.Count(base.MaxLabels, 2) {
		if p.Labels == nil {
			p.Labels = map[string]string{}
		}
		name := r.String(base.MaxLabelNameBytes)
		p.Labels[name] = r.String(base.MaxLabelValueBytes)
	}
	return p, r.Close()
}
