package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
)

// Raised implements replication.Format.
func (c *Cluster) Raised() bool { return c.catalog.State().Settings().Format >= catalog.SettlingFormat }

// Raise implements replication.Format. Each member first notes on its disk that older versions must not open its
// directory any more.
func (c *Cluster) Raise(ctx context.Context) error {
	state, err := c.readCatalog(ctx)
	if err != nil {
		return err
	}
	asked, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var nodes []string
	var all errgroup.Group
	for _, n := range state.Members() {
		nodes = append(nodes, n.ID)
		all.Go(func() error {
			if _, err := c.call(asked, n.ID, methodFormat, []byte{formatStore}); err != nil {
				return fmt.Errorf("%w: adds, touches, times of expiry, deleted ranges and watches need all nodes of this version, and node %s does not say "+
					"that it has it; upgrade, start or remove that node: %v", base.ErrUnavailable, n.ID, err)
			}
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	_, err = c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) { return s.RaiseFormat(nodes) })
	return err
}

// foundersTimeout bounds how long RaiseIfNew waits for other founders, which start at the same time.
const foundersTimeout = 2 * time.Second

// RaiseIfNew raises the format of a cluster that this node has just founded. Otherwise the first call that needs the format would fail
// if a member is down then. A cluster that was upgraded keeps the way back until such a call, and so does one with a founder that is older.
func (c *Cluster) RaiseIfNew(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, foundersTimeout)
	defer cancel()
	for c.founder && !c.Raised() && c.Raise(ctx) != nil && c.sleep(ctx, bootstrapInterval) == nil {
	}
}

// The requests of methodFormat.
const (
	formatKnown = 0 // is the node of a version that knows the format?
	formatStore = 1 // may others send it what needs the format from now on?
)

// handleFormat answers that this version knows catalog.SettlingFormat. Older versions answer with an error.
func (c *Cluster) handleFormat(request []byte) ([]byte, error) {
	switch {
	case slices.Equal(request, []byte{formatKnown}):
		return nil, nil
	case !slices.Equal(request, []byte{formatStore}):
		return nil, fmt.Errorf("%w: a format that this node does not know", base.ErrInvalid)
	}
	host := c.host.Load()
	if host == nil {
		return nil, errStarting
	}
	return nil, host.Store.RaiseFormat()
}
