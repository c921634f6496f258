package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// format is one numbered format of the cluster. Each includes those before it.
type format struct {
	number   uint32 // catalog.Settings.Format
	known    byte   // request of methodFormat: does the node support the format, and agree to it?
	store    byte   // request of methodFormat: mark the directory, so that older releases refuse it
	join     uint8  // the method with which a node joins if this is its newest format
	release  string // the oldest release that reads it
	explicit bool   // only an operator starts the raise, and the catalog records that decision first
	refusal  string // begins the error of a raise that a member prevents
}

// formats returns the formats that a cluster can be raised to, oldest first. The numbers are part of the protocol.
func formats() []format {
	const finalization = "finalization requires all nodes to agree"
	return []format{
		{
			number: catalog.SettlingFormat, known: 0, store: 1, join: methodEnter, release: "0.1.0",
			refusal: "Add, Touch, expiry times, range deletes and watches require all nodes to be upgraded",
		},
		{
			number: catalog.HotFormat, known: 2, store: 3, join: methodEnterHot, release: "0.2.0",
			refusal: "the format for hot keys and eviction requires all nodes to agree",
		},
		{number: base.Format030, known: 4, store: 5, join: methodEnter030, release: "0.3.0", explicit: true, refusal: finalization},
		{number: base.Format040, known: 6, store: 7, join: methodEnter040, release: "0.4.0", explicit: true, refusal: finalization},
		{number: base.Format050, known: 8, store: 9, join: methodEnter050, release: "0.5.0", explicit: true, refusal: finalization},
		{number: base.Format060, known: 10, store: 11, join: methodEnter060, release: "0.6.0", explicit: true, refusal: finalization},
		{number: base.Format070, known: 12, store: 13, join: methodEnter070, release: "0.7.0", explicit: true, refusal: finalization},
	}
}

// describeFormats is the request of methodFormat whose response is a base.NodeFormat as JSON. Releases up to 0.2.0 reject it.
const describeFormats = 0xFF

// formatNumbered returns a row of formats.
func formatNumbered(number uint32) format { return formats()[number-catalog.SettlingFormat] }

// formatOfJoin returns the newest format that a node knows which joins with a method.
func formatOfJoin(method uint8) uint32 {
	for _, f := range formats() {
		if f.join == method {
			return f.number
		}
	}
	return catalog.Format
}

// UsesFormat implements replication.NumberedFormat. It reports what this node has heard.
func (c *Cluster) UsesFormat(format int) bool {
	return int(c.catalog.State().Settings().Format) >= format
}

// Raised implements replication.Format.
func (c *Cluster) Raised() bool { return c.UsesFormat(catalog.SettlingFormat) }

// Raise implements replication.Format.
func (c *Cluster) Raise(ctx context.Context) error { return c.raise(ctx, catalog.SettlingFormat) }

// HotRaised implements replication.HotFormat.
func (c *Cluster) HotRaised() bool { return c.UsesFormat(catalog.HotFormat) }

// RaiseHot implements replication.HotFormat.
func (c *Cluster) RaiseHot(ctx context.Context) error { return c.raise(ctx, catalog.HotFormat) }

// raise moves the cluster to a format. Any member can veto that in the first round, which stores nothing. Then each member marks
// its directory, and the catalog records the format last.
func (c *Cluster) raise(ctx context.Context, number uint32) error {
	f := formatNumbered(number)
	state, err := c.readCatalog(ctx)
	if err != nil || state.Settings().Format >= number {
		return err
	}
	nodes, described := c.describeParticipants(ctx, state) // those without replicas run the commit protocol too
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

// interrupted returns the error of a raise. An operator has to know if it has begun, because that cannot be undone.
func (f format) interrupted(begun bool, err error) error {
	if !f.explicit || !begun {
		return err
	}
	return goesOn(fmt.Errorf("%w; finalization has begun, and completes once all nodes are running this release", err))
}

// markMembers has nodes mark their directories with a format.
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

// FinishRaise completes a raise that has begun, and tries until ctx ends. A raise has begun if the catalog has the decision, or
// if the directory of this node is marked, as that of a founder is.
func (c *Cluster) FinishRaise(ctx context.Context) {
	for n := 0; ; n++ {
		begun := max(c.catalog.State().DecidedFormat(), uint32(c.host.Load().Store.ClusterFormat()))
		var err error
		for _, f := range slices.Backward(formats()) { // a member may know only an older one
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
	if request[0] == describeFormats {
		return json.Marshal(c.describeSelf())
	}
	host := c.host.Load()
	for _, f := range formats() {
		switch request[0] {
		case f.known: // the first round of releases up to 0.2.0
			if c.cfg.HoldFormat && (host == nil || host.Store.ClusterFormat() < int(f.number)) {
				return nil, fmt.Errorf("%w: the node runs with HoldFormat (--hold-format)", base.ErrUnavailable)
			}
			return nil, nil
		case f.store:
			if host == nil {
				return nil, errStarting
			}
			return nil, host.Store.MarkFormat(int(f.number))
		}
	}
	return nil, fmt.Errorf("%w: format not supported by this node", base.ErrInvalid)
}

// storeFormat notes the format of the cluster in the directory of this node, before the node gets what needs it.
func (c *Cluster) storeFormat() error {
	return c.host.Load().Store.MarkFormat(int(c.catalog.State().Settings().Format))
}

// joinMethod returns the newest method for joining that the member at an address knows. The method tells the member which formats
// this node knows.
func (c *Cluster) joinMethod(ctx context.Context, addr string) uint8 {
	for _, f := range slices.Backward(formats()) {
		if _, err := c.pool.Call(ctx, addr, methodFormat, []byte{f.known}); !errors.Is(err, base.ErrInvalid) {
			return f.join
		}
	}
	return methodJoin
}
