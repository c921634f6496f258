package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// Finalized reports whether the cluster uses base.Format030 or a newer format.
func (c *Cluster) Finalized() bool { return c.UsesFormat(base.Format030) }

// FinalizationBegun reports whether the raise to base.Format030 or later has begun, according to the catalog or any responding
// member's directory. A node that joins a new cluster may start before its own directory is marked.
func (c *Cluster) FinalizationBegun(ctx context.Context) bool {
	return begunFormat(c.catalog.State(), c.describeMembers(ctx, c.Members())) >= base.Format030
}

// Finalize moves the cluster to the newest format. The error wraps base.ErrUnavailable and names the members that prevent it.
func (c *Cluster) Finalize(ctx context.Context) error {
	if err := c.raise(ctx, base.NewestFormat); err != nil {
		return err
	}
	c.pushCatalog(ctx, c.catalog.State()) // so that the caller can use the format through any node
	return nil
}

// finalizeLoop completes a finalization whose coordinator has failed or given up.
func (c *Cluster) finalizeLoop(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.catalog.Changed()
		if c.UsesFormat(int(c.catalog.State().DecidedFormat())) {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		} else if c.poll(ctx) == nil { // give the coordinator a tick, which is normally enough
			c.FinishRaise(ctx)
		}
	}
}

// UpgradeStatus asks all members for their formats. Without a quorum it uses this node's copy of the catalog.
func (c *Cluster) UpgradeStatus(ctx context.Context) base.UpgradeStatus {
	nodes := c.describeMembers(ctx, c.Participants())
	state, err := c.readCatalog(ctx) // read last, since the catalog records the decision before any directory is marked
	if err != nil {
		state = c.catalog.State()
	}
	status := upgradeStatus(int(state.Settings().Format), begunFormat(state, nodes), nodes)
	if err != nil {
		status.RollbackTo = ""
	}
	return status
}

// upgradeStatus returns the status of a cluster that uses format, and has begun a raise to begun, which may be the same format.
func upgradeStatus(format int, begun uint32, nodes []base.NodeFormat) base.UpgradeStatus {
	status := base.UpgradeStatus{Format: format, Finalized: format >= base.Format030, Pending: format < base.NewestFormat, Nodes: nodes}
	if begun >= base.NewestFormat {
		status.Finalizing = status.Pending
	} else {
		status.RollbackTo = base.PreviousRelease
	}
	return status
}

// StandaloneUpgradeStatus is UpgradeStatus for a standalone node. hold is its HoldFormat option.
func StandaloneUpgradeStatus(host *replication.Host, hold bool) base.UpgradeStatus {
	self := describeHost(host, hold)
	return upgradeStatus(self.Format, uint32(self.Format), []base.NodeFormat{self})
}

// begunFormat returns the newest format whose raise is past the point where it can be vetoed.
func begunFormat(state *catalog.State, nodes []base.NodeFormat) uint32 {
	begun := state.DecidedFormat()
	for _, n := range nodes {
		begun = max(begun, uint32(n.Format))
	}
	return begun
}

// vetoes says which nodes prevent the raise to a format, and what to do about each; "" if none does.
func vetoes(nodes []base.NodeFormat, number uint32, begun bool) string {
	var reasons []string
	for _, n := range nodes {
		switch {
		case n.Error != "":
			reasons = append(reasons, fmt.Sprintf("node %s has not confirmed its version (%s), so start or remove it", n.Node, n.Error))
		case n.NewestFormat < int(number):
			reasons = append(reasons, fmt.Sprintf("node %s runs an older release, so upgrade it", n.Node))
		case n.HoldFormat && !begun:
			reasons = append(reasons, fmt.Sprintf("node %s holds the format, so restart it without HoldFormat (--hold-format)", n.Node))
		}
	}
	return strings.Join(reasons, "; ")
}

func (c *Cluster) describeSelf() base.NodeFormat {
	if host := c.host.Load(); host != nil {
		return describeHost(host, c.cfg.HoldFormat)
	}
	return base.NodeFormat{Node: c.cfg.NodeID, NewestFormat: base.NewestFormat, HoldFormat: c.cfg.HoldFormat, Error: errStarting.Error()}
}

func describeHost(host *replication.Host, hold bool) base.NodeFormat {
	store := host.Store
	n := base.NodeFormat{Node: store.Identity().NodeID, NewestFormat: base.NewestFormat, Format: store.ClusterFormat(), HoldFormat: hold}
	if err := store.Err(); err != nil {
		n.Error = err.Error()
	}
	return n
}

// describeMembers returns the formats of members, in the same order.
func (c *Cluster) describeMembers(ctx context.Context, nodes []string) []base.NodeFormat {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	return describeAll(nodes, func(node string, request byte) ([]byte, error) {
		return c.callTwice(ctx, node, methodFormat, []byte{request})
	})
}

// formatCall sends a request of methodFormat to a node.
type formatCall func(node string, request byte) ([]byte, error)

func describeAll(nodes []string, call formatCall) []base.NodeFormat {
	described := make([]base.NodeFormat, len(nodes))
	var asked sync.WaitGroup
	for i, node := range nodes {
		asked.Go(func() {
			n, err := describeNode(node, call)
			if err != nil {
				n = base.NodeFormat{Error: err.Error()}
			}
			n.Node = node
			described[i] = n
		})
	}
	asked.Wait()
	return described
}

// describeNode asks a node which formats it supports and uses.
func describeNode(node string, call formatCall) (n base.NodeFormat, err error) {
	response, err := call(node, describeFormats)
	if err == nil {
		err = json.Unmarshal(response, &n)
	}
	if errors.Is(err, base.ErrInvalid) { // releases up to 0.2.0 do not know the request
		return base.NodeFormat{Node: node, NewestFormat: base.Format020}, nil
	}
	return n, err
}

// formatCallByAddress returns a formatCall that takes the addresses of nodes, for use before this node is a member.
func (c *Cluster) formatCallByAddress(ctx context.Context) formatCall {
	return func(addr string, request byte) ([]byte, error) {
		return c.pool.Call(ctx, addr, methodFormat, []byte{request})
	}
}

// Founder reports whether this start of the node bootstrapped the cluster.
func (c *Cluster) Founder() bool { return c.founder }

// chooseFirstFormat returns the format of the cluster that this node is bootstrapping. It is the newest that all founders
// accept, unless the cluster takes over the data of a standalone node, whose directory then decides.
func (c *Cluster) chooseFirstFormat(ctx context.Context) (uint32, error) {
	if c.cfg.Lineage != "" {
		return base.Format020, nil
	}
	var addrs []string
	for _, f := range c.membership.Founders {
		if f.ID != c.cfg.NodeID {
			addrs = append(addrs, f.Addr)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	others := describeAll(addrs, c.formatCallByAddress(ctx))
	return uint32(firstFormat(append(others, c.describeSelf()), c.cfg.HeldFormat)), checkReleases(others...)
}

// firstFormat returns the newest format that all founders accept. A founder with HoldFormat accepts only the format of the release
// before its own. limit, if not 0, is Config.HeldFormat.
func firstFormat(founders []base.NodeFormat, limit int) int {
	first := cmp.Or(limit, base.NewestFormat)
	for _, n := range founders {
		switch {
		case n.HoldFormat:
			first = min(first, n.NewestFormat-1)
		case n.NewestFormat != 0:
			first = min(first, n.NewestFormat)
		}
	}
	return max(first, base.Format020)
}

// MarkFounder marks the directory with the first format of the cluster, if this node is a Founder. FinishRaise then raises the
// cluster to it. Call it before any blocking step, because after a restart only this mark tells which format the cluster should get.
func (c *Cluster) MarkFounder(host *replication.Host) error {
	if !c.founder {
		return nil
	}
	return host.Store.MarkFormat(int(c.firstFormat))
}
