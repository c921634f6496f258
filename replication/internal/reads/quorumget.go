package reads

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// prefersQuorum reports whether a get tries transport.Client.QuorumGet first; see "Quorum gets" in the package comment. A get with a
// local replica does so only while other quorum gets are in flight: joining them saves the request of its own read round.
func (r *Reader) prefersQuorum(s *Shard, ro base.ReadOptions) bool {
	if s.Fixed != nil || s.ID == base.CatalogShard || ro != (base.ReadOptions{}) {
		return false
	}
	return s.Replica() == nil || r.Remote.QuorumGetsWait()
}

// Leadership responds to transport.FindLeader.
func (g *Group) Leadership() (l transport.Leadership) {
	r := g.Replica.Load()
	leader, term := g.node.Engine.Leader(g.ID)
	if r == nil || leader == 0 {
		return l
	}
	l.Leader = transport.Member{Replica: leader, Node: g.NodeOf(leader)}
	if leader == r.ID {
		g.learnTerm(r) // if the voters are not known yet, the next request will have them
		l.Term, l.Voters = term, g.Voters(r, term)
	}
	return l
}

// HandleQuorumGet responds to transport.QuorumGet. It asks no other node.
func (n *Node) HandleQuorumGet(ctx context.Context, request []byte) ([]byte, error) {
	queries, err := transport.DecodeQuorumQueries(request)
	if err != nil {
		return nil, err
	}
	if err := n.Engine.Failed(); err != nil {
		return nil, err
	}
	replies := make([]transport.QuorumReply, len(queries))
	room, size := transport.MaxQuorumBytes, 0
	for i, q := range queries {
		replies[i].OK = n.Engine.NoLaterVote(q.Group, q.Replica, q.Term)
		if replies[i].OK && len(q.Keys) > 0 {
			replies[i] = n.GroupByID(q.Group).readForQuorum(ctx, q, &room)
		}
		size += replyBytes * (1 + len(q.Keys))
	}
	return transport.AppendQuorumReplies(make([]byte, 0, size+transport.MaxQuorumBytes-room), replies), nil
}

// replyBytes is the approximate encoded size of a reply, or of one of its items, without the value.
const replyBytes = 24

// readForQuorum reads keys as the leader, and subtracts the sizes of their values from room. It skips keys that a transaction has
// locked. The result is valid only if the witnesses, the other voters that the caller asks at the same time, confirm the term too.
func (g *Group) readForQuorum(ctx context.Context, q transport.QuorumQuery, room *int) (refusal transport.QuorumReply) {
	n, r := g.node, g.Readable()
	if r == nil || r.ID != q.Replica || !g.leadsWith(r, q.Term, q.Witnesses) || !g.waitApplied(r, n.Engine.SentCommit(g.ID), n.Tick/2) {
		return refusal
	}
	reply := transport.QuorumReply{OK: true, Items: make([]base.Item, len(q.Keys))}
	for i, key := range q.Keys {
		s := n.Reader.Shard(n.Reader.ShardOf(key))
		replica := r.shard(s.ID)
		if replica == nil {
			return refusal
		}
		if _, locked := replica.Machine.LockOwner(key); locked || *room <= 0 {
			reply.Skipped = append(reply.Skipped, uint64(i))
			continue
		}
		it := base.Item{Key: key}
		err := n.Reader.getUnlocked(ctx, s, replica, &it, &base.ReadOptions{})
		if err != nil || s.Replica() != replica {
			return refusal
		}
		it.Key = base.Key{}
		reply.Items[i] = it
		*room -= len(it.Value)
	}
	return reply
}

// leadsWith reports whether replica r leads in a term, as far as it knows, and forms a majority together with the witnesses.
func (g *Group) leadsWith(r *GroupReplica, term uint64, witnesses []uint64) bool {
	if current, leads := g.LeaderTerm(); !leads || current != term {
		return false
	}
	voters, agreeing := g.Voters(r, term), 0
	for _, v := range voters {
		if v.Replica == r.ID || slices.Contains(witnesses, v.Replica) {
			agreeing++
		}
	}
	return isVoter(voters, r.ID) && agreeing >= majority(voters)
}
