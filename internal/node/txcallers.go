package node

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/security/audit"
)

// maxTxCallers bounds the sessions that share one run of a transaction.
const maxTxCallers = 1024

// txCallers is the guard of a transaction in which sessions other than its owner act. The owner is the caller that started it.
type txCallers struct {
	replication.Guard // the guard of the session that is acting now

	current *txCaller
	owner   replication.Guard // checks the owner's permissions; nil if the owner is the process
	trail   *trail            // the owner's trail; nil without an audit log
	callers []*txCaller
}

var _ replication.FilteringGuard = (*txCallers)(nil)

// HiddenIn implements replication.FilteringGuard. It hides what either the session or the owner must not see.
func (s *txCallers) HiddenIn(r base.Range) func(base.Key) bool {
	own := s.current.own.HiddenIn(r)
	owner, filters := s.owner.(replication.FilteringGuard)
	if !filters {
		return own
	}
	switch other := owner.HiddenIn(r); {
	case own == nil:
		return other
	case other != nil:
		return func(key base.Key) bool { return own(key) || other(key) }
	}
	return own
}

// txCaller is the guard of one session in a shared transaction. It allows only what both the session and the owner may do.
type txCaller struct {
	owner replication.Guard // may be nil
	own   scanGuard
	wrote []base.Key
	guard replication.Guard // the txCaller itself, or its trail
}

// ActIn makes the following operations of tx run as the caller of n, for permission checks and the audit log.
func (n *Node) ActIn(tx *Tx) error {
	guard, err := tx.GuardOn(n.host)
	if err != nil {
		return err
	}
	shared, ok := guard.(*txCallers)
	if !ok {
		shared = &txCallers{Guard: guard, owner: guard}
		if t, audited := guard.(*trail); audited {
			shared.owner, shared.trail = t.inner, t
		}
	}
	at := slices.IndexFunc(shared.callers, func(c *txCaller) bool { return c.own.session == n.who })
	if at < 0 {
		if err := shared.add(n); err != nil {
			return err
		}
		at = len(shared.callers) - 1
	}
	shared.current = shared.callers[at]
	shared.Guard = shared.current.guard
	tx.Guard(shared)
	return nil
}

func (s *txCallers) add(n *Node) error {
	if len(s.callers) == maxTxCallers {
		return fmt.Errorf("%w: more than %d sessions act in the transaction", base.ErrTooLarge, maxTxCallers)
	}
	c := &txCaller{owner: s.owner, own: scanGuard{session: n.who}}
	c.guard = c
	err := n.mayEnter(access.MayRead | access.MayWrite)
	if s.trail != nil {
		t := s.trail.addGuest(n)
		c.guard = t.beginRun(c)
		if err != nil {
			err = t.refused(err, audit.Record{})
		}
	}
	if err == nil {
		s.callers = append(s.callers, c)
	}
	return err
}

// RecheckCallers checks again that each session may make its writes in tx, because permissions can change while the function runs.
func (n *Node) RecheckCallers(tx *Tx) error {
	guard, _ := tx.GuardOn(n.host) // cannot fail: the function of tx has just run on this host
	shared, ok := guard.(*txCallers)
	if !ok {
		return nil
	}
	for _, c := range shared.callers {
		for _, key := range c.wrote {
			if err := c.guard.MayWrite(key); err != nil {
				return err
			}
		}
	}
	return nil
}

// MayRead implements replication.Guard.
func (c *txCaller) MayRead(key base.Key) error {
	if c.owner == nil {
		return c.own.MayRead(key)
	}
	return cmp.Or(c.own.MayRead(key), c.owner.MayRead(key))
}

// MayScan implements replication.Guard.
func (c *txCaller) MayScan(r base.Range) error {
	if c.owner == nil {
		return c.own.MayScan(r)
	}
	return cmp.Or(c.own.MayScan(r), c.owner.MayScan(r))
}

// MayOperate implements replication.Guard.
func (c *txCaller) MayOperate() error {
	if c.owner == nil {
		return c.own.MayOperate()
	}
	return cmp.Or(c.own.MayOperate(), c.owner.MayOperate())
}

// MayWrite implements replication.Guard.
func (c *txCaller) MayWrite(key base.Key) error {
	err := c.own.MayWrite(key)
	if err == nil && c.owner != nil {
		err = c.owner.MayWrite(key)
	}
	if err == nil {
		c.wrote = append(c.wrote, key)
	}
	return err
}
