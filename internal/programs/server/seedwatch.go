package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
)

// alertSeedOutside is raised, with a seed's address, while that seed serves other data than this server.
const alertSeedOutside = "seed_outside:"

// seedWatchInterval is the time between requests to a seed that is in doubt, and bounds each.
const seedWatchInterval = 5 * time.Second

// replacedChecks is how many requests in a row must find another cluster, and no member, before a gateway joins that cluster.
const replacedChecks = 3

// seedWatch is what a server knows about one of its seeds.
type seedWatch struct {
	seed      string
	confirmed bool // at the last request, it responded as a member of this cluster
	replaced  int  // requests in a row at which another cluster had taken the place of a gateway's own
}

// watchSeeds keeps asking the seeds that are in doubt, until ctx ends: those that have not yet responded as members, and all
// while a member is down. A first node that has lost its disk comes back as a standalone server, which has no cluster port on
// which the library could find it.
func (s *server) watchSeeds(ctx context.Context) {
	var watches []seedWatch
	for _, seed := range flagvalue.List(s.cluster.seeds) {
		watches = append(watches, seedWatch{seed: seed})
	}
	client := s.seedClient()
	for len(watches) > 0 {
		select {
		case <-time.After(seedWatchInterval):
		case <-ctx.Done():
			return
		}
		anyDown := s.anyMemberDown(ctx) || s.gateway.isCutOff()
		var asking sync.WaitGroup
		for i := range watches {
			if anyDown || !watches[i].confirmed {
				asking.Go(func() { s.checkSeed(ctx, client, &watches[i]) })
			}
		}
		asking.Wait()
	}
}

func (s *server) anyMemberDown(ctx context.Context) bool {
	alerts, _ := s.admin.Alerts(ctx) // fails only while the node is closing
	return slices.ContainsFunc(alerts, func(a cache.Alert) bool { return strings.HasPrefix(a.Name, "node_silent:") })
}

func (s *server) checkSeed(ctx context.Context, client *seeds.Client, w *seedWatch) {
	request, cancel := context.WithTimeout(ctx, seedWatchInterval)
	defer cancel()
	answer, err := client.Ask(request, w.seed)
	if ctx.Err() != nil {
		return
	}
	problem := ""
	ofOtherCluster := answer.ClusterID != "" && answer.ClusterID != s.stored.ClusterID // releases up to 0.4.0 do not say
	replaced := ofOtherCluster && s.gateway.isAlone()
	if replaced {
		w.replaced++
	} else {
		w.replaced = 0
	}
	if w.replaced >= replacedChecks {
		s.gateway.strand()
	}
	switch {
	case replaced: // that is how a restore looks, so the seed is not at fault
	case errors.Is(err, seeds.ErrStandalone):
		problem = fmt.Sprintf("the seed %s responds as a standalone server, so its clients see other data", w.seed)
	case ofOtherCluster:
		problem = fmt.Sprintf("the seed %s responds as a node of another cluster, so its clients see other data", w.seed)
	}
	w.confirmed = err == nil && answer.Serving && problem == "" && !replaced
	if w.confirmed {
		s.gateway.noteMember(ctx, answer.Address)
	}
	_ = s.setAlert(fmt.Sprintf("%s%.128s", alertSeedOutside, w.seed), problem) // a host name is ASCII
}
