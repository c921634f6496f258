package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// DrainLeaders makes a node refuse to lead until Undrain is called or the node restarts. The node keeps its replicas.
// DrainLeaders returns once other nodes lead its groups. The error wraps ErrNotFound for an unknown node, and ErrUnavailable
// if the node does not answer, or still leads a group that no other node can take over.
func (c *Cluster) DrainLeaders(ctx context.Context, node string) error {
	if !slices.Contains(c.Participants(), node) { // the node may have just joined
		if _, err := c.readCatalog(ctx); err != nil {
			return err
		}
	}
	if !slices.Contains(c.Participants(), node) {
		return fmt.Errorf("%w: there is no node %q", base.ErrNotFound, node)
	}
	return c.setMayLead(ctx, node, false)
}

// setMayLead tells a node whether it may lead shards.
func (c *Cluster) setMayLead(ctx context.Context, node string, may bool) error {
	ctx, cancel := context.WithTimeout(ctx, giveUpTimeout)
	defer cancel()
	request := []byte{0}
	if may {
		request[0] = 1
	}
	_, err := c.callTwice(ctx, node, methodLead, request)
	if e, ok := errors.AsType[*peer.CallError](err); ok && e.Sent {
		return withUnknownOutcome(fmt.Errorf("node %s did not confirm the request, retry the call: %w", node, err))
	} else if ok {
		return fmt.Errorf("node %s is unreachable, retry when it responds (a restart also lets it lead again): %w", node, err)
	}
	return err
}

// checkMayLead returns an error if node refuses to lead. It asks the node directly, because gossip may be out of date.
func (c *Cluster) checkMayLead(ctx context.Context, node string) error {
	answer, err := c.call(ctx, node, methodLead, nil)
	if err != nil {
		return err
	}
	if len(answer) == 1 && answer[0] == 0 {
		return fmt.Errorf("%w: node %s refuses to lead", base.ErrConflict, node)
	}
	return nil
}

// handleLead serves methodLead. A one-byte request comes from setMayLead: 0 makes this node refuse to lead, and 1 undoes that.
// An empty request comes from checkMayLead, and gets the response 0 if this node refuses to lead, and 1 otherwise.
func (c *Cluster) handleLead(request []byte) ([]byte, error) {
	switch {
	case len(request) > 1 || len(request) == 1 && request[0] > 1:
		return nil, fmt.Errorf("%w: invalid leadership request of %d bytes", base.ErrInvalid, len(request))
	case len(request) == 1:
		return nil, c.mayLead(request[0] == 1)
	case c.refusesToLead():
		return []byte{0}, nil
	default:
		return []byte{1}, nil
	}
}

// mayLead sets whether this node may lead. If may is false, it also hands over the groups that the node leads.
func (c *Cluster) mayLead(may bool) error {
	if c.leadersDrained.Swap(!may) == may {
		c.cfg.Logger.Info("an operator changed whether this node may lead shards", "leads", may)
	}
	if may {
		c.slowness.Reset()
	}
	if c.publishMeta(); may {
		return nil
	}
	host := c.host.Load()
	c.transferLeaders(host, nil) // selfCheckLoop retries the transfers that fail
	state := c.catalog.State()
	idle := func(g replication.Led) bool { // a group without shards lingers after a regrouping, and gets no new replicas
		return g.Group != base.CatalogGroup && len(state.ShardsOf(g.Group)) == 0
	}
	if left := len(slices.DeleteFunc(host.Led(), idle)); left > 0 {
		return withUnknownOutcome(fmt.Errorf("%w: node %s still leads %d raft groups because no other node can take over now; it will keep trying",
			base.ErrUnavailable, c.cfg.NodeID, left))
	}
	return nil
}
