package shard

import "github.com/cespare/xxhash/v2"

// Reader chooses which of the nodes, which all have a replica, serves the reads of the node from in the given zone. It prefers
// active nodes, and then nodes in the same zone. The highest rendezvous hash breaks ties, which spreads the readers over the
// replicas. It returns "" if nodes is empty.
func Reader(from, zone string, nodes []Node) string {
	best, bestRank, highest := "", 0, uint64(0)
	for _, n := range nodes {
		rank := 1
		if n.Zone == zone {
			rank++
		}
		if n.State == NodeActive {
			rank += 2
		}
		var hash xxhash.Digest
		hash.Reset()
		_, _ = hash.WriteString(from)
		_, _ = hash.WriteString(n.ID)
		if score := hash.Sum64(); rank > bestRank || rank == bestRank && score > highest {
			best, bestRank, highest = n.ID, rank, score
		}
	}
	return best
}
