package cluster

import (
	"context"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
)

// firstCatalog returns the initial replicas of the catalog: an odd number of them, on the first founders.
func (c *Cluster) firstCatalog() []catalog.Replica {
	n := min(len(c.membership.Founders), placement.MaxCatalog)
	if n%2 == 0 {
		n = max(n-1, 0)
	}
	return catalog.FirstReplicas(c.membership.FounderRecords()[:n])
}

// catalogFounders returns the nodes that hold the initial replicas of the catalog.
func (c *Cluster) catalogFounders() []string {
	var nodes []string
	for _, r := range c.firstCatalog() {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

// writeFirstCatalog writes the first records of the catalog. All founders try, and the first one
// succeeds.
func (c *Cluster) writeFirstCatalog(ctx context.Context) error {
	settings := catalog.Settings{
		ClusterID: c.membership.Cluster, Name: c.cfg.Name, Shards: c.membership.Shards, Replication: c.cfg.Replication,
		Format: catalog.Format, Founded: time.UnixMicro(c.membership.Founded).UTC(),
	}
	nodes := c.membership.FounderRecords()
	first := placement.FirstPlacement(nodes, settings)
	first[base.CatalogGroup] = c.catalogFounders()
	policy, err := c.soloPolicy()
	if err != nil {
		return err
	}
	rules, err := LoadEviction(c.cfg.Files)
	if err != nil {
		return err
	}
	if rules != nil {
		policy = append(policy, catalog.FirstEviction(rules))
	}
	_, err = c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if s.Founded() && s.Settings().ClusterID == settings.ClusterID {
			return nil, nil
		}
		return s.Found(settings, nodes, first, policy...)
	})
	c.wakeReconciliation() // the new groups have yet to be assigned their shards
	if err == nil && len(policy) > 0 {
		err = c.cfg.Files.Save(PolicyFile, nil) // the roles and tokens have moved into the catalog
	}
	if err == nil && rules != nil {
		err = c.cfg.Files.Save(EvictionFile, nil)
	}
	return err
}
