package peer

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/distributedcache/cache/internal/mux"
)

// Kind is the kind of the connections between nodes that carry requests.
const Kind = mux.KindCalls

// Handler answers the requests of other nodes. It is called from several
// goroutines at once, and defines the method numbers.
type Handler interface {
	// Serve answers one request. ctx carries the caller's deadline and ends
	// when the caller gives up or is gone, and at the latest when Serve
	// returns. The answer belongs to the server from then on.
	Serve(ctx context.Context, method uint8, request []byte) ([]byte, error)
	// Stream answers in pieces. send copies the piece, and blocks while the
	// caller is slower; once it fails it fails for ever. A piece has at most
	// MaxMessageBytes; 64 to 256 KiB are a good size. The rest is as with
	// Serve.
	Stream(ctx context.Context, method uint8, request []byte, send func(piece []byte) error) error
}

// DefaultMaxMessageBytes holds the largest command and the largest page of a scan
// with room to spare.
const DefaultMaxMessageBytes = 24 << 20

// Config is what a Pool and a Server need to know. It should be the same on
// all nodes. Zero values stand for the defaults.
type Config struct {
	Network mux.Network
	Logger  *slog.Logger // nil discards

	// MaxMessageBytes limits a request, an answer and a piece of a stream.
	MaxMessageBytes int
	// MaxInFlight limits the calls that wait for an answer of one peer, and
	// on the serving side those that one connection has running: 1024, which is
	// several times what saturates a node.
	MaxInFlight int
	// Concurrency limits the handlers that a server runs at once for calls: 4096.
	// They mostly wait, for the raft log or for other nodes.
	Concurrency int
	// MaxStreams limits the answers in pieces that a pool gets from one peer at
	// once, as each may hold a snapshot of the store open: 64. A server gives four
	// times as many in all.
	MaxStreams int
	// MaxPeers limits the addresses that a pool remembers: 1024.
	MaxPeers int

	// DialTimeout bounds the opening of a channel, handshakes included: 1 s.
	DialTimeout time.Duration
	// Heartbeat is how often a channel is checked: 400 ms.
	Heartbeat time.Duration
	// DeadAfter is how long a peer may send nothing before the channel ends: 1.5 s.
	// With less than three heartbeats a short pause of a process would end channels.
	DeadAfter time.Duration
	// IdleTimeout is how long a channel without calls stays open: 5 minutes.
	IdleTimeout time.Duration
	// AnyNodeAge ends a channel to an address that is no mux.Target, since it may lead to the wrong node. 0 is no such limit.
	AnyNodeAge time.Duration
	// MaxBackoff bounds the pause after a failure to connect, in which all
	// calls fail at once: 200 ms. After a partition a node has to be reached again as
	// fast as raft reaches it, or it leads shards that others cannot use.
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
