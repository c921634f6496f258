package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/mux"
)

// loadCatalog loads the last catalog that this node saved. A corrupt file is ignored, since other nodes have the catalog too.
// An I/O error is returned, because the node needs the saved catalog to recognize an outdated one from another node.
func (c *Cluster) loadCatalog() error {
	state, err := loadFile(c.cfg.Files, catalogFile, catalog.Decode)
	if diskio.IsUnreadable(err) {
		return err
	}
	if err != nil {
		c.cfg.Logger.Warn("the saved catalog cannot be read", "error", err)
		c.catalogDamaged = true
	}
	if state == nil || !c.isOurs(state) {
		c.catalogLost = true
		return nil
	}
	c.catalog.Update(state)
	c.savedEpoch = state.Epoch()
	return nil
}

// wakeRefresh makes refreshLoop look for a newer catalog now.
func (c *Cluster) wakeRefresh() {
	select {
	case c.refresh <- struct{}{}:
	default:
	}
}

// refreshLoop keeps the cached catalog up to date.
func (c *Cluster) refreshLoop(ctx context.Context) {
	for ctx.Err() == nil {
		if !c.membersAsked && !c.newMember { // no member has yet confirmed that the directory is current
			newest, answered, err := c.askMembers(ctx)
			if err != nil {
				c.fence(err)
				return
			}
			c.membersAsked = answered
			if !c.catalogLost {
				c.catalog.Update(newest)
			}
		}
		c.refreshCatalog(ctx)
		_ = c.wait(ctx, tick, c.refresh, nil)
	}
}

// refreshCatalog updates the cached catalog. It reads the catalog shard if this node has a replica of it, or has no usable
// cached catalog. Otherwise it asks a node that is likely to have the newest catalog.
func (c *Cluster) refreshCatalog(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	if !c.host.Load().HasReplica(base.CatalogGroup) && !c.catalogLost && c.catalog.State().Founded() {
		c.fetchCatalog(ctx)
		c.confirmPolicy(ctx)
		return
	}
	// If the read fails, the catalog's leader may have moved to an address that only a newer catalog has, so ask other nodes.
	if err := c.refreshFromShard(ctx); err != nil && c.catalog.State().Founded() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpcTimeout)
		defer cancel()
		c.fetchCatalog(ctx)
	}
}

// refreshFromShard updates the cached catalog from the catalog shard. Normally it compares only the epoch. After a consistency
// check of the catalog's replicas it rereads all records, because the cache may stem from a replica that differed from the
// majority. It returns only the errors of calls to the shard.
func (c *Cluster) refreshFromShard(ctx context.Context) error {
	began, host := time.Now(), c.host.Load()
	compared := host.Checker.Compared(base.CatalogShard)
	if !compared.Equal(c.rereadAfterCheck) {
		host.AvoidOutvoted()
	} else if !c.catalogLost && c.catalog.State().Founded() {
		same, err := c.unchangedCatalog(ctx)
		if err != nil {
			return err
		}
		if same != nil {
			c.policy.Confirm(began)
			return nil
		}
	}
	items, err := host.ReadCatalog(ctx)
	if err != nil {
		return err
	}
	if state, err := catalog.Build(items); err != nil {
		c.cfg.Logger.Error("the catalog cannot be read", "error", err)
	} else if state.Founded() && c.isOurs(state) && !c.catalog.WronglyOmitsSelf(state) {
		if err := c.invalidateWrongCaches(ctx, state); err != nil {
			return err
		}
		c.catalogLost = false
		c.catalog.Update(state)
		c.policy.Confirm(began)
	}
	c.rereadAfterCheck = compared
	return nil
}

// invalidateWrongCaches advances the epoch if the cached catalog contradicts the one just read from the shard. Other nodes may have
// cached the same wrong records, and only a new epoch makes all nodes read and save the catalog again.
func (c *Cluster) invalidateWrongCaches(ctx context.Context, read *catalog.State) error {
	if !c.catalog.State().Contradicts(read) {
		return nil
	}
	_, err := c.edit(ctx, (*catalog.State).Claim)
	if err == nil {
		c.cfg.Logger.Error("this node's cached members, roles or tokens were wrong; all nodes are reloading them")
	}
	return err
}

// unchangedCatalog returns the cached catalog if the shard still has the same epoch, and nil otherwise. It reads only the
// epoch, because the whole catalog may have thousands of tokens.
func (c *Cluster) unchangedCatalog(ctx context.Context) (*catalog.State, error) {
	epoch, err := c.host.Load().ReadCatalogRange(ctx, catalog.EpochRange())
	if state := c.catalog.State(); err == nil && len(epoch) == 1 && epoch[0].Version == state.Epoch() {
		return state, nil
	}
	return nil, err
}

// isOurs reports whether a catalog belongs to this node's cluster. A member that has lost its disk may have bootstrapped
// another cluster at the same address.
func (c *Cluster) isOurs(state *catalog.State) bool {
	if id := state.Settings().ClusterID; id != c.membership.Cluster {
		c.cfg.Logger.Error("a node expected in this cluster belongs to another one", "cluster", c.membership.Cluster, "other", id)
		return false
	}
	return true
}

// fetchCatalog asks the catalogSources in order, and caches the first responder's catalog if it is newer. It skips a source that
// has nothing newer while gossip reports a later epoch.
func (c *Cluster) fetchCatalog(ctx context.Context) {
	request := wire.AppendUint64(nil, uint64(c.catalog.State().Epoch()))
	for _, addr := range c.catalogSources() {
		buf, err := c.pool.Call(ctx, addr, methodCatalog, request)
		if err != nil {
			continue
		}
		if len(buf) == 0 && c.lastGossip.Load().Epoch > c.catalog.State().Epoch() {
			continue // that node's catalog is outdated too
		}
		if len(buf) == 0 {
			return
		}
		if state, err := catalog.Decode(buf); err == nil && c.isOurs(state) {
			c.catalog.Update(state)
		}
		return
	}
}

// catalogSources returns the addresses of nodes that may have the newest catalog, the most likely first. It lists the gossip
// addresses of the catalog's leader, its replicas and all other nodes, and then the addresses that the cached catalog has
// for the leader and the replicas.
func (c *Cluster) catalogSources() (addrs []string) {
	addresses := c.gossipAddresses()
	replicas := append([]string{c.leaderNode(base.CatalogGroup)}, c.replicaNodes(base.CatalogGroup)...)
	for _, node := range slices.Concat(replicas, slices.Sorted(maps.Keys(addresses))) {
		addrs = append(addrs, mux.Target(node, addresses[node]))
	}
	for _, node := range replicas {
		if addr, err := c.router.address(node); err == nil {
			addrs = append(addrs, addr)
		}
	}
	return c.others(addrs)
}

const (
	// A starting node asks members for their catalogs. It waits up to firstAnswerTimeout in total, since all nodes of the
	// cluster may be starting at once. After the first answer, it waits at most secondAnswerTimeout for more.
	firstAnswerTimeout  = 2 * tick
	secondAnswerTimeout = 300 * time.Millisecond
	// maxAsked is the maximum number of members that a starting node asks.
	maxAsked = 16
)

// memberAnswer is the response of one member to askMembers.
type memberAnswer struct {
	catalog *catalog.State // nil unless the member's catalog is newer than this node's
	format  base.NodeFormat
}

// askMembers asks members for a newer catalog, until it has as many answers as a quorum of the catalog's replicas, or times out.
// It returns the newest known catalog, and whether any member answered. It fails if a member runs a release that is too old.
func (c *Cluster) askMembers(ctx context.Context) (newest *catalog.State, answered bool, _ error) {
	newest = c.catalog.State()
	addrs := c.others(slices.Concat(c.catalogSources(), c.seeds()))
	addrs = addrs[:min(len(addrs), maxAsked)]
	alone := newest.Founded() && len(newest.Members()) < 2 // peers can tell if that catalog is outdated
	if len(addrs) == 0 || alone && len(c.cfg.Peers) == 0 {
		return newest, true, nil
	}
	need := min(len(newest.Catalog())/2+1, len(addrs))
	var asked sync.WaitGroup
	defer asked.Wait()
	ctx, cancel := context.WithTimeout(ctx, firstAnswerTimeout)
	defer cancel()
	answers := make(chan memberAnswer, len(addrs))
	epoch := newest.Epoch()
	for _, addr := range addrs {
		asked.Go(func() {
			if s, err := c.newerCatalog(ctx, addr, epoch); err == nil {
				member, _ := describeNode(addr, c.formatCallByAddress(ctx)) // on error, the release check passes
				answers <- memberAnswer{catalog: s, format: member}
			}
		})
	}
	var timeout <-chan time.Time
	for ; need > 0; need-- {
		select {
		case answer := <-answers:
			if err := checkReleases(answer.format); err != nil {
				return newest, false, err
			}
			if s := answer.catalog; s != nil && s.Epoch() > newest.Epoch() {
				newest = s
			}
			if !answered {
				answered, timeout = true, time.After(secondAnswerTimeout)
			}
		case <-timeout:
			return newest, true, nil
		case <-ctx.Done():
			return newest, answered || alone, nil
		}
	}
	return newest, true, nil
}

// newerCatalog returns the catalog of the member at addr, or nil if that catalog is not newer than epoch. It retries until the
// member answers or ctx is done.
func (c *Cluster) newerCatalog(ctx context.Context, addr string, epoch base.Version) (*catalog.State, error) {
	for {
		buf, err := c.pool.Call(ctx, addr, methodCatalog, wire.AppendUint64(nil, uint64(epoch)))
		if err == nil && len(buf) == 0 {
			return nil, nil
		}
		if err == nil {
			s, err := catalog.Decode(buf)
			if err == nil && !c.isOurs(s) {
				err = errors.New("another cluster")
			}
			return s, err
		}
		if errors.Is(err, mux.ErrOtherNode) { // members have swapped addresses, and any member's catalog will do
			_, addr = mux.SplitTarget(addr)
		}
		if c.sleep(ctx, tick/10) != nil {
			return nil, err
		}
	}
}
