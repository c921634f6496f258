package recovery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// Under load, the leader of a group may be the only replica that has applied all entries that a pinned view contains. So the resume
// request tells each node the index of the last such entry. A lagging replica then catches up: it takes another storage snapshot
// when it applies that entry. Nothing waits for the catch-up, and afterward the view survives the loss of the leader.

// catchUpTimeout is how long a read waits for a replica to catch up. The replica may need an election to learn that the entry is
// committed.
const catchUpTimeout = electionTime

// catchUp is a storage snapshot that a lagging replica takes when its group has applied the entry at index.
type catchUp struct {
	group base.GroupID
	index uint64
	taken chan struct{} // closed when snap or err is set
	snap  *storage.Snapshot
	err   error
}

// positions returns the applied index of each group in the part, as the state of one of the group's shards.
func (p *part) positions() (states []transport.ShardState) {
	seen := map[base.GroupID]bool{}
	for shard, group := range p.shards {
		if !seen[group] {
			seen[group] = true
			states = append(states, transport.ShardState{Shard: shard, Group: group, Applied: p.applied[group]})
		}
	}
	return states
}

// highestPositions returns, for each group, the highest position in the nodes' responses to the pause.
func highestPositions(answers [][]byte) (targets []transport.ShardState, _ error) {
	for _, answer := range answers {
		states, err := transport.DecodeShardStates(answer)
		if err != nil {
			return nil, err
		}
		for _, s := range states {
			i := slices.IndexFunc(targets, func(t transport.ShardState) bool { return t.Group == s.Group })
			if i < 0 {
				targets = append(targets, s)
			} else if s.Applied > targets[i].Applied {
				targets[i] = s
			}
		}
	}
	return targets, nil
}

// planCatchUps registers a catch-up for each group that lags behind its position in the payload of a transport.SnapshotCatchUp
// request. It returns the rest of the payload, and fails if the node has already resumed.
func (p *Participant) planCatchUps(id base.RequestID, payload []byte) (rest []byte, _ error) {
	r := wire.NewReader(payload)
	targets, err := transport.DecodeShardStates(r.Bytes(len(payload)))
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	part := p.parts[id]
	if part == nil || part.catchUps != nil || part.resumed.Load() {
		return nil, errAlreadyResumed()
	}
	part.catchUps = map[base.GroupID]*catchUp{}
	for _, target := range targets {
		if applied, has := part.applied[target.Group]; has && applied < target.Applied {
			c := &catchUp{group: target.Group, index: target.Applied, taken: make(chan struct{})}
			part.catchUps[c.group] = c
			p.waiting = append(p.waiting, c)
		}
	}
	p.anyWaiting.Store(len(p.waiting) > 0)
	return r.Rest(), nil
}

// Awaits reports whether a catch-up waits for this entry of a group, or an earlier one. If so, the caller must call Applied.
func (p *Participant) Awaits(group base.GroupID, index uint64) bool {
	if !p.anyWaiting.Load() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.waiting, func(c *catchUp) bool { return c.group == group && c.index <= index })
}

// Applied takes the storage snapshots for the catch-ups that wait for an entry. REQUIRES: the store contains that entry, and no
// later entry of the group.
func (p *Participant) Applied(group base.GroupID, index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopWaiting(func(c *catchUp) bool {
		if c.group != group || c.index > index {
			return false
		}
		if c.index < index {
			c.err = fmt.Errorf("%w: the replica of group %d has skipped entry %d", base.ErrUnavailable, group, c.index)
		} else if c.snap, c.err = p.store.NewSnapshot(); c.err == nil {
			c.snap.Protect()
		}
		close(c.taken)
		return true
	})
}

// stopWaiting removes the catch-ups for which ended returns true. REQUIRES: p.mu is held.
func (p *Participant) stopWaiting(ended func(*catchUp) bool) {
	p.waiting = slices.DeleteFunc(p.waiting, ended)
	p.anyWaiting.Store(len(p.waiting) > 0)
}

// snapshotOf returns the storage snapshot that holds the given shards, waiting for a catch-up if necessary. It fails unless one
// snapshot of the part holds all of them, because a missing shard would look empty.
func (p *part) snapshotOf(ctx context.Context, shards ...base.ShardID) (*storage.Snapshot, error) {
	if len(shards) == 0 {
		return nil, fmt.Errorf("%w: the request specifies no shard", base.ErrInvalid)
	}
	c := p.catchUps[p.shards[shards[0]]]
	for _, id := range shards {
		if group, found := p.shards[id]; !found || p.catchUps[group] != c {
			return nil, fmt.Errorf("%w: the node's part of the snapshot lacks shard %d", base.ErrUnavailable, id)
		}
	}
	if c == nil {
		return p.snap, nil
	}
	select {
	case <-c.taken:
		return c.snap, c.err
	case <-time.After(catchUpTimeout):
		return nil, fmt.Errorf("%w: the replica of group %d has not reached the snapshot yet", base.ErrUnavailable, c.group)
	case <-ctx.Done():
		return nil, base.ContextEndedError(ctx)
	}
}

// close releases the storage snapshots of a part. The part must have no readers.
func (p *part) close() {
	_ = p.snap.Close()
	for _, c := range p.catchUps {
		if c.snap != nil {
			_ = c.snap.Close()
		}
	}
}
