package transport

import (
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// requestVersion is the first byte of every encoded request: the version of its format.
const requestVersion = 1

// RequestKind is the kind of a request. The numbers are part of the format.
type RequestKind uint8

const (
	// Propose asks the leader of Group to commit and apply the log entry in Bytes. The response has the entry's results.
	Propose RequestKind = iota + 1
	// Barrier returns once the leader of Group has confirmed its leadership.
	Barrier
	// Get reads Keys. The response is a Page.
	Get
	// Scan reads Range on Shards. The response is a stream of Pages.
	Scan
	// TxnOutcome asks the anchor Shard for its decision about the transaction ID.
	TxnOutcome
	// FindRequest asks Shard for the stored result of the request ID. The response is empty if the shard has none.
	FindRequest
	// CheckReads asks whether the reads of the command in Bytes are still valid on Shard.
	CheckReads
	// Status asks a node for the state of its replicas.
	Status
	// AddLearner adds the replica Member on Node to Group as a learner, which does not vote.
	AddLearner
	// Promote makes the learner Member a voter.
	Promote
	// RemoveMember permanently removes the replica Member from Group.
	RemoveMember
	// TransferLeader asks the leader of Group to transfer its leadership to Member.
	TransferLeader
	// ReadIndex sends the ReadIndexQueries in Bytes. The response has a ReadIndexReply for each.
	ReadIndex
	// SnapshotPause makes a node stop applying entries and take its part of the cluster snapshot ID. Bytes may hold the longest
	// round trip from the sender to any node, as u64 nanoseconds.
	SnapshotPause
	// SnapshotResume makes a paused node apply entries again. Bytes lists the participating nodes, see AppendNodes. The response
	// has the applied index of each shard, see AppendShardStates.
	SnapshotResume
	// SnapshotExport streams Shard from the snapshot ID, in pieces; see BeginStreamPiece.
	SnapshotExport
	// SnapshotRelease drops the node's part of the snapshot ID.
	SnapshotRelease
	// WriteOutcome asks a node about a write of unknown outcome, whose request ID that node generated. The Answer is not OK if
	// the node has forgotten the write, and is OK without a version if the write was not applied.
	WriteOutcome
	// Settle makes everything durable that a node has applied. It returns the GroupStates that the node's replicas had before
	// the sync.
	Settle
	// Changes asks a node for the changes of Shard and other shards. Package changes defines Bytes and the response.
	Changes
	// Digest asks a node for a digest of Shard at the comparison marker ID in its log. Package consistency defines Bytes and the
	// streamed response.
	Digest
	// Verdict tells a node, in Bytes, whether its replicas match those of the other nodes.
	Verdict
	// Count counts the keys of Range on Shards. Each piece of the response has the running total, see AppendCount. Older
	// releases reject it with base.ErrInvalid, and are sent a Scan instead.
	Count
	// Primaries is a Scan for the first key of each primary. Older releases are treated as for Count.
	Primaries
	// Turn asks the leader of Shard for a transaction's turn in the conflict queue, or gives the turn back. ID identifies the turn.
	// Package inflight defines Bytes and the response. It is sent only after the upgrade from 0.2.0 is finalized.
	Turn
	// SnapshotPin is SnapshotPause for pinned views. It and the next three kinds are sent only after the upgrade from 0.2.0 is
	// finalized.
	SnapshotPin
	// SnapshotTxns streams the prepared transactions and commit records of Shards in the snapshot ID, see kvfsm.AppendTxns.
	SnapshotTxns
	// SnapshotGet reads Keys in the snapshot ID. The response is a Page with the items for a prefix of Keys, at least one.
	SnapshotGet
	// SnapshotPage reads the first items of Range on Shards in the snapshot ID. The response is a Page. An item of version 0
	// marks the end of the range.
	SnapshotPage
	// Site asks the leader of Shard for its kvfsm.Site. It is sent only after the upgrade from 0.2.0 is finalized.
	Site
	// ViewOpen asks the leader of Shard to open a remote view of Shards, and to read Keys and the ViewQuery in Bytes from it.
	// ViewOpen and ViewRead need base.Format040.
	ViewOpen
	// ViewRead reads from the remote view ID in the same way. Without an ID, it only releases and renews the views that the
	// ViewQuery lists.
	ViewRead
	// SnapshotCatchUp replaces SnapshotResume after a SnapshotPin, and needs base.Format040. Bytes begins with a length-prefixed
	// list of shard states. For each group, it gives the entry at which a lagging replica must take its snapshot. The sender
	// derives the list from the positions that the nodes returned for SnapshotPin.
	SnapshotCatchUp
	// QuorumGet sends the QuorumQueries in Bytes. The response has a QuorumReply for each. It and FindLeader need base.Format040.
	QuorumGet
	// FindLeader asks a node for the Leadership of Group.
	FindLeader

	lastKind = FindLeader
)

// isReadOnly reports whether a request of this kind, sent to a leader, changes no data.
func (k RequestKind) isReadOnly() bool {
	switch k {
	case Get, Barrier, CheckReads, TxnOutcome, FindRequest, Site, ViewOpen:
		return true
	default:
		return false
	}
}

// OfGroup reports whether a request of this kind is addressed by Request.Group rather than by Request.Shard.
func (k RequestKind) OfGroup() bool {
	switch k {
	case Propose, Barrier, AddLearner, Promote, RemoveMember, TransferLeader, FindLeader:
		return true
	default:
		return false
	}
}

// Request is a request from one node to another. Kind determines which of the other fields are used.
type Request struct {
	Kind   RequestKind
	Group  base.GroupID
	Shard  base.ShardID
	Shards []base.ShardID
	Keys   []base.Key
	Range  base.Range
	Read   base.ReadOptions // After, Cursor and Distinct are not sent
	ID     base.RequestID
	Bytes  []byte
	Member uint64
	Node   string
	// ConfigChange identifies the membership from which a change was planned.
	ConfigChange uint64
}

// Limits on a request, in addition to the limits on the size of keys.
const (
	maxKeys      = base.HardMaxBatchOps
	maxNodeBytes = 128
	maxBoundKey  = base.MaxSecondaryBytes + 1
)

// The bits of the flags byte of a request.
const (
	flagStale = 1 << iota
	flagKeysOnly
	flagReverse
	flagNow
	knownFlags = 1<<iota - 1
)

// Append appends the binary form:
//
//	version u8 | kind u8 | group or shard u16 | count, shards uvarint | count, keys
//	start, end keys | flags u8 | max-stale u64 | now u64, if flagged | limit uvarint | id 16 bytes
//	member, config change u64 | node string | bytes
func (q *Request) Append(buf []byte) []byte {
	to := uint16(q.Shard)
	if q.Kind.OfGroup() {
		to = uint16(q.Group)
	}
	buf = append(buf, requestVersion, byte(q.Kind), byte(to>>8), byte(to))
	buf = wire.AppendList(buf, q.Shards, appendShard)
	buf = wire.AppendList(buf, q.Keys, appendKey)
	buf = appendKey(appendKey(buf, q.Range.Start), q.Range.End)
	buf = wire.AppendUint64(append(buf, flagsOf(q.Read)), uint64(q.Read.MaxStale))
	if q.Read.Now != 0 {
		buf = wire.AppendUint64(buf, q.Read.Now)
	}
	buf = wire.AppendUvarint(buf, uint64(q.Read.Limit))
	buf = wire.AppendUint64(append(buf, q.ID[:]...), q.Member)
	buf = wire.AppendUint64(buf, q.ConfigChange)
	buf = wire.AppendString(buf, q.Node)
	return append(buf, q.Bytes...)
}

func flagsOf(ro base.ReadOptions) (flags byte) {
	for i, set := range [...]bool{ro.Stale, ro.KeysOnly, ro.Reverse, ro.Now != 0} { // in the order of the bits
		if set {
			flags |= 1 << i
		}
	}
	return flags
}

// DecodeRequest is the inverse of Append. Bytes aliases buf. The error wraps base.ErrInvalid.
func DecodeRequest(buf []byte) (*Request, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); r.Err() == nil && v != requestVersion {
		return nil, fmt.Errorf("%w: request of version %d, expected %d", base.ErrInvalid, v, requestVersion)
	}
	q := &Request{Kind: RequestKind(r.Byte())}
	to := uint16(r.Byte())<<8 | uint16(r.Byte())
	if q.Kind.OfGroup() {
		q.Group = base.GroupID(to)
	} else {
		q.Shard = base.ShardID(to)
	}
	if q.Kind == 0 || q.Kind > lastKind || q.Shard > base.CatalogShard || q.Group > base.LastGroup {
		r.Fail("kind %d for %d", q.Kind, to)
	}
	q.Shards = wire.ReadList(r, base.MaxShards+1, 1, readShard)
	q.Keys = wire.ReadList(r, maxKeys, 2, readKey)
	q.Range = base.Range{Start: readKey(r), End: readKey(r)}
	flags := r.Byte()
	if flags&^knownFlags != 0 {
		r.Fail("flags %#x", flags)
	}
	q.Read = base.ReadOptions{
		Stale: flags&flagStale != 0, KeysOnly: flags&flagKeysOnly != 0, Reverse: flags&flagReverse != 0,
		MaxStale: time.Duration(r.Uint64()),
	}
	if flags&flagNow != 0 {
		q.Read.Now = r.Uint64()
	}
	q.Read.Limit = int(r.Uvarint())
	if q.Read.MaxStale < 0 || q.Read.Limit < 0 {
		r.Fail("negative limits")
	}
	r.Fixed(q.ID[:])
	q.Member, q.ConfigChange, q.Node = r.Uint64(), r.Uint64(), r.String(maxNodeBytes)
	q.Bytes = r.Rest()
	if r.Err() != nil {
		return nil, fmt.Errorf("%w: request: %w", base.ErrInvalid, r.Err())
	}
	return q, nil
}

func appendKey(buf []byte, key base.Key) []byte {
	return wire.AppendString(wire.AppendString(buf, key.Primary), key.Secondary)
}

// readKey reads a key, or the bound of a range, which may be one byte longer than a key.
func readKey(r *wire.Reader) base.Key {
	return base.Key{Primary: r.String(base.MaxPrimaryBytes + 1), Secondary: r.String(maxBoundKey)}
}

func appendShard(buf []byte, id base.ShardID) []byte { return wire.AppendUvarint(buf, uint64(id)) }

func readShard(r *wire.Reader) base.ShardID { return base.ShardID(r.Number(uint64(base.CatalogShard))) }

func readGroup(r *wire.Reader) base.GroupID { return base.GroupID(r.Number(uint64(base.LastGroup))) }

// NotLeaderError reports that the node that received a request does not lead the group. Nothing was applied.
type NotLeaderError struct {
	Group base.GroupID
	Node  string // the leader; "" if none is known here
}

// Error implements error.
func (e *NotLeaderError) Error() string {
	if e.Node == "" {
		return fmt.Sprintf("group %d has no leader now", e.Group)
	}
	return fmt.Sprintf("group %d is led by node %s", e.Group, e.Node)
}

// NotLeaderDetails is the kind of error details with which a NotLeaderError is sent to another node. The details hold the name
// of the leader's node.
const NotLeaderDetails = 1

// WireDetails implements base.WireDetailer.
func (e *NotLeaderError) WireDetails() (kind uint8, details []byte) {
	return NotLeaderDetails, []byte(e.Node)
}

// Is makes errors.Is(err, base.ErrUnavailable) true.
func (e *NotLeaderError) Is(target error) bool { return target == base.ErrUnavailable }
