package recovery

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// A bystander is a node whose disk hangs. During a cluster snapshot it stops applying new entries, like every other node, but it
// contributes no data. See the package documentation.

const (
	// standByLimit is how long a bystander stays paused without a resume. The coordinator makes three rounds of requests before it
	// resumes the bystanders.
	standByLimit = 3 * callTimeout
	// standByMark is the payload that marks a pause or resume request as meant for a bystander. The payloads for other nodes are
	// empty or longer.
	standByMark = "\xff"
)

// standBy makes this node a bystander of a snapshot: it starts applying no further entries, and takes no part. It does not use the
// disk.
func (p *Participant) standBy(id base.RequestID) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		return base.ErrClosed
	case p.bystanderTimers[id] != nil:
		return errAlreadyPaused
	case len(p.bystanderTimers) >= maxParts+maxViewParts:
		return errTooManyParts()
	}
	p.applying.closeWithoutWaiting()
	p.bystanderTimers[id] = time.AfterFunc(standByLimit, func() { p.Release(id) })
	return nil
}

// endStandBy lets a bystander apply entries again, and reports whether it was still paused. REQUIRES: p.mu is held.
func (p *Participant) endStandBy(id base.RequestID) bool {
	limit, found := p.bystanderTimers[id]
	if found {
		limit.Stop()
		delete(p.bystanderTimers, id)
		p.applying.open()
	}
	return found
}

// resumeBystander reverses standBy. It returns the leaders that this node knows, encoded as shard states.
func (p *Participant) resumeBystander(id base.RequestID) ([]byte, error) {
	p.mu.Lock()
	stood := p.endStandBy(id)
	p.mu.Unlock()
	if !stood {
		return nil, errAlreadyResumed()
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

// resumeBystanders resumes all bystanders. It fails if one of them has already resumed after a timeout, or knows a leader of a
// later term than the snapshot's leaders.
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
