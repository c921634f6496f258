package peer

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/distributedcache/cache/internal/mux"
)

// Kind is the mux connection kind for requests between nodes.
const Kind = mux.KindCalls

// Handler answers the requests of other nodes. It is called from several
// goroutines at once, and defines the method numbers.
type Handler interface {
	// Serve answers one request. ctx has the caller's deadline. It is canceled when the caller gives up or disconnects, and at
	// the latest when Serve returns. The server takes ownership of the returned slice.
	Serve(ctx context.Context, method uint8, request []byte) ([]byte, error)
	// Stream answers a request with a sequence of pieces. send copies the piece, and blocks while the caller is not keeping up.
	// Once send has failed, all later calls fail too. A piece may have up to MaxMessageBytes, and 64 to 256 KiB works well.
	// ctx behaves as in Serve.
	Stream(ctx context.Context, method uint8, request []byte, send func(piece []byte) error) error
}

// DefaultMaxMessageBytes holds the largest command and the largest page of a scan
// with room to spare.
const DefaultMaxMessageBytes = 24 << 20

// Config configures a Pool or a Server. It should be the same on all nodes. Zero values select the defaults.
type Config struct {
	Network mux.Network
	Logger  *slog.Logger // nil discards

	// MaxMessageBytes limits a request, an answer and a piece of a stream.
	MaxMessageBytes int
	// MaxInFlight limits a client's pending calls to one peer, and the calls that a server runs for one connection.
	// The default is 1024, several times what saturates a node.
	MaxInFlight int
	// Concurrency limits the call handlers that a server runs at once. The default is 4096, since handlers mostly wait for the
	// Raft log or for other nodes.
	Concurrency int
	// MaxStreams limits a pool's concurrent streamed responses from one peer, since each may keep a store snapshot open.
	// The default is 64. A server allows four times as many in total.
	MaxStreams int
	// MaxPeers limits the addresses that a pool remembers. The default is 1024.
	MaxPeers int

	// DialTimeout bounds the opening of a channel, including handshakes. The default is 1 s.
	DialTimeout time.Duration
	// Heartbeat is how often a channel is pinged. The default is 400 ms.
	Heartbeat time.Duration
	// DeadAfter is how long a peer may be silent before its channel is closed. The default is 1.5 s. With less than three
	// heartbeats, a short process pause would close channels.
	DeadAfter time.Duration
	// IdleTimeout is how long a channel without calls stays open. The default is 5 minutes.
	IdleTimeout time.Duration
	// AnyNodeAge limits the lifetime of a channel to a plain address, one without the node ID of a mux.Target, because the name
	// may later resolve to another node. 0 means no limit.
	AnyNodeAge time.Duration
	// MaxBackoff bounds the pause after a failed connection attempt, during which calls fail immediately. The default is 200 ms.
	// After a partition, calls must reach a node as soon as Raft does. Otherwise it could lead shards that others cannot use.
	MaxBackoff time.Duration
}

// maxMessageLimit keeps the limit of messages far below what a frame can have.
const maxMessageLimit = 256 << 20

func (c Config) withDefaults() Config {
	c.MaxMessageBytes = min(cmp.Or(c.MaxMessageBytes, DefaultMaxMessageBytes), maxMessageLimit)
	c.MaxInFlight = cmp.Or(c.MaxInFlight, 1024)
	c.Concurrency = cmp.Or(c.Concurrency, 4096)
	c.MaxStreams = cmp.Or(c.MaxStreams, 64)
	c.MaxPeers = cmp.Or(c.MaxPeers, 1024)
	c.DialTimeout = cmp.Or(c.DialTimeout, time.Second)
	c.Heartbeat = cmp.Or(c.Heartbeat, 400*time.Millisecond)
	c.DeadAfter = cmp.Or(c.DeadAfter, 1500*time.Millisecond)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 5*time.Minute)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, defaultMaxBackoff)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}
