package bootstrap

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base/wire"
)

// Membership describes the cluster that a node is a member of.
type Membership struct {
	Cluster   string // id, 16 bytes in hexadecimal
	Name      string
	Shards    int
	Addresses []string // addresses of members, at most 128
}

// fault describes what is invalid about m, or returns "" if it is valid.
func (m *Membership) fault() string {
	return cmp.Or(wire.FaultOfHex("cluster id", m.Cluster, idDigits), wire.FaultOfText("cluster name", m.Name, 0, maxNameBytes))
}

// core is the state and the rules of one node, without I/O. It is not safe for concurrent use.
type core struct {
	self           Peer
	settings       Settings
	defaults       Defaults
	oldest, newest uint32
	peers          []string

	durable durable     // the state as saved on disk
	member  *Membership // the cluster that this node belongs to, or nil
	joining bool        // this node is about to join a cluster
	outside bool        // see Config.Outside

	ownAddrs map[string]bool // addresses that lead to this node
	contacts map[string]*contact
	latest   map[nodeKey]*message // the latest message of each node

	acks         map[nodeKey]bool // the acceptors that are known to have accepted durable.accepted
	knownDecided bool             // some node knows that durable.accepted is decided
	isRejected   bool             // an acceptor rejects durable.accepted
	fatal        error
}

// contact is the state of one address that this node calls.
type contact struct {
	listed   bool     // the address is in the peer list, rather than learned from another node
	last     *message // its last answer
	ok       bool     // the last call was answered
	failures int      // number of consecutive failed calls
	problem  string   // why the node there cannot be in one cluster with this one
	err      error    // the error of the last call
}

func newCore(self Peer, settings Settings, oldest, newest uint32, peers []string, d durable) *core {
	c := &core{
		self: self, settings: settings, oldest: oldest, newest: newest, peers: peers, durable: d,
		ownAddrs: map[string]bool{self.Addr: true}, contacts: map[string]*contact{}, latest: map[nodeKey]*message{}, acks: map[nodeKey]bool{},
	}
	for _, addr := range peers {
		if addr != self.Addr {
			c.contacts[addr] = &contact{listed: true}
		}
	}
	c.commit(d)
	return c
}

// setPeers replaces the peer list. It does nothing once the node has accepted a proposal or is a member.
func (c *core) setPeers(peers []string) {
	if c.durable.accepted != nil || c.member != nil {
		return
	}
	c.peers = peers
	for addr, x := range c.contacts {
		if x.listed && !slices.Contains(peers, addr) {
			delete(c.contacts, addr)
		}
	}
	for _, addr := range peers {
		c.addContact(addr)
		if x := c.contacts[addr]; x != nil {
			x.listed = true
		}
	}
}

// commit adopts a state that has been saved to disk.
func (c *core) commit(d durable) {
	c.durable = d
	c.acks, c.knownDecided, c.isRejected = map[nodeKey]bool{}, d.decided, false
	if d.accepted == nil {
		return
	}
	for _, p := range d.accepted.acceptors() {
		c.addContact(p.Addr)
	}
	c.acks[c.self.key()] = true
	for _, m := range c.latest {
		c.countVote(m)
	}
}

// message returns this node's message for the address to, which is "" for a response.
func (c *core) message(to string) *message {
	m := &message{
		to: to, self: c.self, settings: c.settings, oldest: c.oldest, newest: c.newest,
		status: statusFresh, durable: c.durable, cluster: c.member,
	}
	m.resolved, m.unresolved = c.resolved()
	switch {
	case c.member != nil:
		m.status = statusMember
	case c.outside && to == "":
		m.status = statusOutside
	case c.joining || c.outside: // older releases know no other status that keeps a node out of proposals
		m.status = statusJoining
	}
	for _, addr := range slices.Sorted(maps.Keys(c.contacts)) {
		if x := c.contacts[addr]; x.ok && x.problem == "" && len(m.known) < maxKnown {
			m.known = append(m.known, x.last.self.Addr)
		}
	}
	slices.Sort(m.known)
	m.known = slices.Compact(m.known)
	return m
}

// resolved returns the nodes that the peer list leads to, and its addresses that
// have not led to any.
func (c *core) resolved() (refs []nodeKey, unresolved []string) {
	nodesByName := c.nodesByPeerName()
	for _, addr := range c.peers {
		x := c.contacts[addr]
		switch {
		case c.ownAddrs[addr]:
		case x != nil && x.last != nil && x.last.status == statusOutside:
		case x == nil || x.last == nil || x.problem != "":
			if name, _, several := strings.Cut(addr, ipSeparator); several && len(nodesByName[name]) == 1 && (x == nil || x.failures > 0) {
				continue // a secondary IP address of a known node, such as that of a management network
			}
			unresolved = append(unresolved, addr)
		default:
			refs = append(refs, x.last.self.key())
		}
	}
	slices.SortFunc(refs, nodeKey.compare)
	slices.Sort(unresolved)
	return slices.Compact(refs), slices.Compact(unresolved)
}

// ipSeparator is the separator between a name and one of its IP addresses; see Config.Each.
const ipSeparator = "@"

// nodesByPeerName returns the nodes that have answered at the IP addresses of each name that has several.
func (c *core) nodesByPeerName() map[string]map[nodeKey]bool {
	nodes := map[string]map[nodeKey]bool{}
	for _, addr := range c.peers {
		name, _, several := strings.Cut(addr, ipSeparator)
		if !several {
			continue
		}
		if nodes[name] == nil {
			nodes[name] = map[nodeKey]bool{}
		}
		if x := c.contacts[addr]; c.ownAddrs[addr] {
			nodes[name][c.self.key()] = true
		} else if x != nil && x.last != nil {
			nodes[name][x.last.self.key()] = true
		}
	}
	return nodes
}

// handle processes a request and returns the response. It makes no promises; only step does.
func (c *core) handle(m *message) *message {
	if m.self.key() != c.self.key() && c.member == nil {
		c.record(m)
		c.addContact(m.self.Addr)
		if m.to != "" && len(c.ownAddrs) <= MaxPeers {
			c.addOwnAddr(m.to)
		}
	}
	return c.message("")
}

// addOwnAddr records that the address leads to this node.
func (c *core) addOwnAddr(addr string) {
	if x := c.contacts[addr]; x == nil || !x.ok || x.last.self.key() == c.self.key() {
		c.ownAddrs[addr] = true
		delete(c.contacts, addr)
	}
}

// handleAnswer processes the response from an address that was called.
func (c *core) handleAnswer(addr string, m *message) {
	if m.self.key() == c.self.key() {
		c.ownAddrs[addr] = true
		delete(c.contacts, addr)
		return
	}
	if m.cluster != nil && slices.Contains(c.aliases(), addr) {
		delete(c.ownAddrs, addr)
		c.contacts[addr] = &contact{listed: true}
	}
	x := c.contacts[addr]
	if x == nil {
		return
	}
	x.last, x.ok, x.failures, x.err = m, true, 0, nil
	x.problem = c.problem(m)
	c.record(m)
	for _, known := range m.known {
		c.addContact(known)
	}
	if m.cluster != nil {
		for _, known := range m.cluster.Addresses {
			c.addContact(known)
		}
	}
	if x.problem != "" && x.listed && m.ofCluster() != nil && c.durable.accepted == nil {
		c.fatal = invalid("%s is a member of a cluster that this node cannot join: %s", addr, x.problem)
	}
}

// handleFailure records that a call failed.
func (c *core) handleFailure(addr string, err error) {
	x := c.contacts[addr]
	if x == nil {
		return
	}
	x.ok, x.err = false, err
	x.failures++
	const maxFailures = 5 // a dropped address is added again if another node mentions it
	if x.failures > maxFailures && !x.listed && !c.isAcceptorAt(addr) {
		delete(c.contacts, addr)
	}
}

// problemAt returns why the node at an address cannot be in one cluster with this one, or "".
func (c *core) problemAt(addr string) string {
	if x := c.contacts[addr]; x != nil {
		return x.problem
	}
	return ""
}

// isAcceptorAt reports whether the accepted proposal has an acceptor at the address.
func (c *core) isAcceptorAt(addr string) bool {
	accepted := c.durable.accepted
	return accepted != nil && slices.ContainsFunc(accepted.acceptors(), func(p Peer) bool { return p.Addr == addr })
}

// addContact makes sure that an address is called.
func (c *core) addContact(addr string) {
	if !c.ownAddrs[addr] && c.contacts[addr] == nil && len(c.contacts) < maxContacts {
		c.contacts[addr] = &contact{}
	}
}

// targets returns the addresses to call.
func (c *core) targets() []string { return slices.Sorted(maps.Keys(c.contacts)) }

// aliases returns the listed addresses that have led back to this node. They are still called until the node accepts a proposal,
// because a service name or an outdated DNS record may later lead to a member of a cluster.
func (c *core) aliases() []string {
	return slices.DeleteFunc(slices.Clone(c.peers), func(addr string) bool {
		return c.durable.accepted != nil || !c.ownAddrs[addr] || addr == c.self.Addr
	})
}

// record stores m as its sender's latest message, and counts its vote.
func (c *core) record(m *message) {
	r := m.self.key()
	if _, known := c.latest[r]; known || len(c.latest) < maxLatest {
		c.latest[r] = m
	}
	c.countVote(m)
}

// countVote notes whether m accepts, rejects or has decided this node's accepted proposal. The age of m does not matter.
func (c *core) countVote(m *message) {
	accepted := c.durable.accepted
	if accepted == nil {
		return
	}
	if in := m.ofCluster(); in != nil && in.Cluster == accepted.cluster() {
		c.knownDecided = true
	}
	if accepted.hasAcceptor(m.self.key()) {
		c.acks[m.self.key()] = c.acks[m.self.key()] || accepted.same(m.durable.accepted)
		c.isRejected = c.isRejected || m.rejects(accepted)
	}
}

// ofCluster returns the cluster that the sender belongs to, or has decided to bootstrap. It returns nil if there is none.
func (m *message) ofCluster() *Membership {
	if m.cluster == nil && m.durable.decided {
		return m.durable.accepted.membership()
	}
	return m.cluster
}

// rejects reports whether the sender, an acceptor of p, will never accept it.
func (m *message) rejects(p *proposal) bool {
	if p.same(m.durable.accepted) {
		return false
	}
	return m.durable.minBallot > p.ballot || (m.cluster != nil && m.cluster.Cluster != p.cluster())
}

// problem returns why the sender cannot be in one cluster with this node, or "".
func (c *core) problem(m *message) string { return c.problemWith(&c.settings, m) }

// problemWith is like problem, but assumes that this node has the given settings.
func (c *core) problemWith(settings *Settings, m *message) string {
	switch in := m.ofCluster(); {
	case m.oldest > c.newest || m.newest < c.oldest:
		return fmt.Sprintf("it supports protocols %d to %d, this node %d to %d", m.oldest, m.newest, c.oldest, c.newest)
	case m.self.Node == c.self.Node:
		return fmt.Sprintf("it has the same id %q as this node but another data directory; node ids must be unique", c.self.Node)
	case in == nil:
		return settings.differs(&m.settings)
	case in.Name != c.settings.Name:
		return fmt.Sprintf("it belongs to cluster %q, this node to %q", in.Name, c.settings.Name)
	case in.Shards != c.settings.Shards && c.settings.Shards > 0 && !c.defaults.Shards:
		return fmt.Sprintf("its cluster has %d shards, this node %d", in.Shards, c.settings.Shards)
	}
	return ""
}

// result returns the outcome of the bootstrap, or the zero Result if there is none yet. It must be called only when step has
// nothing left to do.
func (c *core) result() (Result, error) {
	accepted := c.durable.accepted
	switch {
	case c.durable.decided && has(accepted.founders, c.self.key()):
		return Result{Founded: &NewCluster{ID: accepted.cluster(), Settings: accepted.settings, Founders: slices.Clone(accepted.founders)}}, nil
	case c.durable.decided:
		return Result{Join: accepted.membership()}, nil
	case c.fatal != nil:
		return Result{}, c.fatal
	case accepted != nil:
		return Result{}, nil
	}
	found, err := c.existingCluster()
	if err == nil && found == nil {
		err = c.allContradict()
	}
	c.joining = found != nil
	return Result{Join: found}, err
}

// heardPeers reports whether a call to each listed peer has succeeded or failed. It is also true once the node has accepted a
// proposal, since the peers' answers cannot change the outcome then.
func (c *core) heardPeers() bool {
	return c.durable.accepted != nil || !slices.ContainsFunc(c.peers, func(addr string) bool {
		x := c.contacts[addr]
		return x != nil && x.last == nil && x.err == nil
	})
}

// existingCluster returns the existing cluster that the reachable nodes belong to, or nil if there is none.
// The caller owns the result.
func (c *core) existingCluster() (found *Membership, err error) {
	first := "" // the address of a member
	for _, addr := range c.targets() {
		x := c.contacts[addr]
		if !x.ok || x.problem != "" || x.last.ofCluster() == nil {
			continue
		}
		in := x.last.ofCluster()
		if found != nil && found.Cluster != in.Cluster {
			return nil, invalid("the peers belong to two clusters (%s is in %s, %s is in %s); list the peers of only one", first, found.Cluster, addr, in.Cluster)
		}
		if found == nil {
			first = addr
			copied := *in
			copied.Addresses = slices.Clone(in.Addresses)
			found = &copied
		}
	}
	return found, nil
}

// allContradict returns an error if every listed peer has answered, and none is compatible with this node. Differences in
// settings that are only defaults (see Defaults) do not count.
func (c *core) allContradict() error {
	first := ""
	for _, addr := range c.peers {
		x := c.contacts[addr]
		if c.ownAddrs[addr] {
			continue
		}
		if x == nil || !x.ok {
			return nil
		}
		problem := c.problemWith(c.defaults.chosen(c.settings, x.last.settings), x.last)
		if problem == "" {
			return nil
		}
		first = cmp.Or(first, addr+": "+problem)
	}
	if first == "" {
		return nil
	}
	return invalid("no peer is compatible with this node; %s", first)
}

// waiting describes what the node waits for.
func (c *core) waiting() string {
	var parts []string
	for _, addr := range c.peers {
		if c.ownAddrs[addr] && addr != c.self.Addr {
			parts = append(parts, addr+": this is the node's own address")
		}
	}
	_, unresolved := c.resolved()
	for _, addr := range unresolved {
		why := "no response yet"
		if x := c.contacts[addr]; x != nil && x.problem != "" {
			why = x.problem
		} else if x != nil && x.err != nil {
			why = x.err.Error()
		}
		parts = append(parts, addr+": "+why)
	}
	if accepted := c.durable.accepted; accepted != nil {
		var missing []string
		for _, p := range accepted.acceptors() {
			if !c.acks[p.key()] {
				missing = append(missing, p.Node+" at "+p.Addr)
			}
		}
		return strings.Join(append(parts, "waiting for "+strings.Join(missing, ", ")+" to agree"), "; ")
	}
	if c.settings.Expect == 0 {
		return strings.Join(append(parts, "no responding node belongs to a cluster"), "; ")
	}
	parts = append(parts, fmt.Sprintf("%d of %d expected nodes are present", len(c.reachable()), c.settings.Expect))
	return strings.Join(parts, "; ")
}
