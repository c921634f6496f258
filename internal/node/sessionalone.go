package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// ownPolicy keeps the roles and tokens of a standalone node in a small file in its data directory.
type ownPolicy struct {
	files  cluster.Files
	clock  base.Clock // sets the versions of the records, which show when a token was renewed
	broken error      // why the file cannot be read; nil if it can
	policy atomic.Pointer[access.Policy]

	mu     sync.Mutex // protects the fields below and the file
	items  []base.Item
	closed bool
}

// openPolicy reads the policy of a standalone node. If the file is corrupt, the node still opens and serves the process, and only
// sessions are rejected. openPolicy fails only on an I/O error, which may be gone at the next start.
func openPolicy(files cluster.Files, clock base.Clock) (*ownPolicy, error) {
	p := &ownPolicy{files: files, clock: clock}
	items, err := cluster.LoadPolicy(files)
	if diskio.IsUnreadable(err) {
		return nil, err
	}
	p.items = items
	var policy *access.Policy
	if err == nil {
		policy, err = access.New(p.items)
	}
	if err != nil {
		p.broken = fmt.Errorf("cannot read this node's roles and tokens; to start without them, stop the node and remove cluster/%[1]s and "+
			"cluster/%[1]s.copy from its data directory: %[2]w", cluster.PolicyFile, err)
	}
	p.policy.Store(policy)
	return p, nil
}

// fixedPolicy returns a read-only implementation of policies that always returns p.
func fixedPolicy(p *access.Policy) policies {
	fixed := &ownPolicy{closed: true}
	fixed.policy.Store(p)
	return fixed
}

// Policy implements policies.
func (p *ownPolicy) Policy() (*access.Policy, error) { return p.policy.Load(), p.broken }

// AwaitPolicy implements policies.
func (p *ownPolicy) AwaitPolicy(context.Context) (*access.Policy, error) { return p.Policy() }

// KnownPolicy implements policies.
func (p *ownPolicy) KnownPolicy() *access.Policy { return p.policy.Load() }

// ChangePolicy implements policies. The change is on the disk when it returns.
func (p *ownPolicy) ChangePolicy(_ context.Context, fn func(*access.Policy) ([]base.Write, error)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return base.ErrClosed
	}
	have, err := p.Policy()
	if err != nil {
		return err
	}
	writes, err := fn(have)
	if err != nil || len(writes) == 0 {
		return err
	}
	items := slices.Clone(p.items)
	for _, w := range writes {
		items = slices.DeleteFunc(items, func(it base.Item) bool { return it.Key == w.Key })
		if w.Kind == base.WritePut {
			items = append(items, base.Item{Key: w.Key, Value: w.Value, Version: max(1, base.VersionAt(p.clock()))})
		}
	}
	policy, err := access.New(items)
	if err != nil {
		return err
	}
	buf, err := cluster.EncodePolicy(items)
	if err != nil {
		return err
	}
	if err := p.files.Save(cluster.PolicyFile, buf); err != nil {
		return &base.Error{Outcome: base.OutcomeUnknown, Err: err} // the next start may find the old policy or the new one
	}
	p.items = items
	p.policy.Store(policy)
	return nil
}

// ClosePolicy implements policies.
func (p *ownPolicy) ClosePolicy() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}
