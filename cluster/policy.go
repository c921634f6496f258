package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/mux"
)

// PolicyFile holds the policy, that is, the roles and tokens, of a standalone node. A cluster keeps its policy in the catalog.
const PolicyFile = "POLICY"

// EncodePolicy encodes role and token records as the contents of a PolicyFile.
func EncodePolicy(items []base.Item) ([]byte, error) {
	state, err := catalog.Build(items)
	if err != nil {
		return nil, err
	}
	return state.Encode(), nil
}

// DecodePolicy is the inverse of EncodePolicy. An empty or missing file has no records.
func DecodePolicy(buf []byte) ([]base.Item, error) {
	if len(buf) == 0 {
		return nil, nil
	}
	state, err := catalog.Decode(buf)
	if err != nil {
		return nil, err
	}
	return state.Policy(), nil
}

// LoadPolicy returns the records of the PolicyFile of a node.
func LoadPolicy(files Files) ([]base.Item, error) {
	return loadFile(files, PolicyFile, DecodePolicy)
}

// RecoverPolicy saves a cluster's roles and tokens as the PolicyFile of a standalone node, and its eviction rules as the
// EvictionFile. from holds the files of the cluster's nodes. The newest catalog among them is used, and the first one on a tie.
// RecoverPolicy returns the number of roles and tokens, and the time of that catalog's last change. The error wraps
// base.ErrCorrupt if no node has an intact catalog.
func RecoverPolicy(from []Files, into Files) (count int, at time.Time, err error) {
	var newest *catalog.State
	var faults []error
	for _, files := range from {
		state, err := loadFile(files, catalogFile, catalog.Decode)
		if diskio.IsUnreadable(err) { // falling back to an older catalog could revive revoked tokens
			return 0, at, err
		}
		faults = append(faults, err)
		if state != nil && state.Founded() && (newest == nil || state.Epoch() > newest.Epoch()) {
			newest = state
		}
	}
	if newest == nil {
		return 0, at, fmt.Errorf("%w: no directory has a readable catalog (%v)", base.ErrCorrupt, errors.Join(faults...))
	}
	if rules := savedEviction(newest); rules != nil {
		if err := into.Save(EvictionFile, rules); err != nil {
			return 0, at, err
		}
	}
	items := newest.Policy()
	if len(items) == 0 {
		return 0, at, nil
	}
	buf, err := EncodePolicy(items)
	if err == nil {
		err = into.Save(PolicyFile, buf)
	}
	return len(items), newest.Epoch().Time(), err
}

const (
	// policyTimeout is how long sessions are served after the cached catalog was last confirmed to be current.
	// After that time, the policy may have changed without this node knowing.
	policyTimeout = 10 * time.Second
	// confirmInterval is how often a node without a catalog replica confirms its cached catalog, if there are any roles.
	confirmInterval = policyTimeout / 5
	// pushTimeout bounds how long a policy change waits for unresponsive nodes. Such nodes stop serving sessions after
	// policyTimeout.
	pushTimeout = 2 * tick
)

// Policy returns the roles and tokens of the cluster. The error wraps base.ErrUnavailable if the cached catalog has not been
// confirmed to be current within policyTimeout.
func (c *Cluster) Policy() (*access.Policy, error) {
	p := c.policy.Parse(c.catalog.State())
	if p.Err != nil {
		return nil, p.Err
	}
	if len(p.Items) > 0 && c.policy.Age() > policyTimeout {
		return nil, errUnconfirmed()
	}
	return p.Policy, nil
}

func errUnconfirmed() error {
	return fmt.Errorf("%w: this node has lost contact with a quorum of the cluster for %v, so its roles and tokens may be out of date",
		base.ErrUnavailable, policyTimeout)
}

// AwaitPolicy is like Policy, but can wait. A node that has just started does not know yet whether its catalog is current.
// The call waits until the catalog is confirmed, ctx is done, or policyTimeout has passed since the start.
// For an empty policy, see confirmEmptyPolicy.
func (c *Cluster) AwaitPolicy(ctx context.Context) (*access.Policy, error) {
	policy, err := c.Policy()
	if err == nil && c.policy.Age() > policyTimeout {
		return c.confirmEmptyPolicy(ctx)
	}
	left := policyTimeout - time.Since(c.started)
	if err == nil || c.policy.Confirmed() || left <= 0 {
		return policy, err
	}
	c.wakeRefresh()
	if waitErr := c.wait(ctx, left, c.policy.Known(), nil); waitErr != nil {
		return nil, fmt.Errorf("%w; %v", waitErr, err)
	}
	return c.Policy()
}

// confirmEmptyPolicy reads the current catalog, and returns its policy. Nodes do not confirm an empty policy in the background,
// so the first role or token may have been created while this node was unreachable. The call waits for at most policyTimeout.
func (c *Cluster) confirmEmptyPolicy(ctx context.Context) (*access.Policy, error) {
	limited, cancel := context.WithTimeout(ctx, policyTimeout)
	defer cancel()
	for limited.Err() == nil || ctx.Err() != nil {
		began := time.Now()
		if _, err := c.readCatalog(limited); err == nil {
			c.policy.Confirm(began)
			return c.Policy()
		}
		if err := c.wait(ctx, tick, nil, nil); err != nil {
			return nil, fmt.Errorf("%w; %v", err, errUnconfirmed())
		}
	}
	return nil, errUnconfirmed()
}

// KnownPolicy returns the roles and tokens that this node knows, nil if it cannot read them. It is
// cheaper than Policy, as it does not check whether they are still confirmed.
func (c *Cluster) KnownPolicy() *access.Policy { return c.policy.Parse(c.catalog.State()).Policy }

// ChangePolicy changes the roles and tokens of the cluster. When it returns, all members that
// can be reached use the new ones, and have saved them for RecoverPolicy. A member that cannot be reached serves no
// session after policyTimeout.
func (c *Cluster) ChangePolicy(ctx context.Context, fn func(*access.Policy) ([]base.Write, error)) error {
	began := time.Now()
	state, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		have, err := access.New(s.Policy())
		if err != nil {
			return nil, err
		}
		writes, err := fn(have)
		if err != nil {
			return nil, err
		}
		return s.ChangePolicy(writes)
	})
	if err != nil {
		return err
	}
	c.policy.Confirm(began)
	c.pushCatalog(ctx, state)
	return nil
}

// ClosePolicy does nothing. It satisfies an interface that the policy store of a standalone node also implements.
func (c *Cluster) ClosePolicy() {}

// pushCatalog sends state to all nodes, and waits up to pushTimeout until they and this node have saved it.
func (c *Cluster) pushCatalog(ctx context.Context, state *catalog.State) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pushTimeout)
	defer cancel()
	buf := state.Encode()
	var calls sync.WaitGroup
	for _, n := range state.Participants() {
		if n.ID == c.cfg.NodeID {
			continue
		}
		calls.Go(func() {
			if err := c.pushTo(ctx, &n, buf); err != nil {
				c.cfg.Logger.Debug("failed to notify a node of a role or token change", "node", n.ID, "error", err)
			}
		})
	}
	c.awaitSaved(ctx, state)
	calls.Wait()
}

// pushTo sends an encoded catalog to a node. It retries while the node appears to be running, because a busy node would keep
// serving the old policy.
func (c *Cluster) pushTo(ctx context.Context, n *catalog.NodeRecord, state []byte) error {
	if !n.Member() {
		var cancel context.CancelFunc
		ctx, cancel = c.replicalessContext(ctx, n.ID)
		defer cancel()
	}
	for {
		_, err := c.call(ctx, n.ID, methodPush, state)
		if err == nil {
			return nil
		}
		mayRun := mux.CauseOf(err) != base.LinkRefused
		if n.Member() {
			mayRun = c.gossipView().Alive[n.ID]
		}
		if !mayRun || c.sleep(ctx, tick/10) != nil {
			return err
		}
	}
}

// awaitSaved waits up to pushTimeout until followLoop has tried to save state or a newer catalog. It returns at once if this node
// has not cached such a catalog, or if its disk hangs.
func (c *Cluster) awaitSaved(ctx context.Context, state *catalog.State) {
	for end := time.Now().Add(pushTimeout); time.Now().Before(end) && c.catalog.State().Epoch() >= state.Epoch() && !c.diskHangs.Load(); {
		ended := c.saveEnded.Changed()
		if c.saveTried.Load() >= uint64(state.Epoch()) || c.wait(ctx, time.Until(end), ended, nil) != nil {
			return
		}
	}
}

// handlePush caches and saves a catalog that another node has sent with pushCatalog.
func (c *Cluster) handlePush(ctx context.Context, request []byte) error {
	state, err := catalog.Decode(slices.Clone(request))
	if err != nil {
		return err
	}
	if !c.isOurs(state) {
		return fmt.Errorf("%w: the catalog belongs to another cluster", base.ErrInvalid)
	}
	if c.catalog.State().Founded() { // otherwise only the catalog shard is trusted; see Cluster.catalogLost
		c.catalog.Update(state)
	}
	c.confirmPolicy(ctx)
	c.awaitSaved(ctx, state)
	return nil
}

// confirmPolicy confirms that the cached catalog is current, with a linearizable read of the catalog shard. It does nothing if
// there are no roles, or if the last confirmation is younger than confirmInterval. Asking other nodes would not be enough,
// because nodes in a minority could keep confirming each other.
func (c *Cluster) confirmPolicy(ctx context.Context) {
	if c.policy.Age() < confirmInterval || len(c.policy.Parse(c.catalog.State()).Items) == 0 {
		return
	}
	began := time.Now()
	if _, err := c.readCatalog(ctx); err == nil {
		c.policy.Confirm(began)
	}
}

// soloPolicy returns the writes that copy the roles and tokens of a formerly standalone node into the initial catalog. If their
// file is corrupt, the cluster starts without any, which grants no access. An error means that the file is unreadable for now.
func (c *Cluster) soloPolicy() ([]base.Write, error) {
	items, err := LoadPolicy(c.cfg.Files)
	if err != nil && !errors.Is(err, base.ErrCorrupt) {
		return nil, err
	}
	if err != nil {
		c.cfg.Logger.Error("cannot read this node's roles and tokens; the cluster starts without any", "error", err)
	}
	var writes []base.Write
	for _, item := range items {
		writes = append(writes, base.Write{Kind: base.WritePut, Key: item.Key, Value: item.Value})
	}
	return writes, nil
}
