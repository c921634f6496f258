package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// Finalized implements replication.FinalFormat.
func (c *Cluster) Finalized() bool { return c.uses(catalog.FinalFormat) }

// Finalize moves the cluster to the newest format. The error wraps base.ErrUnavailable and names the members that prevent it.
func (c *Cluster) Finalize(ctx context.Context) error {
	if err := c.raise(ctx, catalog.FinalFormat); err != nil {
		return err
	}
	c.pushCatalog(ctx, c.catalog.State()) // so that the caller can use the format through any node
	return nil
}

// finalizeLoop completes a finalization whose coordinator has failed or given up.
func (c *Cluster) finalizeLoop(ctx context.Context) {
	for {
		changed := c.catalog.Changed()
		if c.catalog.State().DecidedFormat() >= catalog.FinalFormat {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	if c.poll(ctx) == nil { // the coordinator normally needs less than that
		c.FinishRaise(ctx)
	}
}

// UpgradeStatus asks all members for their formats. Without a quorum it uses this node's copy of the catalog.
func (c *Cluster) UpgradeStatus(ctx context.Context) base.UpgradeStatus {
	nodes := c.describeMembers(ctx, placement.MemberIDs(c.catalog.State()))
	state, err := c.readCatalog(ctx) // last, as it has the decision before any directory is marked
	if err != nil {
		state = c.catalog.State()
	}
	status := base.UpgradeStatus{Format: int(state.Settings().Format), Nodes: nodes}
	switch {
	case status.Format >= catalog.FinalFormat:
		status.Finalized = true
	case raiseBegun(state, nodes, catalog.FinalFormat):
		status.Finalizing = true
	case err == nil:
		status.RollbackTo = base.PreviousRelease
	}
	return status
}

// StandaloneUpgradeStatus is UpgradeStatus for a standalone node. hold is its HoldFormat option.
func StandaloneUpgradeStatus(host *replication.Host, hold bool) base.UpgradeStatus {
	self := describeHost(host, hold)
	status := base.UpgradeStatus{Format: self.Format, Finalized: self.Format >= catalog.FinalFormat, Nodes: []base.NodeFormat{self}}
	if !status.Finalized {
		status.RollbackTo = base.PreviousRelease
	}
	return status
}

// raiseBegun reports whether the raise to a format is past the point where it can be vetoed.
func raiseBegun(state *catalog.State, nodes []base.NodeFormat, number uint32) bool {
	return state.DecidedFormat() >= number || slices.ContainsFunc(nodes, func(n base.NodeFormat) bool { return n.Format >= int(number) })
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
	return base.NodeFormat{Node: c.cfg.NodeID, NewestFormat: catalog.FinalFormat, HoldFormat: c.cfg.HoldFormat, Error: errStarting.Error()}
}

func describeHost(host *replication.Host, hold bool) base.NodeFormat {
	store := host.Store
	n := base.NodeFormat{Node: store.Identity().NodeID, NewestFormat: catalog.FinalFormat, Format: int(formatOfStore(store)), HoldFormat: hold}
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

func describeNode(node string, call formatCall) (n base.NodeFormat, err error) {
	response, err := call(node, describeFormats)
	if err == nil {
		err = json.Unmarshal(response, &n)
	}
	if !errors.Is(err, base.ErrInvalid) {
		return n, err
	}
	for _, f := range slices.Backward(formats()) { // an older release is asked for one format at a time
		if _, err := call(node, f.known); !errors.Is(err, base.ErrInvalid) {
			return base.NodeFormat{NewestFormat: int(f.number)}, err
		}
	}
	return base.NodeFormat{NewestFormat: catalog.Format}, nil
}

// Founder reports whether this start of the node has founded the cluster.
func (c *Cluster) Founder() bool { return c.founder }

// chooseFirstFormat returns the format of the cluster that this node is bootstrapping. It starts finalized, unless it takes over
// the data of a standalone node, whose directory then decides, or a founder says that it is older or holds the format.
func (c *Cluster) chooseFirstFormat(ctx context.Context) uint32 {
	if c.cfg.HoldFormat || c.cfg.Lineage != "" {
		return catalog.HotFormat
	}
	var addrs []string
	for _, f := range c.membership.Founders {
		if f.ID != c.cfg.NodeID {
			addrs = append(addrs, f.Addr)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	others := describeAll(addrs, func(addr string, request byte) ([]byte, error) {
		return c.pool.Call(ctx, addr, methodFormat, []byte{request})
	})
	for _, n := range others {
		if n.HoldFormat || n.NewestFormat != 0 && n.NewestFormat < catalog.FinalFormat {
			return catalog.HotFormat
		}
	}
	return catalog.FinalFormat
}

// MarkFounder marks the directory with the first format of the cluster, if this node is a Founder. FinishRaise then raises the
// cluster to it. Call it before anything waits: after a restart only the directory says that the cluster is new.
func (c *Cluster) MarkFounder(host *replication.Host) error {
	if !c.founder {
		return nil
	}
	return formatNumbered(c.firstFormat).mark(host.Store)
}
