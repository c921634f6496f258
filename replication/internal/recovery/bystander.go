package recovery

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

const (
	// standByLimit is how long a bystander waits for its resume: the coordinator makes three rounds of requests before.
	standByLimit = 3 * callTimeout
	// standByMark is the payload of a pause or a resume for a bystander. Those for other nodes are empty or longer.
	standByMark = "\xff"
)

// standBy keeps this node from beginning to apply entries, and takes no part of the snapshot. It does not use the disk.
func (p *Participant) standBy(id base.RequestID) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		return base.ErrClosed
	case p.standing[id] != nil:
		return errPausedBefore
	case len(p.standing) >= maxParts+maxViewParts:
		return errTooManyParts()
	}
	p.applying.bar()
	p.standing[id] = time.AfterFunc(standByLimit, func() { p.Release(id) })
	return nil
}

// endStandBy reports whether this node was standing by. REQUIRES: p.mu is held.
func (p *Participant) endStandBy(id base.RequestID) bool {
	limit, found := p.standing[id]
	if found {
		limit.Stop()
		delete(p.standing, id)
		p.applying.open()
	}
	return found
}

// resumeBystander ends standBy, and returns the encoded leaders that this node knows.
func (p *Participant) resumeBystander(id base.RequestID) ([]byte, error) {
	p.mu.Lock()
	stood := p.endStandBy(id)
	p.mu.Unlock()
	if !stood {
		return nil, errWentOn()
	}
	var states []transport.ShardState
	for shard, m := range p.replicas.Machines() {
		if leader, term := p.replicas.Leader(m.ID()); leader != "" {
			states = append(states, transport.ShardState{Shard: shard, Group: m.ID(), LeaderNode: leader, Term: term})
		}
	}
	return transport.AppendShardStates(nil, states), nil
}

func (c *Snapshot) callBystanders(ctx context.Context, kind transport.RequestKind) ([][]byte, error) {
	return c.call(ctx, c.bystanders, transport.Request{Kind: kind, ID: c.id, Bytes: []byte(standByMark)})
}

// resumeBystanders fails if a bystander has gone on by itself, or knows a later leader than those of the snapshot.
func (c *Snapshot) resumeBystanders(ctx context.Context, leaders map[base.GroupID]leader) error {
	answers, err := c.callBystanders(ctx, transport.SnapshotResume)
	if err != nil {
		return err
	}
	for _, answer := range answers {
		states, err := transport.DecodeShardStates(answer)
		if err != nil {
			return err
		}
		for _, s := range states {
			if known, found := leaders[s.Group]; found && s.Term > known.term {
				return errLeaderChanges(s.Group)
			}
		}
	}
	return nil
}
