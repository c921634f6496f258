package gossip

import (
	"maps"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Offset is how far the clock of another node is ahead of ours.
type Offset struct {
	Offset      time.Duration
	Uncertainty time.Duration // the possible error in either direction: half of the round trip
	At          time.Time     // when it was measured, by our clock
	RoundTrip   time.Duration // that of the latest ping, even if Offset comes from an earlier, more precise one
	Fastest     time.Duration // the shortest round trip of all pings, which reflects distance rather than load
}

const (
	clockVersion = 1
	// offsetMaxAge is how long a measurement is kept.
	offsetMaxAge = time.Hour
	// driftPerSecond is how much a measurement's uncertainty grows per second of age. Computer clocks drift by at most a
	// tenth of that.
	driftPerSecond = time.Millisecond
)

// appendClock appends the payload of a ping response: a version byte and the local Unix time in microseconds.
func appendClock(buf []byte, now time.Time) []byte {
	return wire.AppendUint64(append(buf, clockVersion), uint64(now.UnixMicro()))
}

// decodeClock reads what appendClock wrote.
func decodeClock(buf []byte) (time.Time, bool) {
	r := wire.NewReader(buf)
	version, micros := r.Byte(), r.Uint64()
	return time.UnixMicro(int64(micros)), r.Close() == nil && version == clockVersion
}

// measure computes the offset from a ping response that arrived at now. The remote clock may have been read at any moment of the
// round trip.
func measure(remote, now time.Time, roundTrip time.Duration) Offset {
	half := max(roundTrip, 0) / 2
	return Offset{Offset: remote.Sub(now.Add(-half)), Uncertainty: half, At: now, RoundTrip: 2 * half}
}

// better returns which of two measurements of a clock to keep. It prefers the newer one, unless the two are consistent and the
// older one is more precise even after allowing for drift.
func better(older, newer Offset) Offset {
	grown := older.Uncertainty + time.Duration(newer.At.Sub(older.At).Seconds()*float64(driftPerSecond))
	apart := (newer.Offset - older.Offset).Abs() > grown+newer.Uncertainty
	if apart || newer.Uncertainty <= grown || newer.At.Before(older.At) {
		return newer
	}
	older.RoundTrip = newer.RoundTrip
	return older
}

// clocks has the offsets of the other nodes.
type clocks struct {
	now base.Clock

	mu      sync.Mutex
	offsets map[string]Offset // by node ID; entries expire after offsetMaxAge
}

// add records the clock reading in a ping response from node id.
func (c *clocks) add(id string, roundTrip time.Duration, payload []byte) {
	remote, ok := decodeClock(payload)
	if !ok {
		return
	}
	found := measure(remote, c.now(), roundTrip)
	c.mu.Lock()
	defer c.mu.Unlock()
	found.Fastest = roundTrip
	if older, ok := c.offsets[id]; ok {
		found = better(older, found)
		found.Fastest = min(older.Fastest, roundTrip)
	}
	c.offsets[id] = found
	maps.DeleteFunc(c.offsets, func(_ string, o Offset) bool { return found.At.Sub(o.At) > offsetMaxAge })
}

// all returns a copy of the offsets.
func (c *clocks) all() map[string]Offset {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.offsets)
}
