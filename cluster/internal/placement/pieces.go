package placement

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/shard"
)

// Large groups are divided into pieces before they are copied. A snapshot transfer restarts if its connection breaks, and the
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

// CopiesInPieces reports whether the data are so large that their groups are divided for copies. Every node can tell that, so the
// pieces are merged also if another node leads the catalog by then.
func (o *Observation) CopiesInPieces() bool { return o.isLarge(o.State.Settings().Shards) }

// isLarge reports whether a group of so many shards is too large for one copy.
func (o *Observation) isLarge(shards int) bool {
	return shards > 1 && o.ShardBytes*int64(shards) > 2*o.pieceBytes()
}

// MayMerge reports whether groups may be merged so long after the last regrouping, which has divided them for copies or not.
func (p *Plan) MayMerge(after time.Duration, forCopies bool) bool {
	return after >= MergeRest || forCopies && after >= mergeRestOfPieces && !p.Short && len(p.Steps) == 0 && KeepUp(p.Groups)
}

// maxPieces is far below the number of groups that a node can run.
const maxPieces = 64

// markLarge marks the groups that have to be divided before they are copied. There are none if the shards cannot be divided
// now, or if an operator has chosen the number of groups: then copies are made of whole groups.
func (o *Observation) markLarge(p *Plan) {
	suspect := func(n shard.Node) bool { return n.State == shard.NodeSuspect }
	if o.State.Regrouping().Wanted != 0 || slices.ContainsFunc(p.Nodes, suspect) {
		return
	}
	for i := range p.Groups {
		g := &p.Groups[i]
		g.Large = o.isLarge(g.Shards)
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
