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

// loadCatalog reads the catalog that this node has seen last. A damaged file is passed over, since other nodes have the catalog.
// A file that cannot be read is an error: the saved catalog tells an older one from a newer one.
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

// refreshLoop keeps this node's copy of the catalog up to date.
func (c *Cluster) refreshLoop(ctx context.Context) {
	for ctx.Err() == nil {
		if !c.membersAsked && !c.newMember { // the replicas were started without a check of the directory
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

// refreshCatalog reads the newest catalog: from the shard if this node has a replica of it, or else
// from a node that is likely to know it.
func (c *Cluster) refreshCatalog(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	if !c.host.Load().HasReplica(base.CatalogGroup) && !c.catalogLost && c.catalog.State().Founded() {
		c.fetchCatalog(ctx)
		c.confirmPolicy(ctx)
		return
	}
	// After a failure the leader of the catalog may have an address that this node does not know.
	if err := c.refreshFromShard(ctx); err != nil && c.catalog.State().Founded() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpcTimeout)
		defer cancel()
		c.fetchCatalog(ctx)
	}
}

// refreshFromShard brings this node's copy up to date with the shard of the catalog. After a comparison of the replicas the epoch
// is not enough, as the copy may be from a replica that was outvoted. The error is that of a call to the shard.
func (c *Cluster) refreshFromShard(ctx context.Context) error {
	began, host := time.Now(), c.host.Load()
	compared := host.Checker.Compared(base.CatalogShard)
	if !compared.Equal(c.reread) {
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
	} else if state.Founded() && c.isOurs(state) && !c.catalog.Forgets(state) {
		if err := c.replaceWrongCopies(ctx, state); err != nil {
			return err
		}
		c.catalogLost = false
		c.catalog.Update(state)
		c.policy.Confirm(began)
	}
	c.reread = compared
	return nil
}

// replaceWrongCopies changes the epoch if this node's copy contradicts the catalog in the shard. Other nodes may have got the same
// copy, and only a new epoch has all nodes read and save the catalog again.
func (c *Cluster) replaceWrongCopies(ctx context.Context, read *catalog.State) error {
	if !c.catalog.State().Contradicts(read) {
		return nil
	}
	_, err := c.edit(ctx, (*catalog.State).Claim)
	if err == nil {
		c.cfg.Logger.Error("this node's cached members, roles or tokens were wrong; all nodes are reloading them")
	}
	return err
}

// unchangedCatalog returns this node's copy if the shard still has its epoch, and nil otherwise. Only the epoch is
// read: the whole catalog may have thousands of tokens.
func (c *Cluster) unchangedCatalog(ctx context.Context) (*catalog.State, error) {
	epoch, err := c.host.Load().ReadCatalogRange(ctx, catalog.EpochRange())
	if state := c.catalog.State(); err == nil && len(epoch) == 1 && epoch[0].Version == state.Epoch() {
		return state, nil
	}
	return nil, err
}

// isOurs reports whether a catalog is that of this node's cluster. A node that has lost its disk may
// have founded another one at its address.
func (c *Cluster) isOurs(state *catalog.State) bool {
	if id := state.Settings().ClusterID; id != c.membership.Cluster {
		c.cfg.Logger.Error("a node expected in this cluster belongs to another one", "cluster", c.membership.Cluster, "other", id)
		return false
	}
	return true
}

// fetchCatalog takes the catalog of the first catalog source that answers, if it is newer; of a later one if gossip knows of more.
func (c *Cluster) fetchCatalog(ctx context.Context) {
	request := wire.AppendUint64(nil, uint64(c.catalog.State().Epoch()))
	for _, addr := range c.catalogSources() {
		buf, err := c.pool.Call(ctx, addr, methodCatalog, request)
		if err != nil {
			continue
		}
		if len(buf) == 0 && c.lastGossip.Load().Epoch > c.catalog.State().Epoch() {
			continue // that node is behind too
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

// catalogSources returns addresses of nodes that may know the newest catalog, the best first: of
// its leader, its replicas and all others, where gossip finds them; then of its leader and replicas
// as the catalog has them.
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
	// A node that starts waits for the catalogs of members: firstAnswerTimeout for one, as all nodes
	// of a cluster may start at once, and secondAnswerTimeout more for others.
	firstAnswerTimeout  = 2 * tick
	secondAnswerTimeout = 300 * time.Millisecond
	// maxAsked is the number of members that are asked.
	maxAsked = 16
)

// memberAnswer is the response of one member to askMembers.
type memberAnswer struct {
	catalog *catalog.State // nil unless it is newer
	format  base.NodeFormat
}

// askMembers asks members for a newer catalog than this node has, until a majority of the catalog's size
// has answered, or the time is over. It returns the newest one, and whether any member answered.
// The error names a member whose release is too old.
func (c *Cluster) askMembers(ctx context.Context) (newest *catalog.State, answered bool, _ error) {
	newest = c.catalog.State()
	addrs := c.others(slices.Concat(c.catalogSources(), c.seeds()))
	addrs = addrs[:min(len(addrs), maxAsked)]
	alone := newest.Founded() && len(newest.Members()) < 2 // or the directory is a copy from that time, which peers can tell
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
				member, _ := describeNode(addr, c.formatCallByAddress(ctx)) // a member that has just failed passes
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

// newerCatalog returns the catalog of a member, nil if it is not newer than epoch. It calls until there
// is an answer or ctx ends.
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
		if errors.Is(err, mux.ErrOtherNode) { // members have exchanged their addresses, and any of them can tell
			_, addr = mux.SplitTarget(addr)
		}
		if c.sleep(ctx, tick/10) != nil {
			return nil, err
		}
	}
}
