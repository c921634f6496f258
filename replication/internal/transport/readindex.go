package transport

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// ReadIndexQuery asks a node about one group.
//
// A leader asks a voter: Replica is that voter, on the node that is asked, and Term that of the
// leader. The voter agrees if it has voted in no later term.
//
// With Follower set, a node that does not lead asks the leader which entry it has to apply. Replica
// is that of the asking node, which has voted in no term after Term.
type ReadIndexQuery struct {
	Group    base.GroupID
	Replica  uint64
	Term     uint64
	Follower bool
	// Lease also requests a read lease. Release 0.2.0 rejects that, so it needs a finalized upgrade.
	Lease bool
}

// maxReadIndexQueries allows one query for each group.
const maxReadIndexQueries = maxStates

// AppendReadIndexQueries appends count uvarint, then for each query
//
//	group uvarint | replica, term u64 | flags u8: follower, lease
func AppendReadIndexQueries(buf []byte, queries []ReadIndexQuery) []byte {
	buf = wire.AppendUvarint(buf, uint64(len(queries)))
	for _, c := range queries {
		buf = wire.AppendUvarint(buf, uint64(c.Group))
		buf = appendWithLease(wire.AppendUint64(wire.AppendUint64(buf, c.Replica), c.Term), c.Follower, c.Lease)
	}
	return buf
}

// DecodeReadIndexQueries is the inverse of AppendReadIndexQueries. The error wraps base.ErrInvalid.
func DecodeReadIndexQueries(buf []byte) ([]ReadIndexQuery, error) {
	r := wire.NewReader(buf)
	queries := wire.ReadList(r, maxReadIndexQueries, 18, func(r *wire.Reader) ReadIndexQuery {
		q := ReadIndexQuery{Group: readGroup(r), Replica: r.Uint64(), Term: r.Uint64()}
		q.Follower, q.Lease = readWithLease(r)
		return q
	})
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: queries: %w", base.ErrInvalid, err)
	}
	return queries, nil
}

// ReadIndexReply is the reply to one query: whether the node agrees, and for a follower the index
// of the entry that it has to apply.
type ReadIndexReply struct {
	OK    bool
	Index uint64
	Lease bool // the requested lease is promised
}

// AppendReadIndexReplies appends version u8 | count uvarint | for each: flags u8 (ok, lease), index u64.
func AppendReadIndexReplies(buf []byte, replies []ReadIndexReply) []byte {
	buf = wire.AppendUvarint(append(buf, answerVersion), uint64(len(replies)))
	for _, a := range replies {
		buf = wire.AppendUint64(appendWithLease(buf, a.OK, a.Lease), a.Index)
	}
	return buf
}

// DecodeReadIndexReplies is the inverse of AppendReadIndexReplies.
func DecodeReadIndexReplies(buf []byte) ([]ReadIndexReply, error) {
	r, err := openAnswer(buf)
	if err != nil {
		return nil, err
	}
	replies := wire.ReadList(r, maxReadIndexQueries, 9, func(r *wire.Reader) ReadIndexReply {
		ok, lease := readWithLease(r)
		return ReadIndexReply{OK: ok, Index: r.Uint64(), Lease: lease}
	})
	return replies, closeAnswer(r, "ReadIndex replies")
}

// leaseBit is the second bit of the flags of a query or reply.
const leaseBit = 2

func appendWithLease(buf []byte, first, lease bool) []byte {
	buf = appendBool(buf, first)
	if lease {
		buf[len(buf)-1] |= leaseBit
	}
	return buf
}

func readWithLease(r *wire.Reader) (first, lease bool) {
	flags := r.Byte()
	if flags&^leaseBit > 1 {
		r.Fail("flags %#x", flags)
	}
	return flags&1 != 0, flags&leaseBit != 0
}
