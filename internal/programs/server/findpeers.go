package server

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
)

// findPeers asks the seeds for their cluster addresses, and makes opts those of a node with these peers. The caller saves the
// finder once the node is in its cluster.
func (s *server) findPeers(ctx context.Context, opts *cache.Options) (*seeds.Finder, error) {
	list, member := flagvalue.List(s.cluster.seeds), seeds.WasMember(s.storeDir())
	ask := s.seedClient().Invite
	if member { // its cluster exists, so a standalone seed could only become a second one
		ask = s.seedClient().Ask
	}
	bootstraps := s.cluster.expect > 0 && !s.cluster.noReplicas
	find := seeds.New(list, bootstraps, s.storeDir(), ask, s.log)
	find.Advise = func(ctx context.Context, seed string, err error) { s.adviseOnSeed(ctx, seed, err, member) }
	for {
		peers, err := find.Find(ctx, s.runID)
		if err != nil {
			return nil, err
		}
		s.adviseOnPeers(ctx, find)
		s.setCluster(opts, s.clusterAddr, peers)
		opts.Cluster.ExpectInferred = s.cluster.expectInferred || slices.ContainsFunc(list, func(seed string) bool {
			return find.Answer(seed).ExpectInferred
		})
		if !s.cluster.expectInferred {
			return find, nil
		}
		opts.Cluster.Expect = 1 + s.otherSeeds(s.ownSeeds(ctx, find)...)
		if member && len(peers) == 0 {
			opts.Cluster.Expect = 0 // a member ignores it, but it is not valid without peers
		}
		if len(peers) > 0 || opts.Cluster.Expect <= 1 {
			return find, nil
		}
		s.log.Error("all seeds lead to this server, but their addresses are not this machine's; list the other servers, or set --expect 1 to bootstrap alone",
			"seeds", list)
		select {
		case <-time.After(seedWatchInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("while looking for the seeds: %w", context.Cause(ctx))
		}
	}
}

// ownSeeds returns the seeds that have led to this server and that resolve only to this machine. The address of a load
// balancer may also have led here, but it stands for other servers.
func (s *server) ownSeeds(ctx context.Context, find *seeds.Finder) (own []string) {
	machine := s.machine()
	for _, seed := range flagvalue.List(s.cluster.seeds) {
		host, _, _ := net.SplitHostPort(seed) // parseSeeds has checked it
		if find.Answer(seed).Run == s.runID && machine.locate(ctx, host).isHere() {
			own = append(own, seed)
		}
	}
	return own
}
