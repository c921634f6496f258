package transport

import (
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// requestVersion is the version of the binary form of a request, its first byte.
const requestVersion = 1

// RequestKind is the kind of a request. The numbers are part of the format.
type RequestKind uint8

const (
	// Propose has the leader of Group decide the log entry in Bytes. The answer has its results.
	Propose RequestKind = iota + 1
	// Barrier returns once the leader of Group has confirmed its leadership.
	Barrier
	// Get reads Keys. The answer is a Page.
	Get
	// Scan reads Range on Shards. The answer is Pages.
	Scan
	// TxnOutcome asks the anchor Shard for its decision about the transaction ID.
	TxnOutcome
	// FindRequest asks Shard for the result of the request ID, if it remembers that.
	FindRequest
	// CheckReads asks whether the reads in Bytes, a command, still hold on Shard.
	CheckReads
	// Status asks a node for the state of its replicas.
	Status
	// AddLearner adds Member on Node to Group, without a vote.
	AddLearner
	// Promote lets the learner Member vote.
	Promote
	// RemoveMember removes Member for good.
	RemoveMember
	// TransferLeader asks the leader of Group to hand over to Member.
	TransferLeader
	// ReadIndex sends the ReadIndexQueries in Bytes. The answer has a ReadIndexReply for each.
	ReadIndex
	// SnapshotPause stops a node from applying entries, and takes its part of the cluster snapshot ID. Bytes may have the
	// longest round trip to a node, as u64 nanoseconds.
	SnapshotPause
	// SnapshotResume ends that. Bytes has the nodes that take part, see AppendNodes. The answer is a status with the applied index of each shard.
	SnapshotResume
	// SnapshotExport sends Shard of the snapshot in pieces, see BeginStreamPiece.
	SnapshotExport
	// SnapshotRelease drops the part.
	SnapshotRelease
	// WriteOutcome asks a node about ID, which it has made for a write of unknown outcome. The
	// Answer is not OK if the node no longer knows it, and OK without a version if the write was
	// not applied.
	WriteOutcome
	// Settle makes everything durable that a node has applied, and returns the GroupStates of its
	// replicas as they were before.
	Settle
	// Changes asks a node for the changes of Shard and others. Package changes defines Bytes and the answer.
	Changes
	// Digest asks a node for a digest of Shard as of the marker ID. Package consistency defines Bytes and the pieces of the answer.
	Digest
	// Verdict tells a node, in Bytes, how its replicas compare with the others.
	Verdict
	// Count counts the keys of Range on Shards. Each piece of the answer has the count so far, see AppendCount.
	// Older releases reject it with base.ErrInvalid, and are sent a Scan instead.
	Count
	// Primaries is a Scan for the first key of each primary. Older releases are treated as for Count.
	Primaries
	// Turn asks the leader of Shard for the turn ID of a transaction, or ends it. Package inflight defines Bytes and the response. It is
	// sent once the upgrade from 0.2.0 is finalized.
	Turn
	// SnapshotPin is SnapshotPause for pinned views. It and the next three kinds are sent once the upgrade from 0.2.0 is finalized.
	SnapshotPin
	// SnapshotTxns streams the prepared transactions and commit records of Shards in the snapshot ID, see kvfsm.AppendTxns.
	SnapshotTxns
	// SnapshotGet reads Keys in the snapshot ID. The response is a Page with the items of the first keys, at least one.
	SnapshotGet
	// SnapshotPage reads the first items of Range on Shards in the snapshot ID. The response is a Page. An item of version 0
	// marks the end of the range.
	SnapshotPage
	// Site asks the leader of Shard for its kvfsm.Site. It is sent once the upgrade from 0.2.0 is finalized.
	Site
	// ViewOpen has the leader of Shard open a remote view of Shards, and read Keys and the ViewQuery in Bytes from it. It and
	// ViewRead need base.Format040.
	ViewOpen
	// ViewRead reads from the remote view ID in the same way. Without an ID, it only ends and renews views.
	ViewRead
	// SnapshotCatchUp is SnapshotResume after SnapshotPin, and needs base.Format040. Bytes begins with a byte string of shard
	// states: the entry at which replicas that are behind are to pin each group. The response to SnapshotPin has their own.
	SnapshotCatchUp
	// QuorumGet sends the QuorumQueries in Bytes. The response has a QuorumReply for each. It and FindLeader need base.Format040.
	QuorumGet
	// FindLeader asks a node for the Leadership of Group.
	FindLeader

	lastKind = FindLeader
)

// isQuestion reports whether a request to a leader changes nothing.
func (k RequestKind) isQuestion() bool {
	switch k {
	case Get, Barrier, CheckReads, TxnOutcome, FindRequest, Site, ViewOpen:
		return true
	default:
		return false
	}
}

// OfGroup reports whether a request is for Group, not for Shard.
func (k RequestKind) OfGroup() bool {
	switch k {
	case Propose, Barrier, AddLearner, Promote, RemoveMember, TransferLeader, FindLeader:
		return true
	default:
		return false
	}
}

// Request is one request. Kind tells which fields count.
type Request struct {
	Kind   RequestKind
	Group  base.GroupID
	Shard  base.ShardID
	Shards []base.ShardID
	Keys   []base.Key
	Range  base.Range
	Read   base.ReadOptions // without After, Cursor and Distinct
	ID     base.RequestID
	Bytes  []byte
	Member uint64
	Node   string
	// ConfigChange identifies the membership from which a change was planned.
	ConfigChange uint64
}

// Limits of a request beside those of keys.
const (
	maxKeys      = base.HardMaxBatchOps
	maxNodeBytes = 128
	maxBoundKey  = base.MaxSecondaryBytes + 1
)

// The bits of flags.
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

// readKey reads a key or a bound, which may be one byte longer than a key.
func readKey(r *wire.Reader) base.Key {
	return base.Key{Primary: r.String(base.MaxPrimaryBytes + 1), Secondary: r.String(maxBoundKey)}
}

func appendShard(buf []byte, id base.ShardID) []byte { return wire.AppendUvarint(buf, uint64(id)) }

func readShard(r *wire.Reader) base.ShardID { return base.ShardID(r.Number(uint64(base.CatalogShard))) }

func readGroup(r *wire.Reader) base.GroupID { return base.GroupID(r.Number(uint64(base.LastGroup))) }

// NotLeaderError says that another node leads the group. Nothing was applied.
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

// NotLeaderDetails is the kind of the details by which a NotLeaderError travels to another process:
// the node that leads.
const NotLeaderDetails = 1

// WireDetails implements base.WireDetailer.
func (e *NotLeaderError) WireDetails() (kind uint8, details []byte) {
	return NotLeaderDetails, []byte(e.Node)
}

// Is makes errors.Is(err, base.ErrUnavailable) true.
func (e *NotLeaderError) Is(target error) bool { return target == base.ErrUnavailable }
