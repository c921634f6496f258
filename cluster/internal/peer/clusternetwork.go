package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
)

// ClusterNetwork is a Network that refuses connections from nodes of other clusters. A node that has lost its disk may have
// bootstrapped another cluster at the same address, with the same replica IDs, and must not receive the old cluster's messages.
// Each connection therefore starts with the dialing node's cluster tag: an 8-byte hash of its cluster ID, or 0 if it has no
// cluster yet.
type ClusterNetwork struct {
	mux.Network
	Logger *slog.Logger

	tag     atomic.Uint64
	refused atomic.Int64 // when a connection was refused last, in Unix seconds
}

// errOtherCluster is the refusal that is sent to a node of another cluster.
var errOtherCluster = fmt.Errorf("%w: %s", base.ErrInvalid, base.WrongClusterMessage)

// ErrOtherCluster is the cause of a CallError if the node at the address belongs to another cluster.
var ErrOtherCluster = errors.New(base.WrongClusterMessage)

// refusalError converts the reason that a node sent with Refuse into the cause of a CallError. A refusal is not a handler's
// response, so the result matches base.ErrUnavailable, and not the reason's own sentinel.
func refusalError(reason error) error {
	if errors.Is(reason, base.ErrInvalid) { // errOtherCluster is the only refusal that wraps ErrInvalid
		return fmt.Errorf("%w: %w", base.ErrUnavailable, ErrOtherCluster)
	}
	return fmt.Errorf("%w: %v", base.ErrUnavailable, reason)
}

// errNoCluster is the refusal that a node sends to members before it has joined, for example after its disk was replaced.
var errNoCluster = fmt.Errorf("%w: the node at this address has not joined a cluster yet", base.ErrUnavailable)

// refusalLogInterval is the least time between log lines, in seconds: refused nodes try again at once.
const refusalLogInterval = 10

// tagTimeout bounds the wait for the tag of a connection.
const tagTimeout = 5 * time.Second

// SetCluster sets the ID of this node's cluster. An empty ID is ignored.
func (n *ClusterNetwork) SetCluster(cluster string) {
	if cluster != "" {
		n.tag.Store(xxhash.Sum64String(cluster) | 1)
	}
}

// Dial implements mux.Network.
func (n *ClusterNetwork) Dial(ctx context.Context, addr string, kind byte) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, addr, kind)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(binary.BigEndian.AppendUint64(nil, n.tag.Load())); err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: %w", base.ErrUnavailable, err)
	}
	return conn, nil
}

// Serve implements mux.Network.
func (n *ClusterNetwork) Serve(kind byte, handle func(net.Conn)) (stop func(), err error) {
	return n.Network.Serve(kind, func(conn net.Conn) {
		var buf [8]byte
		_ = conn.SetReadDeadline(time.Now().Add(tagTimeout))
		if _, err := io.ReadFull(conn, buf[:]); err != nil {
			return
		}
		_ = conn.SetReadDeadline(time.Time{})
		tag, own, reason := binary.BigEndian.Uint64(buf[:]), n.tag.Load(), errOtherCluster
		switch now := time.Now().Unix(); {
		case tag == own || tag == 0:
			handle(conn)
			return
		case own == 0:
			reason = errNoCluster
		case now-n.refused.Swap(now) > refusalLogInterval:
			n.Logger.Warn("rejected a connection from a node of another cluster", "from", conn.RemoteAddr())
		}
		if kind == Kind {
			Refuse(conn, reason)
		}
	})
}
