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

// ClusterNetwork is a Network that refuses connections from nodes of other clusters. A node that has
// lost its disk may have founded another cluster at its address, with replicas of the same numbers,
// which must not get messages of the old one. So each connection begins with the tag of the cluster of
// the node that opens it: a hash of the cluster id, 8 bytes, 0 for a node that is in no cluster yet.
type ClusterNetwork struct {
	mux.Network
	Logger *slog.Logger

	tag     atomic.Uint64
	refused atomic.Int64 // when a connection was refused last, in Unix seconds
}

// errOtherCluster is what a refused node is told.
var errOtherCluster = fmt.Errorf("%w: %s", base.ErrInvalid, base.OfAnotherCluster)

// ErrOtherCluster is the cause of a CallError if the node at the address belongs to another cluster.
var ErrOtherCluster = errors.New(base.OfAnotherCluster)

// refusalError returns the cause of a CallError for the reason that a node has sent with Refuse. That is no answer to a call,
// so the cause does not match the sentinel of the reason.
func refusalError(reason error) error {
	if errors.Is(reason, base.ErrInvalid) { // as only errOtherCluster is
		return fmt.Errorf("%w: %w", base.ErrUnavailable, ErrOtherCluster)
	}
	return fmt.Errorf("%w: %v", base.ErrUnavailable, reason)
}

// errNoCluster is what members are told by a node that is about to join, such as one with a new disk.
var errNoCluster = fmt.Errorf("%w: the node at this address has not joined a cluster yet", base.ErrUnavailable)

// refusalLogInterval is the least time between log lines, in seconds: refused nodes try again at once.
const refusalLogInterval = 10

// tagTimeout bounds the wait for the tag of a connection.
const tagTimeout = 5 * time.Second

// SetCluster sets the cluster of this node; "" is none.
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
