package placement

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

// maxWholeBytes is the size up to which a large group is transferred whole if its receivers have room. Several groups batch
// fewer writes, which doubles their latency.
const maxWholeBytes = 4 << 30

// Other large groups are split into smaller groups, called pieces, before they are transferred. Pieces should be small, because a
// snapshot transfer restarts if its connection breaks, and the sender cannot truncate its log until the transfer ends. But each
// piece forces flushes and adds a Raft group. The target size is therefore the total data divided by fewPieces, kept between
// minPieceBytes and maxPieceBytes.
const (
	minPieceBytes, maxPieceBytes = 256 << 20, 1 << 30
	fewPieces                    = 8
)

// pieceBytes returns the target size of a piece.
func (o *Observation) pieceBytes() int64 {
	all := o.ShardBytes * int64(o.State.Settings().Shards)
	return min(max((all+fewPieces-1)/fewPieces, minPieceBytes), maxPieceBytes)
}

// MergeDelay is the minimum time after a regrouping before groups are merged. The shorter pieceMergeDelay applies to groups that
// were split only for snapshot transfers, once those are complete.
const (
	MergeDelay      = time.Hour
	pieceMergeDelay = time.Minute
)

// MaySplitForTransfers reports whether there is so much data that groups may be split for snapshot transfers. Every node can compute
// this, so the pieces are merged again even if the catalog has a new leader by then.
func (o *Observation) MaySplitForTransfers() bool { return o.isLarge(o.State.Settings().Shards) }

// isLarge reports whether a group with the given number of shards is worth splitting, if it cannot be transferred whole.
func (o *Observation) isLarge(shards int) bool {
	return shards > 1 && o.ShardBytes*int64(shards) > 2*o.pieceBytes()
}

// MayMerge reports whether groups may be merged, given the time since the last regrouping. soon means that the reason for that
// regrouping was temporary, such as a snapshot transfer or a rollout.
func (p *Plan) MayMerge(after time.Duration, soon bool) bool {
	if after >= MergeDelay {
		return true
	}
	return soon && after >= pieceMergeDelay && !p.Short && len(p.Steps) == 0 && AllCaughtUp(p.Groups)
}

// maxPieces bounds the number of pieces. It is far below the number of groups that a node can run.
const maxPieces = 64

// markLarge marks the groups that must be split before they are transferred. It marks none if a node is suspect, or if an operator
// has chosen the number of groups. Groups are then transferred whole.
func (o *Observation) markLarge(p *Plan) {
	if !o.mayDivide(p) {
		return
	}
	incoming := map[string]int64{}
	for i := range p.Groups {
		for _, node := range p.receivers(i) {
			incoming[node] += o.bytesOf(&p.Groups[i])
		}
	}
	lacksRoom := func(node string) bool { return o.Free[node] < 2*incoming[node] } // for the snapshots, and the tables built from them
	for i := range p.Groups {
		g := &p.Groups[i]
		whole := o.Free != nil && o.bytesOf(g) <= maxWholeBytes && !slices.ContainsFunc(p.receivers(i), lacksRoom)
		g.Large = o.isLarge(g.Shards) && !whole
	}
}

func (o *Observation) bytesOf(g *shard.GroupPlacement) int64 { return o.ShardBytes * int64(g.Shards) }

// mayDivide reports whether groups may be split now: no operator has fixed their number, and no node is suspect.
func (o *Observation) mayDivide(p *Plan) bool {
	suspect := func(n shard.Node) bool { return n.State == shard.NodeSuspect }
	return o.State.Regrouping().Wanted == 0 && !slices.ContainsFunc(p.Nodes, suspect)
}

// receivers returns the nodes that are to get a replica of group i, and have none yet.
func (p *Plan) receivers(i int) []string {
	return slices.DeleteFunc(slices.Clone(p.Target[i]), func(node string) bool {
		return slices.ContainsFunc(p.Groups[i].Replicas, func(r shard.Replica) bool { return r.Node == node && !r.Lost })
	})
}

// MovesReplicas reports whether replicas are missing, being transferred, or about to be.
func (p *Plan) MovesReplicas() bool {
	return p.Short || p.Pieces > 0 || len(p.Steps) > 0 || !AllCaughtUp(p.Groups)
}

// LargeLearners returns the learners that have not caught up, in groups that could be split if those learners were removed.
func (o *Observation) LargeLearners(p *Plan) (learners []replication.LocalReplica) {
	if !o.mayDivide(p) {
		return nil
	}
	for _, g := range p.Groups {
		for _, r := range g.Replicas {
			if r.Member && !r.Voter && !r.CaughtUp && o.isLarge(g.Shards) {
				learners = append(learners, replication.LocalReplica{Group: g.ID, Replica: r.ID})
			}
		}
	}
	return learners
}

// markAbandoned marks the abandoned learners as lost, unless they have caught up after all.
func (o *Observation) markAbandoned(p *Plan) {
	for _, g := range p.Groups {
		for i := range g.Replicas {
			r := &g.Replicas[i]
			if !r.Voter && !r.CaughtUp && slices.Contains(o.Abandoned, replication.LocalReplica{Group: g.ID, Replica: r.ID}) {
				r.Lost = true
			}
		}
	}
}

// divideFirst removes the new replicas of large groups from the plan, and instead sets p.Pieces to the number of groups that the
// shards should be split into first. No split is possible while other replicas are catching up, so large groups are then
// transferred whole.
func (o *Observation) divideFirst(p *Plan) {
	large := func(s shard.Step) bool {
		return s.Kind == shard.AllocateReplica && slices.ContainsFunc(p.Groups, func(g shard.GroupPlacement) bool { return g.ID == s.Group && g.Large })
	}
	if !slices.ContainsFunc(p.Steps, large) || !AllCaughtUp(p.Groups) {
		return
	}
	shards := o.State.Settings().Shards
	most := min(shards, maxPieces)
	pieces := 1
	for pieces < most && o.ShardBytes*int64(shards) > o.pieceBytes()*int64(pieces) { // a power of two rarely changes as data grows
		pieces *= 2
	}
	if pieces = min(pieces, most); pieces > len(o.State.Serving()) {
		p.Pieces, p.Steps = pieces, slices.DeleteFunc(p.Steps, large)
	}
}
