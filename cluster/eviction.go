package cluster

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
)

const (
	// broadcastTimeout bounds how long a slow node delays the next eviction message.
	broadcastTimeout = 500 * time.Millisecond
	// adoptionGrace is how long after its start a node waits for the cluster to adopt its eviction rules before it raises an alert.
	adoptionGrace = time.Minute
)

// EvictionRules implements eviction.Cluster.
func (c *Cluster) EvictionRules() []base.EvictionRule {
	rules, _ := c.catalog.State().Eviction()
	return rules
}

// ConfirmEviction implements eviction.Cluster.
func (c *Cluster) ConfirmEviction(ctx context.Context) ([]base.EvictionRule, error) {
	state, err := c.readCatalog(ctx)
	if err != nil {
		return nil, err
	}
	rules, _ := state.Eviction()
	return rules, nil
}

// BroadcastEviction implements eviction.Cluster.
func (c *Cluster) BroadcastEviction(ctx context.Context, message []byte) {
	c.sendEviction(ctx, slices.DeleteFunc(c.Members(), func(id string) bool { return id == c.cfg.NodeID || c.isDown(id) }), message)
}

// TellReplicaless implements eviction.Cluster.
func (c *Cluster) TellReplicaless(ctx context.Context, message []byte) {
	c.sendEviction(ctx, slices.DeleteFunc(c.Replicaless(), func(id string) bool { return !c.heardLately(id) }), message)
}

func (c *Cluster) sendEviction(ctx context.Context, nodes []string, message []byte) {
	peer.AskEach(ctx, broadcastTimeout, nodes, func(ctx context.Context, node string) ([]byte, error) {
		return c.call(ctx, node, methodEviction, message)
	})
}

// OtherMembers implements eviction.Cluster.
func (c *Cluster) OtherMembers() int {
	return len(slices.DeleteFunc(c.Members(), func(id string) bool { return id == c.cfg.NodeID }))
}

// EvictionSet reports whether the cluster's eviction rules were ever set.
func (c *Cluster) EvictionSet() bool {
	_, set := c.catalog.State().Eviction()
	return set
}

// EvictionAgreed reports whether all members respond and were opened with the same eviction rules as this node.
func (c *Cluster) EvictionAgreed(ctx context.Context) bool {
	members, own := c.Members(), catalog.EncodeEviction(c.cfg.Eviction)
	answers := peer.AskEach(ctx, rpcTimeout, members, func(ctx context.Context, node string) ([]byte, error) {
		return c.call(ctx, node, methodEvictionOptions, nil)
	})
	return len(members) > 0 && !slices.ContainsFunc(members, func(id string) bool { return !bytes.Equal(answers[id], own) })
}

// SetEviction replaces the eviction rules. With onlyFirst, it keeps rules that have already been set, and fails with
// base.ErrConflict if they differ. Older releases apply evictions differently, so rules require base.Format020.
func (c *Cluster) SetEviction(ctx context.Context, rules []base.EvictionRule, onlyFirst bool) error {
	if len(rules) > 0 && !c.UsesFormat(base.Format020) {
		if err := c.Raise(ctx, base.Format020); err != nil {
			return fmt.Errorf("eviction requires all nodes to be upgraded: %w", err)
		}
	}
	_, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if have, set := s.Eviction(); set && onlyFirst && !slices.Equal(have, rules) {
			return nil, fmt.Errorf("%w: the cluster already has eviction rules", base.ErrConflict)
		}
		return s.SetEviction(rules)
	})
	return err
}

// ignoredEviction returns an alert message if the cluster's eviction rules differ from those that this node was opened with.
// It returns "" if they match, or if the node has none.
func (c *Cluster) ignoredEviction(state *catalog.State) string {
	have, set := state.Eviction()
	if len(c.cfg.Eviction) == 0 || slices.Equal(have, c.cfg.Eviction) || !set && c.cfg.Clock().Sub(c.cfg.Started) < adoptionGrace {
		return ""
	}
	return fmt.Sprintf("this node was opened with Eviction of %s, but the cluster has %s, which takes precedence; change the cluster "+
		"with Admin.SetEviction (cachectl eviction), or change the node's options", base.DescribeEviction(c.cfg.Eviction), base.DescribeEviction(have))
}
