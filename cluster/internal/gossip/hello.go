package gossip

import (
	"fmt"
	"io"

	"github.com/distributedcache/cache/internal/base/wire"
)

// The kinds of frames. The first on a connection is a hello, which says what
// the connection is for.
const (
	frameHelloPackets byte = 1 // payload: version, advertised address of the sender
	frameHelloStream  byte = 2 // payload: version; memberlist's bytes follow
	framePacket       byte = 3 // payload: a packet of memberlist
	frameAck          byte = 4 // the answer to packets: they were read; no payload
)

const (
	helloVersion = 1
	// maxFrameBytes is the frame size limit, which equals the maximum size of a UDP packet.
	maxFrameBytes = 64 << 10
	// maxHelloBytes is large enough for a hello with the longest address.
	maxHelloBytes = wire.FrameHeaderBytes + 8 + maxAddressBytes
)

// hello is the first frame of a connection.
type hello struct {
	kind byte
	from string // the sender's advertised address; set only for frameHelloPackets
}

func (h hello) frame() []byte {
	buf := append(wire.BeginFrame(nil), helloVersion)
	if h.kind == frameHelloPackets {
		buf = wire.AppendString(buf, h.from)
	}
	return finish(buf, h.kind)
}

// finish fills in the header of a frame that wire.BeginFrame has started.
func finish(frame []byte, kind byte) []byte {
	if err := wire.FinishFrame(frame, kind); err != nil {
		panic(err) // only possible for a frame of a gigabyte, and gossip frames are short
	}
	return frame
}

// readHello reads a hello and nothing beyond it.
func readHello(from io.Reader) (h hello, err error) {
	kind, payload, err := wire.NewFrameReader(from, maxHelloBytes).Next()
	if err != nil {
		return hello{}, err
	}
	h.kind = kind
	r := wire.NewReader(payload)
	if v := r.Byte(); v != helloVersion {
		r.Fail("hello of version %d", v)
	}
	switch kind {
	case frameHelloPackets:
		if h.from = r.String(maxAddressBytes); !validAddress(h.from) {
			r.Fail("no address in a hello")
		}
	case frameHelloStream:
	default:
		r.Fail("frame of kind %d for a hello", kind)
	}
	if err := r.Close(); err != nil {
		return hello{}, fmt.Errorf("hello: %w", err)
	}
	return h, nil
}
