package transport

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// QuorumQuery is the part of a QuorumGet request that concerns one group. The receiving node replies without contacting any other.
//
// A query with Keys is for the leader. The node reads the keys if Replica leads in Term and forms a majority together with
// Witnesses. A query without Keys is for a witness. The node replies OK if Replica has not voted in a term after Term.
type QuorumQuery struct {
	Group     base.GroupID
	Replica   uint64
	Term      uint64
	Witnesses []uint64
	Keys      []base.Key
}

// QuorumReply is the reply to one QuorumQuery.
type QuorumReply struct {
	OK bool
	// Items has one item for each key, with the Key field left empty. The items at the positions in Skipped were not read.
	Items   []base.Item
	Skipped []uint64
}

// AppendQuorumQueries appends count uvarint, then for each query
//
//	group, replica, term uvarint | count, witnesses uvarint | count, keys
func AppendQuorumQueries(buf []byte, queries []QuorumQuery) []byte {
	return wire.AppendList(buf, queries, func(buf []byte, q QuorumQuery) []byte {
		buf = wire.AppendUvarint(buf, uint64(q.Group))
		buf = wire.AppendUvarint(wire.AppendUvarint(buf, q.Replica), q.Term)
		return wire.AppendList(wire.AppendList(buf, q.Witnesses, wire.AppendUvarint), q.Keys, appendKey)
	})
}

// DecodeQuorumQueries is the inverse of AppendQuorumQueries. The error wraps base.ErrInvalid.
func DecodeQuorumQueries(buf []byte) ([]QuorumQuery, error) {
	r := wire.NewReader(buf)
	queries := wire.ReadList(r, maxQuorumGets, 5, func(r *wire.Reader) QuorumQuery {
		q := QuorumQuery{Group: readGroup(r), Replica: r.Uvarint(), Term: r.Uvarint()}
		q.Witnesses = wire.ReadList(r, maxMembers, 1, (*wire.Reader).Uvarint)
		q.Keys = wire.ReadList(r, maxQuorumGets, 2, readKey)
		return q
	})
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: quorum queries: %w", base.ErrInvalid, err)
	}
	return queries, nil
}

// AppendQuorumReplies appends version u8 | count uvarint, then for each reply
//
//	ok u8 | count, items as in a Page | count, skipped uvarint
func AppendQuorumReplies(buf []byte, replies []QuorumReply) []byte {
	return wire.AppendList(append(buf, responseVersion), replies, func(buf []byte, a QuorumReply) []byte {
		return wire.AppendList(appendItems(appendBool(buf, a.OK), a.Items), a.Skipped, wire.AppendUvarint)
	})
}

// DecodeQuorumReplies is the inverse of AppendQuorumReplies.
func DecodeQuorumReplies(buf []byte) ([]QuorumReply, error) {
	r, err := openResponse(buf)
	if err != nil {
		return nil, err
	}
	replies := wire.ReadList(r, maxQuorumGets, 3, func(r *wire.Reader) QuorumReply {
		return QuorumReply{OK: readBool(r), Items: readItems(r), Skipped: wire.ReadList(r, maxQuorumGets, 1, (*wire.Reader).Uvarint)}
	})
	return replies, closeResponse(r, "quorum replies")
}

// Leadership is the response to FindLeader. Term and Voters are set only if the responding node is the leader itself.
type Leadership struct {
	Leader Member // zero if the node knows no leader
	Term   uint64
	Voters []Member
}

// Append appends version u8 | leader | term u64 | count, voters.
func (l Leadership) Append(buf []byte) []byte {
	buf = wire.AppendUint64(appendMember(append(buf, responseVersion), l.Leader), l.Term)
	return wire.AppendList(buf, l.Voters, appendMember)
}

// DecodeLeadership is the inverse of Append.
func DecodeLeadership(buf []byte) (Leadership, error) {
	r, err := openResponse(buf)
	if err != nil {
		return Leadership{}, err
	}
	l := Leadership{Leader: readMember(r), Term: r.Uint64(), Voters: wire.ReadList(r, maxMembers, 9, readMember)}
	return l, closeResponse(r, "leadership")
}
