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

// Other large groups are divided into pieces before they are copied. A snapshot transfer restarts if its connection breaks, and the
// sender cannot truncate its log until it ends, so pieces should be small. But every piece forces flushes and adds a Raft group,
// so beyond fewPieces they grow, up to maxPieceBytes.
const (
	minPieceBytes, maxPieceBytes = 256 << 20, 1 << 30
	fewPieces                    = 8
)

// pieceBytes returns the target size of a piece.
func (o *Observation) pieceBytes() int64 {
	all := o.ShardBytes * int64(o.State.Settings().Shards)
	return min(max((all+fewPieces-1)/fewPieces, minPieceBytes), maxPieceBytes)
}

// MergeRest is the least time after a regrouping before groups are merged again, mergeRestOfPieces that for groups that were divided
// for the sake of copies, once these are made.
const (
	MergeRest         = time.Hour
	mergeRestOfPieces = time.Minute
)

// CopiesInPieces reports whether the data are so large that their groups may be divided for copies. Every node can tell that, so the
// pieces are merged also if another node leads the catalog by then.
func (o *Observation) CopiesInPieces() bool { return o.isLarge(o.State.Settings().Shards) }

// isLarge reports whether a group of so many shards is worth dividing, if it cannot be transferred whole.
func (o *Observation) isLarge(shards int) bool {
	return shards > 1 && o.ShardBytes*int64(shards) > 2*o.pieceBytes()
}

// MayMerge reports whether groups may be merged so long after the last regrouping. soon says that its reason was a passing one,
// such as a snapshot transfer or a rollout.
func (p *Plan) MayMerge(after time.Duration, soon bool) bool {
	if after >= MergeRest {
		return true
	}
	return soon && after >= mergeRestOfPieces && !p.Short && len(p.Steps) == 0 && KeepUp(p.Groups)
}

// maxPieces is far below the number of groups that a node can run.
const maxPieces = 64

// markLarge marks the groups that have to be divided before they are copied. There are none if the shards cannot be divided
// now, or if an operator has chosen the number of groups: then copies are made of whole groups.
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
	lacksRoom := func(node string) bool { return o.Free[node] < 2*incoming[node] } // for the snapshots, and the tables made of them
	for i := range p.Groups {
		g := &p.Groups[i]
		whole := o.Free != nil && o.bytesOf(g) <= maxWholeBytes && !slices.ContainsFunc(p.receivers(i), lacksRoom)
		g.Large = o.isLarge(g.Shards) && !whole
	}
}

func (o *Observation) bytesOf(g *shard.GroupPlacement) int64 { return o.ShardBytes * int64(g.Shards) }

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
	return p.Short || p.Pieces > 0 || len(p.Steps) > 0 || !KeepUp(p.Groups)
}

// LargeLearners returns the learners that have not caught up, in groups that could be divided if they were given up.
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

// divideFirst takes the copies of large groups out of the plan, and says instead into how many groups the shards are to be
// divided first. While other copies are being made, nothing can be divided, and the large groups are copied as they are.
func (o *Observation) divideFirst(p *Plan) {
	large := func(s shard.Step) bool {
		return s.Kind == shard.AllocateReplica && slices.ContainsFunc(p.Groups, func(g shard.GroupPlacement) bool { return g.ID == s.Group && g.Large })
	}
	if !slices.ContainsFunc(p.Steps, large) || !KeepUp(p.Groups) {
		return
	}
	shards := o.State.Settings().Shards
	most := min(shards, maxPieces)
	pieces := 1
	for pieces < most && o.ShardBytes*int64(shards) > o.pieceBytes()*int64(pieces) { // it changes seldom while others write
		pieces *= 2
	}
	if pieces = min(pieces, most); pieces > len(o.State.Serving()) {
		p.Pieces, p.Steps = pieces, slices.DeleteFunc(p.Steps, large)
	}
}
