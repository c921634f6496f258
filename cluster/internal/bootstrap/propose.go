package bootstrap

import (
	"bytes"
	"slices"
)

// step returns the durable state that this node should move to next. If changed is true, the caller must save that state,
// pass it to commit, and call step again.
func (c *core) step() (next durable, changed bool) {
	next = c.durable
	switch accepted := c.durable.accepted; {
	case c.member != nil || c.durable.decided:
		return next, false
	case accepted != nil && (c.knownDecided || c.unanimous()):
		next.decided = true
		return next, true
	case accepted != nil && c.isRejected:
		next.accepted = nil
		return next, true
	case accepted != nil:
		return next, false
	}
	accept, minBallot := c.acceptable()
	if cluster, err := c.existingCluster(); cluster != nil || err != nil || c.joining {
		// A cluster already exists. Reject the proposal, so that no node waits for this one to bootstrap another.
		if accept != nil {
			minBallot = max(minBallot, accept.ballot+1)
		}
		accept = nil
	} else if accept == nil && minBallot == c.durable.minBallot {
		accept = c.newProposal()
	}
	next.minBallot = minBallot
	if accept != nil {
		next.accepted, next.minBallot = accept, max(minBallot, accept.ballot+1)
	}
	return next, accept != nil || minBallot != c.durable.minBallot
}

// unanimous reports whether every acceptor is known to have accepted the proposal that this node has accepted.
func (c *core) unanimous() bool {
	return !slices.ContainsFunc(c.durable.accepted.acceptors(), func(p Peer) bool { return !c.acks[p.key()] })
}

// acceptable returns the best proposal from other nodes that this node can accept, or nil. It also returns a minBallot high
// enough to reject the proposals that this node can never accept.
func (c *core) acceptable() (best *proposal, minBallot uint64) {
	minBallot = c.durable.minBallot
	for _, m := range c.latest {
		p := m.durable.accepted
		if p == nil || m.durable.decided || p.ballot < c.durable.minBallot || !p.hasAcceptor(c.self.key()) || c.rejected(p) {
			continue
		}
		switch c.eligible(p) {
		case never:
			minBallot = max(minBallot, p.ballot+1)
		case now:
			if best == nil || p.ballot > best.ballot || (p.ballot == best.ballot && bytes.Compare(p.id[:], best.id[:]) < 0) {
				best = p
			}
		}
	}
	if best != nil && best.ballot < minBallot {
		best = nil
	}
	return best, minBallot
}

// rejected reports whether an acceptor is known to reject the proposal.
func (c *core) rejected(p *proposal) bool {
	return slices.ContainsFunc(p.acceptors(), func(e Peer) bool {
		m := c.latest[e.key()]
		return m != nil && m.rejects(p)
	})
}

// eligibility says whether a node can accept a proposal.
type eligibility int

const (
	never eligibility = iota
	later             // once the whole peer list is resolved
	now
)

// eligible reports when this node can accept a proposal that names it.
func (c *core) eligible(p *proposal) eligibility {
	founder := has(p.founders, c.self.key())
	if c.settings.differs(&p.settings) != "" || (founder && c.settings.Expect == 0) {
		return never
	}
	refs, unresolved := c.resolved()
	if slices.ContainsFunc(refs, func(r nodeKey) bool { return !p.hasAcceptor(r) }) {
		return never
	}
	if len(unresolved) > 0 {
		return later
	}
	return now
}

// reachable returns the latest message of this node and of every responding node that belongs to no cluster.
// It returns nil if two of them have the same node ID.
func (c *core) reachable() map[nodeKey]*message {
	found := map[nodeKey]*message{c.self.key(): c.message("")}
	ids := map[string]nodeKey{c.self.Node: c.self.key()}
	for _, x := range c.contacts {
		if !x.ok || x.problem != "" {
			continue
		}
		r := x.last.self.key()
		m := c.latest[r]
		if m == nil || m.status != statusFresh || m.durable.decided {
			continue
		}
		if other, taken := ids[r.node]; taken && other != r {
			return nil
		}
		ids[r.node], found[r] = r, m
	}
	return found
}

// newProposal returns what this node would propose, nil if it has to wait.
func (c *core) newProposal() *proposal {
	reachable := c.reachable()
	if c.settings.Expect == 0 || len(reachable) < c.settings.Expect {
		return nil
	}
	var able []Peer
	for _, m := range reachable {
		if m.settings.Expect > 0 && closure(reachable, []Peer{m.self}) != nil {
			able = append(able, m.self)
		}
	}
	slices.SortFunc(able, comparePeers)
	if len(able) < c.settings.Expect {
		return nil
	}
	founders := able[:c.settings.Expect]
	p := &proposal{ballot: max(c.durable.minBallot, 1), settings: c.settings, founders: founders}
	for _, e := range closure(reachable, founders) {
		if !has(founders, e.key()) {
			p.witnesses = append(p.witnesses, e)
		}
		p.ballot = max(p.ballot, reachable[e.key()].durable.minBallot)
	}
	slices.SortFunc(p.witnesses, comparePeers)
	if !p.hasAcceptor(c.self.key()) || len(founders)+len(p.witnesses) > MaxAcceptors || p.ballot > maxBallot {
		return nil
	}
	return p.withID()
}

func comparePeers(a, b Peer) int { return a.key().compare(b.key()) }

// closure returns the nodes in from, and all nodes that their peer lists lead to, transitively. It returns nil if any of these
// nodes is unreachable or has unresolved peers.
func closure(reachable map[nodeKey]*message, from []Peer) []Peer {
	found := slices.Clone(from)
	seen := map[nodeKey]bool{}
	for _, p := range from {
		seen[p.key()] = true
	}
	for i := 0; i < len(found); i++ {
		m := reachable[found[i].key()]
		if len(m.unresolved) > 0 {
			return nil
		}
		for _, r := range m.resolved {
			next := reachable[r]
			if next == nil {
				return nil
			}
			if !seen[r] {
				seen[r] = true
				found = append(found, next.self)
			}
		}
	}
	return found
}
