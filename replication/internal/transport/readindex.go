package transport

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// ReadIndexQuery is a query about one group, in the confirmation round of a linearizable read. It has two forms.
//
// Without Follower, a leader asks a voter to confirm its leadership. Replica is that voter, on the receiving node, and Term is
// the leader's term. The voter replies OK if it has not voted in a later term.
//
// With Follower, a follower asks the leader which entry it must apply before it reads. Replica is the follower, on the sending
// node, and has not voted in a term after Term.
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

// ReadIndexReply is the reply to one query. OK reports whether the node confirms. In a reply to a follower, Index is the entry that
// the follower must apply before it reads.
type ReadIndexReply struct {
	OK    bool
	Index uint64
	Lease bool // the requested read lease is granted
}

// AppendReadIndexReplies appends version u8 | count uvarint | for each: flags u8 (ok, lease), index u64.
func AppendReadIndexReplies(buf []byte, replies []ReadIndexReply) []byte {
	buf = wire.AppendUvarint(append(buf, responseVersion), uint64(len(replies)))
	for _, a := range replies {
		buf = wire.AppendUint64(appendWithLease(buf, a.OK, a.Lease), a.Index)
	}
	return buf
}

// DecodeReadIndexReplies is the inverse of AppendReadIndexReplies.
func DecodeReadIndexReplies(buf []byte) ([]ReadIndexReply, error) {
	r, err := openResponse(buf)
	if err != nil {
		return nil, err
	}
	replies := wire.ReadList(r, maxReadIndexQueries, 9, func(r *wire.Reader) ReadIndexReply {
		ok, lease := readWithLease(r)
		return ReadIndexReply{OK: ok, Index: r.Uint64(), Lease: lease}
	})
	return replies, closeResponse(r, "ReadIndex replies")
}

// leaseBit is the second bit of the flags of a query or reply.
const leaseBit = 2

// appendWithLease appends a flags byte, with first in its lowest bit and lease in leaseBit.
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
