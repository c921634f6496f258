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
	buf = wire.AppendUint64(append(buf, pieceEnd, answerVersion), e.Entries)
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
	if v := r.Byte(); v != answerVersion {
		r.Fail("end marker of version %d, expected %d", v, answerVersion)
	}
	end = &StreamSummary{Entries: r.Uint64(), Bytes: r.Uint64()}
	r.Fixed(end.Digest[:])
	return nil, end, closeAnswer(r, "export")
}

// ShardState is what a node has of a shard in its part of a cluster snapshot.
type ShardState struct {
	Shard      base.ShardID
	Group      base.GroupID // that the shard belongs to there
	Applied    uint64       // index of the newest entry that the group has applied
	Clock      base.Version
	LeaderNode string // of the group; "" = none, as far as is known
	Term       uint64 // in which it leads
}

// Before reports whether a state is older than another one of the same shard.
func (s *ShardState) Before(other *ShardState) bool {
	if s.Group != other.Group {
		return s.Group.Before(other.Group)
	}
	return s.Applied < other.Applied
}

// AppendShardStates appends the states as AppendStatus does, with the shard in the place of the group,
// and the group, if it has several shards, in that of the replica.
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

// maxSnapshotNodes is far more than a cluster has.
const maxSnapshotNodes = 1 << 16

// AppendNodes appends the names of the nodes that take part in a snapshot. They have the version of their request.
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
