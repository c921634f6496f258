package transport

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// StreamSummary describes the stream of an exported shard.
type StreamSummary struct {
	Entries, Bytes uint64
	Digest         [32]byte
}

// The first byte of each piece of an export.
const (
	pieceData = 0 // followed by data of the stream
	pieceEnd  = 1 // followed by the StreamSummary; the last piece
)

// BeginStreamPiece begins a piece that is followed by data.
func BeginStreamPiece(buf []byte) []byte { return append(buf, pieceData) }

// AppendEnd appends the last piece: kind u8 | version u8 | entries u64 | bytes u64 | digest 32
// bytes.
func (e *StreamSummary) AppendEnd(buf []byte) []byte {
	buf = wire.AppendUint64(append(buf, pieceEnd, responseVersion), e.Entries)
	return append(wire.AppendUint64(buf, e.Bytes), e.Digest[:]...)
}

// DecodeStreamPiece returns the data of a piece, which aliases buf, or the summary if it is the
// last.
func DecodeStreamPiece(buf []byte) (data []byte, end *StreamSummary, err error) {
	if len(buf) > 0 && buf[0] == pieceData {
		return buf[1:], nil, nil
	}
	r := wire.NewReader(buf)
	if kind := r.Byte(); kind != pieceEnd {
		r.Fail("piece of kind %d", kind)
	}
	if v := r.Byte(); v != responseVersion {
		r.Fail("end marker of version %d, expected %d", v, responseVersion)
	}
	end = &StreamSummary{Entries: r.Uint64(), Bytes: r.Uint64()}
	r.Fixed(end.Digest[:])
	return nil, end, closeResponse(r, "export")
}

// ShardState describes one shard in a node's part of a cluster snapshot.
type ShardState struct {
	Shard      base.ShardID
	Group      base.GroupID // the group that owns the shard on that node
	Applied    uint64       // index of the newest entry that the group has applied
	Clock      base.Version
	LeaderNode string // the node that leads the group; "" if none is known
	Term       uint64 // the term of that leader
}

// Before reports whether s is older than other, which must be a state of the same shard.
func (s *ShardState) Before(other *ShardState) bool {
	if s.Group != other.Group {
		return s.Group.Before(other.Group)
	}
	return s.Applied < other.Applied
}

// AppendShardStates appends the states in the format of AppendStatus. The Group field holds the shard. The Replica field holds
// the group if that is a multi-shard group, and 0 if the group has the same number as its only shard.
func AppendShardStates(buf []byte, states []ShardState) []byte {
	all := make([]ReplicaStatus, len(states))
	for i, s := range states {
		all[i] = ReplicaStatus{Group: base.GroupID(s.Shard), Applied: s.Applied, Clock: s.Clock, LeaderNode: s.LeaderNode, Term: s.Term}
		if s.Group >= base.FirstGroup {
			all[i].Replica = uint64(s.Group)
		}
	}
	return AppendStatus(buf, all)
}

// DecodeShardStates is the inverse of AppendShardStates.
func DecodeShardStates(buf []byte) ([]ShardState, error) {
	all, err := DecodeStatus(buf)
	states := make([]ShardState, len(all))
	for i, s := range all {
		states[i] = ShardState{Shard: base.ShardID(s.Group), Group: s.Group, Applied: s.Applied, Clock: s.Clock, LeaderNode: s.LeaderNode, Term: s.Term}
		if s.Replica == 0 {
			continue
		}
		if s.Replica < uint64(base.FirstGroup) || s.Replica > uint64(base.LastGroup) {
			return nil, fmt.Errorf("%w: shard states from another node: %d is not a multi-shard group", base.ErrUnavailable, s.Replica)
		}
		states[i].Group = base.GroupID(s.Replica)
	}
	return states, err
}

// maxSnapshotNodes bounds the decoded list of nodes. It is far more than any cluster has.
const maxSnapshotNodes = 1 << 16

// AppendNodes appends the names of the nodes that take part in a snapshot. The list has no version byte, because the version
// of the enclosing request covers it.
func AppendNodes(buf []byte, nodes []string) []byte {
	return wire.AppendList(buf, nodes, wire.AppendString)
}

// DecodeNodes is the inverse of AppendNodes. The error wraps base.ErrInvalid.
func DecodeNodes(buf []byte) ([]string, error) {
	r := wire.NewReader(buf)
	nodes := wire.ReadList(r, maxSnapshotNodes, 1, func(r *wire.Reader) string { return r.String(maxNodeBytes) })
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: nodes of a snapshot: %w", base.ErrInvalid, err)
	}
	return nodes, nil
}
