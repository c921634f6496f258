package placement

import (
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/shard"
)

// DrainBlockedReason explains what blocks the drain of node, and how to resolve it. It returns "" if replicas are moving, or if no cause
// is known.
func DrainBlockedReason(o *Observation, p *Plan, node string) string {
	led, moves, tooFew := true, false, false
	successors := slices.Clone(p.Unfit) // nodes that block the drain if they refuse to lead; the loop adds possible successors of node
	behind := map[string]bool{}
	for i, g := range p.Groups {
		if g.Leader == node && (p.Leaders[i] == "" || p.Leaders[i] == node) {
			successors = append(successors, p.Target[i]...)
		}
		holds := slices.ContainsFunc(g.Replicas, func(r shard.Replica) bool { return r.Node == node })
		for _, r := range g.Replicas {
			if holds && r.Behind {
				behind[r.Node] = true
			}
		}
		led = led && (g.Leader != "" || g.ID != base.CatalogGroup)
		tooFew = tooFew || holds && len(p.Target[i]) < g.Keep
		// All groups share the limits on snapshot transfers, so a transfer in any group counts as progress.
		moves = moves || g.Leader != "" && slices.ContainsFunc(g.Replicas, func(r shard.Replica) bool {
			return r.Member && !r.Voter && !r.CaughtUp && o.Answered(r.Node) && !o.View.Full[r.Node]
		})
	}
	if led && (moves || len(p.Steps) > 0) {
		return ""
	}
	var causes []string
	for _, id := range MemberIDs(o.State) {
		switch {
		case o.View.Withdrawn[id]:
			causes = append(causes, fmt.Sprintf("the disk of node %s is not responding, repair it", id))
		case !o.Answered(id):
			causes = append(causes, fmt.Sprintf("node %s is not responding, start it or wait until it is replaced", id))
		case id != node && o.View.Full[id]:
			causes = append(causes, fmt.Sprintf("the disk of node %s is full, free up space", id))
		case id != node && behind[id]:
			causes = append(causes, fmt.Sprintf("node %s does not follow its leaders, see cachectl doctor", id))
		case slices.Contains(successors, id) && o.View.RefusesToLead[id]:
			causes = append(causes, fmt.Sprintf("node %s refuses to lead, undrain it or check its alerts", id))
		}
	}
	if led && tooFew {
		causes = append(causes, fmt.Sprintf("too few nodes can hold the %d replicas that ReplicationFactor requires, add one or force the drain", RequiredReplicas(o.State.Settings())))
	}
	return strings.Join(causes, "; ")
}
