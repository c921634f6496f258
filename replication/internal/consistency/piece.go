package consistency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

const (
	// pieceItems and pieceBytes bound a piece, so that a replica reads it in about 30 ms.
	pieceItems = 1 << 15
	pieceBytes = 4 << 20
	// readyTimeout is how long a node may take to confirm that it expects the marker.
	readyTimeout = 3 * time.Second
	// pieceTimeout bounds the comparison of one piece, and thus how far a replica may lag and still take part.
	pieceTimeout = 20 * time.Second
	// replicaCheckInterval is how often a node that waits for a marker checks that its replica is still running.
	replicaCheckInterval = 250 * time.Millisecond
)

var (
	errNotReady           = fmt.Errorf("%w: the node is not responding", base.ErrUnavailable)
	errLate               = fmt.Errorf("%w: the replica lags behind, or reads too slowly", base.ErrUnavailable)
	errMoving             = fmt.Errorf("%w: the replica is receiving a snapshot or changing groups", base.ErrUnavailable)
	errNoReplica          = fmt.Errorf("%w: the replica is not running or is waiting for a snapshot", base.ErrUnavailable)
	errUnsupportedVersion = fmt.Errorf("%w: the node's version does not support replica comparison", base.ErrInvalid)
)

// HandleDigest serves a request of the kind transport.Digest. It sends one byte once it expects the marker, and then the answer.
func (c *Checker) HandleDigest(ctx context.Context, q *transport.Request, send func([]byte) error) error {
	p, err := decodePiece(q.Bytes)
	if err != nil {
		return err
	}
	reached, forget, err := c.Markers.expect(q.ID)
	if err != nil {
		return err
	}
	defer forget()
	if err := send([]byte{formatVersion}); err != nil {
		return err
	}
	state := c.awaitMarker(ctx, q.Shard, reached)
	digest, err := state.digest(q.Shard, p)
	if err != nil {
		return err
	}
	return send(answer{state.at, digest}.encode())
}

// awaitMarker waits until the replica has applied the marker. It gives up early if the replica is removed, since that replica gets no
// further entries.
func (c *Checker) awaitMarker(ctx context.Context, shard base.ShardID, reached <-chan marked) marked {
	for range pieceTimeout / replicaCheckInterval {
		select {
		case state := <-reached:
			return state
		case <-ctx.Done():
			return marked{err: base.ContextEndedError(ctx)}
		case <-c.closed:
			return marked{err: base.ErrClosed}
		case <-time.After(replicaCheckInterval):
			if !c.cfg.Runs(shard) {
				return marked{err: errNoReplica}
			}
		}
	}
	return marked{err: errLate}
}

// digest computes the digest of a piece, and closes the snapshot.
func (m marked) digest(shard base.ShardID, p piece) (storage.Digest, error) {
	if m.err != nil {
		return storage.Digest{}, m.err
	}
	defer m.snap.Close()
	if owner, err := kvfsm.OwnerIn(m.snap, shard); err != nil || owner != m.at.group { // the shard has changed groups
		return storage.Digest{}, cmp.Or(err, errMoving)
	}
	return m.snap.Digest(shard, p.after, p.items, p.bytes)
}

// reply is the answer of a node, or the error that explains why there is none.
type reply struct {
	node string
	answer
	err error
}

// ask gets the digests of a piece from some nodes, all as of one log position. It returns an error only if proposing the marker
// fails; the errors of single nodes are in their replies.
func (c *Checker) ask(ctx context.Context, shard base.ShardID, nodes []string, p piece) ([]reply, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, pieceTimeout, errLate)
	defer cancel()
	q := transport.Request{Kind: transport.Digest, Shard: shard, ID: base.NewRequestID(), Bytes: p.encode()}
	replies := make([]reply, len(nodes))
	var ready, done sync.WaitGroup
	ready.Add(len(nodes))
	for i, node := range nodes {
		done.Go(func() { replies[i] = c.askNode(ctx, node, q.Append(nil), sync.OnceFunc(ready.Done)) })
	}
	ready.Wait()
	err := c.cfg.DropRecords(ctx, shard, []base.RequestID{q.ID})
	if err != nil {
		cancel()
	}
	done.Wait()
	keepEarliest(replies)
	return replies, err
}

// askNode requests a digest from one node. It calls ready when the node expects the marker, or has failed.
func (c *Checker) askNode(ctx context.Context, node string, request []byte, ready func()) reply {
	defer ready()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(readyTimeout, func() { cancel(errNotReady) })
	defer silence.Stop()
	r := reply{node: node}
	err := c.cfg.Router.Stream(ctx, node, request, func(sent []byte) error {
		silence.Stop()
		ready()
		r.answer, r.err = decodeAnswer(sent) // the last message, which has the digest, overwrites the result of the first
		return nil
	})
	switch {
	case errors.Is(err, base.ErrInvalid):
		r.err = errUnsupportedVersion
	case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded): // the dial has timed out
		r.err = errNotReady
	case err != nil || r.at.index == 0:
		r.err = cmp.Or(context.Cause(ctx), err, r.err, errNotReady)
	}
	return r
}

// keepEarliest turns the replies from later log positions into errors. A marker may be in the log twice, and a replica that receives
// a snapshot transfer may miss the first one.
func keepEarliest(replies []reply) {
	for i := range replies {
		for _, other := range replies {
			if replies[i].err == nil && other.err == nil && other.at.compare(replies[i].at) < 0 {
				replies[i].err = errMoving
			}
		}
	}
}
