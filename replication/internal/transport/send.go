package transport

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/base/wire"
)

// The kinds of frames.
const (
	frameBatch byte = 1
	frameChunk byte = 2
	frameEnd   byte = 3 // no payload; from the sender: all chunks were sent; from the receiver: all were handled
)

// sender is the sending side of a connection. One goroutine uses it at a
// time.
type sender struct {
	t       *Transport
	conn    net.Conn
	release func() bool // stops the context.AfterFunc that closes conn
	// limited is nil unless the connection is subject to the bandwidth limit for snapshots. It is closed to abort a wait for
	// bandwidth.
	limited <-chan struct{}
}

// write sends one frame, in pieces of at most pieceBytes.
func (s *sender) write(frame []byte) error {
	for rest := frame; len(rest) > 0; { // each piece gets the full write timeout
		n := min(len(rest), pieceBytes)
		if s.limited != nil && !s.t.limiter.Wait(s.limited, n) {
			return net.ErrClosed
		}
		if err := s.writePiece(rest[:n]); err != nil {
			return err
		}
		rest = rest[n:]
	}
	s.t.stats.framesOut.Add(1)
	s.t.stats.bytesOut.Add(uint64(len(frame)))
	return nil
}

func (s *sender) writePiece(p []byte) error {
	if s.t.cfg.Fenced() {
		return ErrFenced
	}
	if err := s.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := s.conn.Write(p)
	return err
}

// sendEnd sends an end frame. The sender of a snapshot does so after the last chunk, and the receiver to confirm that it has
// handled all chunks.
func (s *sender) sendEnd() error {
	frame := wire.BeginFrame(nil)
	if err := wire.FinishFrame(frame, frameEnd); err != nil {
		return err
	}
	return s.write(frame)
}

func (s *sender) close() {
	s.release()
	s.conn.Close()
}

// messageConn sends batches of messages to one peer.
type messageConn struct {
	*sender
	dial     func() (*sender, error)
	writer   batchWriter
	opened   time.Time
	lastSent time.Time
	openings atomic.Uint32 // how often the connection was opened; any goroutine may read it
}

const (
	// idleTime is how long a connection must have been unused before the sender checks whether the peer has closed it. Two
	// followers rarely exchange messages, except for the votes that replace their leader. A vote sent on a closed connection would
	// be lost, and dragonboat would send nothing more for up to two seconds. idleTime is longer than the heartbeat interval, and
	// shorter than the silence of at least 250 ms that follows a leader's restart.
	idleTime = 200 * time.Millisecond
	// minReopenAge is the minimum age at which a failed connection is reopened immediately.
	minReopenAge = 500 * time.Millisecond
	// closeProbeTimeout is the timeout of the read that checks whether the peer has closed the connection. It can be short,
	// because the close would have arrived long before.
	closeProbeTimeout = time.Millisecond
)

func (c *messageConn) open() error {
	out, err := c.dial()
	if err != nil {
		return err
	}
	c.sender, c.writer = out, batchWriter{limit: out.t.cfg.MaxFrameBytes, send: out.write}
	c.opened, c.lastSent = time.Now(), time.Now()
	c.openings.Add(1)
	return nil
}

// reopen replaces the connection if the peer closed it while it was idle.
func (c *messageConn) reopen() error {
	idle := time.Since(c.lastSent)
	c.lastSent = time.Now()
	if idle < idleTime || c.conn.SetReadDeadline(c.lastSent.Add(closeProbeTimeout)) != nil {
		return nil
	}
	if _, err := c.conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	c.close()
	return c.open()
}

// Close implements raftio.IConnection.
func (c *messageConn) Close() { c.close() }

// SendMessageBatch implements raftio.IConnection. It retains nothing of the batch. After an error, dragonboat closes the
// connection.
func (c *messageConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	if err := c.reopen(); err != nil {
		return err
	}
	own := c.t.sendable(batch.Requests)
	c.t.stats.dropped.Add(uint64(len(batch.Requests) - len(own)))
	batch.Requests = c.t.withoutWithheldAcks(own)
	c.t.recordCommits(batch.Requests)
	dropped, err := c.writeBatch(batch)
	if c.wasReset(err) {
		if c.close(); c.open() == nil {
			dropped, err = c.writeBatch(batch) // Raft tolerates duplicate messages
		}
	}
	if err != nil {
		c.t.stats.dropped.Add(uint64(len(batch.Requests)))
		return err
	}
	c.t.stats.batchesOut.Add(1)
	for i := range batch.Requests {
		if entries := batch.Requests[i].Entries; len(entries) > 0 {
			c.t.stats.payloadOut.Add(uint64(commandBytes(entries)))
		}
	}
	if dropped > 0 {
		c.t.stats.dropped.Add(uint64(dropped))
		c.t.warn("raft messages could not be sent", c.conn, fmt.Errorf("%d messages do not fit into a frame", dropped))
	}
	return nil
}

func (c *messageConn) writeBatch(batch raftpb.MessageBatch) (dropped int, err error) {
	buf := c.t.buffers.Get().(*[]byte)
	kept, dropped, err := c.writer.write((*buf)[:0], batch)
	if cap(kept) <= maxPooledBytes {
		*buf = poison.Reset(kept)
		c.t.buffers.Put(buf)
	}
	return dropped, err
}

// wasReset reports whether a write failed in a way that a new connection may fix, as when a firewall drops its connection state.
// If the error were returned, dragonboat would send nothing for longer than an election timeout. That pause is accepted for a peer
// that is slow, or that closes each new connection.
func (c *messageConn) wasReset(err error) bool {
	return err != nil && !errors.Is(err, ErrFenced) && !errors.Is(err, os.ErrDeadlineExceeded) && time.Since(c.opened) >= minReopenAge
}

// sendable returns messages without those from isolated replicas, and without the proposals that Raft forwards from a follower to
// its leader. The confirmation of leadership relies on each node proposing only to the groups that it leads. It does not modify
// messages.
func (t *Transport) sendable(messages []raftpb.Message) []raftpb.Message {
	refused := func(m raftpb.Message) bool { return m.Type == raftpb.Propose || t.IsIsolated(m.ShardID, m.From) }
	if !slices.ContainsFunc(messages, refused) {
		return messages
	}
	return slices.DeleteFunc(slices.Clone(messages), refused)
}

// withoutWithheldAcks returns messages without the acknowledgements that Config.WithholdsAck rejects. It calls that function once
// for each acknowledgement, and does not modify messages.
func (t *Transport) withoutWithheldAcks(messages []raftpb.Message) []raftpb.Message {
	if t.cfg.WithholdsAck == nil {
		return messages
	}
	// Newest first: if only one acknowledgement passes, it should be the one that covers the most.
	for i := len(messages) - 1; i >= 0; i-- {
		if m := &messages[i]; m.Type == raftpb.ReplicateResp && !m.Reject && t.cfg.WithholdsAck(m.ShardID, m.From) {
			messages = slices.Concat(messages[:i], messages[i+1:])
		}
	}
	return messages
}

// pieceBytes is how much of a frame is written at once. It is small enough to pace a throttled transfer evenly, and to be written
// within the write timeout.
const pieceBytes = 256 << 10

// endTimeout is how long the sender of a snapshot waits for the receiver to handle the last chunks, which includes an fsync.
const endTimeout = 10 * time.Second

// snapshotConn sends one snapshot to one peer.
type snapshotConn struct {
	*sender
	buf    []byte
	failed bool
}

// SendChunk implements raftio.ISnapshotConnection. It waits for its share of the bandwidth, and retains nothing of the chunk.
func (c *snapshotConn) SendChunk(chunk raftpb.Chunk) error {
	err := c.send(chunk)
	c.failed = c.failed || err != nil
	return err
}

func (c *snapshotConn) send(chunk raftpb.Chunk) error {
	c.t.followers.noteSnapshotChunk(&chunk)
	c.buf = appendChunk(wire.BeginFrame(poison.Reset(c.buf)), &chunk)
	frame := c.buf
	if len(frame) > c.t.cfg.MaxFrameBytes {
		return &wire.FrameSizeError{Bytes: uint64(len(frame)), Limit: c.t.cfg.MaxFrameBytes}
	}
	if err := wire.FinishFrame(frame, frameChunk); err != nil {
		return err
	}
	if err := c.write(frame); err != nil {
		return err
	}
	c.t.stats.chunksOut.Add(1)
	c.t.stats.payloadOut.Add(uint64(len(chunk.Data)))
	c.t.stats.snapshotsOut.Add(uint64(len(chunk.Data)))
	return nil
}

// Close implements raftio.ISnapshotConnection. It waits until the peer has handled all chunks, because closing earlier may discard
// the last of them.
func (c *snapshotConn) Close() {
	if !c.failed {
		if err := c.end(); err != nil {
			c.t.warn("raft snapshot was not acknowledged", c.conn, err)
		}
	}
	c.close()
	c.t.sending.End(time.Now())
	<-c.t.snapshots
}

var errNoEnd = errors.New("peer responded with an unexpected frame")

// end sends the end frame, and waits for the receiver's confirmation.
func (c *snapshotConn) end() error {
	if err := c.sendEnd(); err != nil {
		return err
	}
	if err := c.conn.SetReadDeadline(time.Now().Add(endTimeout)); err != nil {
		return err
	}
	kind, _, err := wire.NewFrameReader(bufio.NewReader(c.conn), wire.FrameHeaderBytes).Next()
	if err == nil && kind != frameEnd {
		err = errNoEnd
	}
	return err
}
