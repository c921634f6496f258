package faultnet

import (
	"context"

	"github.com/distributedcache/cache/internal/mux"
)

// DialFault is what happens to new connections from one node to another, as under a stateful firewall or with wrong name
// records. Open connections are not affected. The zero DialFault is none.
type DialFault struct {
	// Err is the error of each dial.
	Err error
	// Hangs makes a dial wait for its timeout. It then fails with Err, if that is set.
	Hangs bool
	// LeadsTo is the address at which the dial arrives instead.
	LeadsTo string
}

// SetDialFault changes what happens to the dials from one address to another, until Heal.
func (n *Net) SetDialFault(from, to string, fault DialFault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.dialFaults[pair{from, to}] = fault
}

// applyDialFault returns the target at which a dial arrives, or its error.
func (n *Net) applyDialFault(ctx context.Context, from *Endpoint, target string) (string, error) {
	node, to := mux.SplitTarget(target)
	n.mu.Lock()
	fault := n.mu.dialFaults[pair{from.addr, to}]
	n.mu.Unlock()
	if fault.Hangs {
		ended := sleep(ctx, dialTimeout)
		if fault.Err == nil && ended != nil {
			return "", ended
		}
		if fault.Err == nil {
			return "", errTimedOut
		}
	}
	if fault.LeadsTo != "" {
		target = mux.Target(node, fault.LeadsTo)
	}
	return target, fault.Err
}
