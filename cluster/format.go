package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// format describes one cluster format. Each format includes the features of all earlier ones. Moving a cluster to a newer
// format is called a raise.
type format struct {
	number   uint32 // catalog.Settings.Format
	store    byte   // the methodFormat request that marks a directory with this format, so that older releases refuse it
	explicit bool   // only an operator starts the raise, and the catalog records that decision first
	refusal  string // start of the error message when a member prevents the raise
}

// formats returns the formats that a cluster can be raised to, oldest first. The numbers are part of the protocol.
func formats() []format {
	const finalization = "finalization requires all nodes to agree"
	return []format{
		{
			number: base.Format010, store: 1,
			refusal: "Add, Touch, expiry times, range deletes and watches require all nodes to be upgraded",
		},
		{
			number: base.Format020, store: 3,
			refusal: "the format for hot keys and eviction requires all nodes to agree",
		},
		{number: base.Format030, store: 5, explicit: true, refusal: finalization},
		{number: base.Format040, store: 7, explicit: true, refusal: finalization},
		{number: base.Format050, store: 9, explicit: true, refusal: finalization},
		{number: base.Format060, store: 11, explicit: true, refusal: finalization},
		{number: base.Format070, store: 13, explicit: true, refusal: finalization},
	}
}

// The methodFormat requests that do not mark the directory.
const (
	// describeFormats asks for a base.NodeFormat as JSON.
	describeFormats = 0xFF
	// confirmFormat060 asks whether the node reads base.Format060. A node of 0.6.0 sends it before it joins.
	confirmFormat060 = 10
)

// formatNumbered returns the format with the given number.
func formatNumbered(number uint32) format { return formats()[number-base.Format010] }

// UsesFormat implements replication.Format, based on the cached catalog.
func (c *Cluster) UsesFormat(format int) bool {
	return int(c.catalog.State().Settings().Format) >= format
}

// Raise implements replication.Format.
func (c *Cluster) Raise(ctx context.Context, format int) error { return c.raise(ctx, uint32(format)) }

// raise moves the cluster to a format. Any member can veto that in the first round, which stores nothing. Then each member marks
// its directory, and the catalog records the format last.
func (c *Cluster) raise(ctx context.Context, number uint32) error {
	f := formatNumbered(number)
	state, err := c.readCatalog(ctx)
	if err != nil || state.Settings().Format >= number {
		return err
	}
	nodes, described := c.describeParticipants(ctx, state) // nodes without replicas count, since they coordinate commits too
	begun := begunFormat(state, described) >= number
	if reasons := vetoes(described, number, begun); reasons != "" {
		return f.interrupted(begun, fmt.Errorf("%w: %s, and %s", base.ErrUnavailable, f.refusal, reasons))
	}
	if f.explicit && !begun {
		_, err := c.edit(ctx, func(s *catalog.State) ([]base.Write, error) { return s.DecideFormat(number, nodes) })
		if err != nil {
			return err
		}
	}
	if err := c.markMembers(ctx, nodes, f); err != nil {
		return f.interrupted(true, err)
	}
	if _, err := c.edit(ctx, func(s *catalog.State) ([]base.Write, error) { return s.RaiseFormat(number, nodes) }); err != nil {
		return f.interrupted(true, err)
	}
	if !c.founder {
		c.cfg.Logger.Info("cluster format raised; older releases can no longer join or open the data directories", "format", number)
	}
	return nil
}

// interrupted returns the error for a failed raise. If a finalization has begun, the error says so, since it cannot be undone.
func (f format) interrupted(begun bool, err error) error {
	if !f.explicit || !begun {
		return err
	}
	return withUnknownOutcome(fmt.Errorf("%w; finalization has begun, and completes once all nodes are running this release", err))
}

// markMembers asks the nodes to mark their directories with format f.
func (c *Cluster) markMembers(ctx context.Context, nodes []string, f format) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var all errgroup.Group
	for _, node := range nodes {
		all.Go(func() error {
			if _, err := c.callTwice(ctx, node, methodFormat, []byte{f.store}); err != nil {
				return fmt.Errorf("%w: %s, and node %s has not marked its data directory: %v", base.ErrUnavailable, f.refusal, node, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// The pause between two attempts of FinishRaise doubles from firstRaisePause up to maxRaisePause.
const (
	firstRaisePause = 50 * time.Millisecond
	maxRaisePause   = 10 * time.Second
)

// FinishRaise completes a raise that has begun, and retries until ctx is done. A raise has begun if the catalog records the
// decision, or if this node's directory is marked with the format, as a founder's is.
func (c *Cluster) FinishRaise(ctx context.Context) {
	for n := 0; ; n++ {
		begun := max(c.catalog.State().DecidedFormat(), uint32(c.host.Load().Store.ClusterFormat()))
		var err error
		for _, f := range slices.Backward(formats()) { // newest first; a member may support only an older format
			if f.number <= begun && !c.UsesFormat(int(f.number)) {
				err = cmp.Or(c.raise(ctx, f.number), err)
			}
		}
		if err == nil || c.sleep(ctx, backoff.Delay(firstRaisePause, maxRaisePause, n)) != nil {
			return
		}
	}
}

// handleFormat serves methodFormat. Every release responds with base.ErrInvalid to a request that it does not know.
func (c *Cluster) handleFormat(request []byte) ([]byte, error) {
	if len(request) != 1 {
		return nil, fmt.Errorf("%w: a format request has one byte", base.ErrInvalid)
	}
	switch request[0] {
	case describeFormats:
		return json.Marshal(c.describeSelf())
	case confirmFormat060:
		return nil, nil
	}
	for _, f := range formats() {
		if request[0] != f.store {
			continue
		}
		host := c.host.Load()
		if host == nil {
			return nil, errStarting
		}
		return nil, host.Store.MarkFormat(int(f.number))
	}
	return nil, fmt.Errorf("%w: format not supported by this node", base.ErrInvalid)
}

// storeFormat marks this node's directory with the cluster's format, before the node receives any data in that format.
func (c *Cluster) storeFormat() error {
	return c.host.Load().Store.MarkFormat(int(c.catalog.State().Settings().Format))
}

// errReleaseTooOld is the error for a node that runs a release before the previous one.
func errReleaseTooOld(node string) error {
	return fmt.Errorf("%w: %s runs a release before %s, and cannot share a cluster with %s; "+
		"upgrade through each release in turn, or stop all nodes and start them with the new release",
		base.ErrInvalid, node, base.PreviousRelease, base.ModuleVersion)
}

// checkReleases returns an error if one of the nodes runs a release before the previous one. Nodes that did not respond pass.
func checkReleases(nodes ...base.NodeFormat) error {
	for _, n := range nodes {
		if responded := n.NewestFormat != 0; responded && n.NewestFormat < base.PreviousFormat {
			return errReleaseTooOld("node " + n.Node)
		}
	}
	return nil
}
