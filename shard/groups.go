package shard

// Groups returns how many Raft groups the shards should be divided into. copies is the number of replicas per group, and now is
// the current number of groups. It returns 0 if a node is suspect or none is active. The result is less than now only if a
// single group is enough.
//
// Fewer groups batch more writes into each log entry, so one group is fastest while every node holds all data. With more nodes,
// a single group is split into the fewest groups that give each node a fair share of the replicas. From then on the count
// doubles, which keeps the groups equal in size, and makes further splits rare.
func Groups(nodes []Node, copies, shards, now int) int {
	active := 0
	for _, n := range nodes {
		switch n.State {
		case NodeActive, NodeFull:
			active++
		case NodeSuspect:
			return 0
		case NodeDraining, NodeGone:
		}
	}
	switch {
	case active == 0:
		return 0
	case active <= copies:
		return 1
	}
	groups := max(now, 1)
	for !fair(groups*copies, active) {
		if now > 1 {
			groups *= 2
		} else {
			groups++
		}
	}
	return min(shards, groups)
}

// fair reports whether the replicas can be spread so that each node has at least one, and none has over 25% more than the mean.
func fair(replicas, nodes int) bool {
	most := (replicas + nodes - 1) / nodes
	return replicas >= nodes && 4*most*nodes <= 5*replicas
}
