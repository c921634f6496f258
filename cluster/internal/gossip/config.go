package gossip

import (
	"log/slog"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
)

// Kind is the mux connection kind for gossip.
const Kind = mux.KindGossip

// Config configures a Gossip. Logger and Clock must be set.
type Config struct {
	Network mux.Network

	NodeID    string
	Boot      uint64 // rises with each start of the node
	Advertise string // the address at which peers reach the node, in the form that Network.Dial accepts
	ClusterID string // nodes with a different cluster ID are ignored

	// ProtocolMin and ProtocolMax are the range of inter-node protocol versions that this node supports.
	// Nodes whose ranges do not overlap ignore each other.
	ProtocolMin, ProtocolMax uint16

	// Seeds returns the addresses of nodes that should be gossip members. Any that are missing are contacted every few seconds.
	// It must not block.
	Seeds func() []string

	Logger *slog.Logger
	Clock  base.Clock
}

const (
	// probeInterval is how often a node probes one other member. The other intervals of
	// the protocol are fractions or multiples of it.
	probeInterval = time.Second
	// packetBytes is the maximum size of a memberlist packet. Packets travel over TCP, so no MTU applies, but a larger packet
	// would lose more messages when it is dropped.
	packetBytes = 8 << 10
	// streamTimeout bounds a full state exchange with one peer.
	streamTimeout = 5 * time.Second
)

// memberlistConfig returns the configuration of memberlist. It does not compress: the
// messages are small.
func (g *Gossip) memberlistConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name, c.Label, c.Transport = g.name, g.cfg.ClusterID, g.transport
	c.BindPort, c.AdvertisePort = placeholderPort, placeholderPort // never bound
	c.TCPTimeout = streamTimeout
	c.ProbeInterval, c.ProbeTimeout = probeInterval, probeInterval/2
	c.SuspicionMult = 5
	c.GossipInterval = probeInterval / 5
	c.PushPullInterval = 15 * probeInterval
	c.GossipToTheDeadTime = 60 * probeInterval
	c.EnableCompression = false
	c.HandoffQueueDepth = 4096
	c.UDPBufferSize = packetBytes
	c.LogOutput = &g.log
	d := delegate{g}
	c.Delegate, c.Events, c.Alive, c.Ping = d, d, d, d
	return c
}
