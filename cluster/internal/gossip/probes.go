package gossip

import (
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// The types of memberlist's messages that matter here.
const (
	pingMessage     = 0
	ackMessage      = 2
	compoundMessage = 7
	crcMessage      = 12

	crcHeaderBytes = 5
)

// maxProbes bounds the pings that memberlist may be waiting for: one of its own, and the indirect pings that it has sent for
// other nodes within a probe interval.
const maxProbes = 256

// sequence is the part of a ping and of its answer that matters here. memberlist numbers its
// pings from 1.
type sequence struct{ SeqNo uint32 }

// pingNumber returns the number of a ping, and 0 for any other packet.
func pingNumber(packet []byte) uint32 {
	buf, _, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err == nil && len(buf) > crcHeaderBytes && buf[0] == crcMessage {
		buf = buf[crcHeaderBytes:]
	}
	if len(buf) > 1 && buf[0] == compoundMessage { // skip the count and the two-byte lengths, up to the first message
		buf = buf[min(2+2*int(buf[1]), len(buf)):]
	}
	var ping sequence
	if len(buf) == 0 || buf[0] != pingMessage || codec.NewDecoderBytes(buf[1:], &codec.MsgpackHandle{}).Decode(&ping) != nil {
		return 0
	}
	return ping.SeqNo
}

// acknowledge injects fake acknowledgments for the latest pings during shutdown. There is no other way to stop memberlist from
// waiting for them, which can take eight probe intervals. The transport must already be refusing new packets.
func (t *transport) acknowledge() {
	timeout := time.After(time.Second) // in case memberlist never started, and does not read packets
	for number := t.lastPing; number > 0 && t.lastPing-number < maxProbes; number-- {
		var ack []byte
		if err := codec.NewEncoderBytes(&ack, &codec.MsgpackHandle{}).Encode(sequence{number}); err != nil {
			return
		}
		buf, _ := memberlist.AddLabelHeaderToPacket(append([]byte{ackMessage}, ack...), t.label)
		select {
		case t.packets <- &memberlist.Packet{Buf: buf, From: address(""), Timestamp: time.Now()}:
		case <-timeout:
			return
		}
	}
}
