package cachetest

import (
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/storage"
)

// WithFormat creates the data directory of opts, for a standalone node with an older cluster format, and returns opts.
func WithFormat(t testing.TB, format int, opts cache.Options) cache.Options {
	t.Helper()
	s, err := storage.Open(storage.Config{
		Dir: opts.Dir, NodeID: opts.NodeID, Shards: opts.Shards, Keys: opts.Security.Encryption.Keys,
		MemTableBytes: 1 << 20, DiskReserveBytes: -1, HoldFormat: true, HeldFormat: format,
	})
	if err == nil {
		err = s.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return opts
}

// ClusterWithFormat is Cluster with a given cluster format. The first node starts from a standalone directory of that format, and
// the others join it.
func (n *Network) ClusterWithFormat(format, nodes int) []*cache.Cache {
	n.t.Helper()
	all := n.Cluster(nodes, func(o *cache.Options) {
		first := o.Cluster.Peers[0]
		o.Cluster.Expect = 0
		o.Cluster.Peers = []string{first}
		if o.Cluster.Addr == first {
			o.Cluster.Peers = nil
			WithFormat(n.t, format, *o)
		}
	})
	time.Sleep(time.Minute) // for the replicas to spread
	return all
}
