package cluster

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
)

// alertLinkDown, followed by the ID of the other node, is raised at both ends of a broken network link.
const alertLinkDown = "link_down:"

// linkDownDelay is how long a link must be broken before leaders move and an alert is raised. A busy node may just be slow to answer.
const linkDownDelay = 3 * time.Second

// linkLoop tests the links to nodes that failed to answer a request, and retests broken links until they work again.
func (c *Cluster) linkLoop(ctx context.Context) {
	var raised alerts
	var retest <-chan time.Time // the retest timer; new doubts must not reset it, since a dead node causes them endlessly
	for {
		if retest == nil && len(c.links.Cut(0)) > 0 {
			retest = time.After(2 * tick)
		}
		select {
		case node := <-c.links.Doubted:
			c.checkLink(ctx, node)
		case <-retest:
			retest = nil
			for node := range c.links.Cut(0) {
				c.checkLink(ctx, node)
			}
		case <-ctx.Done():
			return
		}
		c.updateLinkAlerts(&raised)
		c.publishMeta()
	}
}

// updateLinkAlerts raises an alert for each broken link, and clears the alerts of links that work again.
func (c *Cluster) updateLinkAlerts(a *alerts) {
	due := map[string]string{}
	for node, through := range c.links.Cut(linkDownDelay) {
		due[alertLinkDown+node] = fmt.Sprintf("the network between %s and %s is partitioned; requests are relayed through %s", c.cfg.NodeID, node, through)
	}
	a.SetOnly(c.cfg.Alert, due)
}

// checkLink tests whether this node reaches node directly. If not, it looks for another node that can relay requests.
func (c *Cluster) checkLink(ctx context.Context, node string) {
	view := c.gossipView()
	addr, err := c.router.address(node)
	if err != nil || node == c.cfg.NodeID || !view.Alive[node] && !view.Suspect[node] {
		c.links.Set(node, "")
		return
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(view.Alive)), func(id string) bool { return id == node || id == c.cfg.NodeID })
	// Only a few relays are tried, so shuffle them: the first ones by name may all be on the same side of the partition.
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	c.links.Check(ctx, node, addr, others)
}

// isCutOff reports whether this node should refuse to lead because it reaches some node only through a relay that could lead.
func (c *Cluster) isCutOff() bool {
	view := c.lastGossip.Load()
	for _, through := range c.links.Cut(linkDownDelay) {
		if !view.RefusesToLead[through] {
			return true
		}
	}
	return false
}

// handleRelay forwards a relayed request, or serves it if it is addressed to this node. In the latter case, this node also
// tests its own link to the sender.
func (c *Cluster) handleRelay(ctx context.Context, request []byte) ([]byte, error) {
	q, err := peer.DecodeRelayed(request)
	switch {
	case err != nil:
		return nil, err
	case q.To == c.cfg.NodeID && q.Method != methodRelay:
		if c.links.Detour(q.From) == "" {
			c.links.Doubt(q.From)
		}
		return handler{c}.Serve(ctx, q.Method, q.Body)
	case q.Last || q.Method == methodRelay:
		return nil, fmt.Errorf("%w: this is node %s, not %s", base.ErrUnavailable, c.cfg.NodeID, q.To)
	}
	return c.links.Pass(ctx, &q)
}
