package server

import (
	"context"
	"errors"
	"slices"

	"github.com/distributedcache/cache"
)

// A gateway is a server with --no-replicas. It serves all requests from the replicas of other nodes, and has no data directory.

// storeDir returns the directory in which the server keeps its node and its own small files; "" on a gateway.
func (c *config) storeDir() string {
	if c.cluster.noReplicas {
		return ""
	}
	return c.dataDir
}

// cacheDir returns Options.Dir. A gateway passes on a directory that was specified, so that the cache refuses it if it holds data.
func (c *config) cacheDir() string {
	if c.given.dataDir {
		return c.dataDir
	}
	return c.storeDir()
}

// validateGateway refuses the settings that need a data directory.
func (c *config) validateGateway(fault func(bad bool, format string, args ...any)) {
	if !c.cluster.noReplicas {
		return
	}
	fault(c.cluster.seeds == "", "--no-replicas requires --seeds with servers that hold the data")
	fault(c.restore != "", "--restore cannot be combined with --no-replicas, because a gateway stores nothing")
	fault(c.recover != "", "--recover cannot be combined with --no-replicas, because a gateway stores nothing")
}

// identityOf returns what the data directory of a running node says, or would say if it had one.
func identityOf(stats *cache.Stats) dirIdentity {
	return dirIdentity{NodeID: stats.Node, ClusterID: stats.ClusterID, Shards: stats.Shards}
}

// errStranded ends a run of a gateway, which then asks its seeds again.
var errStranded = errors.New("the cluster was restored, or has moved to addresses that this gateway does not know")

// gateway notices that its node has lost the cluster. The node's Peers are the addresses that the seeds had at its start, and nobody
// looks for a node without replicas. So it is stranded if all others restart at new addresses. A nil gateway is a server with replicas.
type gateway struct {
	cache    *cache.Cache
	stranded chan struct{} // buffered
}

func newGateway(c *cache.Cache) *gateway { return &gateway{cache: c, stranded: make(chan struct{}, 1)} }

// isCutOff reports whether the node cannot reach a majority.
func (g *gateway) isCutOff() bool {
	return g != nil && slices.ContainsFunc(g.cache.Members(), func(m cache.Member) bool { return m.Self && !m.Serving })
}

// noteMember is told the cluster address of a seed that serves in the gateway's cluster.
func (g *gateway) noteMember(ctx context.Context, address string) {
	if !g.isCutOff() {
		return
	}
	known, err := g.cache.Admin().Nodes(ctx)
	if err != nil || slices.ContainsFunc(known, func(n cache.NodeInfo) bool { return n.Addr == address }) {
		return
	}
	g.strand()
}

// isAlone reports whether neither this node nor any member of its cluster is serving.
func (g *gateway) isAlone() bool {
	return g.isCutOff() && !slices.ContainsFunc(g.cache.Members(), func(m cache.Member) bool { return m.Serving && !m.NoReplicas })
}

// strand makes the gateway start over.
func (g *gateway) strand() {
	select {
	case g.stranded <- struct{}{}:
	default: // another seed has shown it already
	}
}

// whenStranded returns a channel that receives once the gateway has to start over.
func (g *gateway) whenStranded() <-chan struct{} {
	if g == nil {
		return nil
	}
	return g.stranded
}
