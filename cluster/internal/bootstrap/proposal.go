package bootstrap

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Size limits. A message carries at most two lists of acceptors, so messages stay small.
const (
	MaxExpect    = 128  // founders of a cluster; further nodes join afterward
	MaxPeers     = 128  // addresses in a peer list
	MaxAcceptors = 256  // founders and witnesses of a proposal
	maxContacts  = 512  // addresses that a node calls
	maxKnown     = 128  // addresses that a message passes on
	maxLatest    = 1024 // nodes whose latest message is kept
	maxIDBytes   = 128
	maxNameBytes = 128
	maxAddrBytes = 300
	maxZoneBytes = 64
	idDigits     = 32 // 16 bytes in hexadecimal
	maxBallot    = 1 << 40
)

// nodeKey identifies a node during the bootstrap. It includes the directory ID because promises are stored in the directory:
// the same node with a wiped disk has forgotten them, and counts as a different node.
type nodeKey struct{ node, directory string }

func (r nodeKey) compare(o nodeKey) int {
	return cmp.Or(strings.Compare(r.node, o.node), strings.Compare(r.directory, o.directory))
}

// Peer is a node as it describes itself.
type Peer struct {
	Node      string
	Directory string // random id of its data directory, 16 bytes in hexadecimal
	Addr      string // where others reach it, host:port
	Zone      string
}

func (p *Peer) key() nodeKey { return nodeKey{p.Node, p.Directory} }

// fault describes what is invalid about p, or returns "" if it is valid. The other fault methods do the same.
func (p *Peer) fault() string {
	return cmp.Or(
		wire.FaultOfText("node id", p.Node, 1, maxIDBytes), wire.FaultOfHex("directory id", p.Directory, idDigits),
		wire.FaultOfText("address", p.Addr, 1, maxAddrBytes), wire.FaultOfText("zone", p.Zone, 0, maxZoneBytes),
	)
}

// Settings are what founders have to agree on.
type Settings struct {
	Name        string // the name of the cluster; may be ""
	Expect      int    // the number of founders; 0 if the node only joins
	Shards      int    // a node that only joins may pass 0 to accept any count
	Replication int
}

func (t *Settings) fault() string {
	switch {
	case t.Expect < 0 || t.Expect > MaxExpect:
		return fmt.Sprintf("%d nodes are expected, but at most %d can bootstrap a cluster", t.Expect, MaxExpect)
	case t.Shards < 0 || t.Shards > base.MaxShards || (t.Shards == 0 && t.Expect > 0):
		return fmt.Sprintf("%d shards, there must be 1 to %d", t.Shards, base.MaxShards)
	case t.Replication < 1 || t.Replication > MaxExpect:
		return fmt.Sprintf("replication factor %d", t.Replication)
	}
	return wire.FaultOfText("cluster name", t.Name, 0, maxNameBytes)
}

// Defaults marks the settings that have default values, rather than values chosen by a user. A node never fails because a peer
// contradicts such a setting. It waits until the other nodes have created a cluster, and joins that cluster. It does not adopt
// their values for a proposal, so it bootstraps only with nodes that agree.
type Defaults struct {
	Expect      bool
	Shards      bool
	Replication bool
}

// chosen returns t, with each setting that is only a default replaced by its value in other.
func (d Defaults) chosen(t, other Settings) *Settings {
	if d.Expect {
		t.Expect = other.Expect
	}
	if d.Shards {
		t.Shards = other.Shards
	}
	if d.Replication {
		t.Replication = other.Replication
	}
	return &t
}

// differs describes a conflict between the settings of two nodes without a cluster, or returns "" if there is none.
func (t *Settings) differs(o *Settings) string {
	switch {
	case t.Name != o.Name:
		return fmt.Sprintf("it belongs to cluster %q, this node to %q", o.Name, t.Name)
	case t.Shards != o.Shards && t.Shards > 0 && o.Shards > 0:
		return fmt.Sprintf("it has %d shards, this node %d", o.Shards, t.Shards)
	case t.Replication != o.Replication:
		return fmt.Sprintf("its replication factor is %d, this node's is %d", o.Replication, t.Replication)
	case t.Expect != o.Expect && t.Expect > 0 && o.Expect > 0:
		return fmt.Sprintf("it expects %d nodes, this node %d", o.Expect, t.Expect)
	}
	return ""
}

// proposal names a set of nodes that could bootstrap a cluster. It is immutable.
type proposal struct {
	ballot    uint64
	settings  Settings
	founders  []Peer // ordered by id
	witnesses []Peer // the other acceptors, ordered by id and directory
	id        [sha256.Size]byte
}

// withID fills in the id.
func (p *proposal) withID() *proposal {
	p.id = sha256.Sum256(appendProposal(nil, p))
	return p
}

// cluster returns the ID of the cluster that the proposal would create.
func (p *proposal) cluster() string { return hex.EncodeToString(p.id[:idDigits/2]) }

// same reports whether p and o are the same proposal. It returns false if either is nil.
func (p *proposal) same(o *proposal) bool { return p != nil && o != nil && p.id == o.id }

func (p *proposal) acceptors() []Peer { return slices.Concat(p.founders, p.witnesses) }

func has(peers []Peer, r nodeKey) bool {
	return slices.ContainsFunc(peers, func(p Peer) bool { return p.key() == r })
}

func (p *proposal) hasAcceptor(r nodeKey) bool { return has(p.founders, r) || has(p.witnesses, r) }

func (p *proposal) fault() string {
	if f := p.settings.fault(); f != "" {
		return f
	}
	if len(p.founders) != p.settings.Expect || p.ballot == 0 || p.ballot > maxBallot {
		return "wrong number of founders, or ballot out of range"
	}
	for i := range p.founders {
		if i > 0 && p.founders[i-1].Node >= p.founders[i].Node {
			return "founders out of order"
		}
	}
	for i := range p.witnesses {
		if i > 0 && p.witnesses[i-1].key().compare(p.witnesses[i].key()) >= 0 || has(p.founders, p.witnesses[i].key()) {
			return "witnesses out of order"
		}
	}
	for _, peer := range p.acceptors() {
		if f := peer.fault(); f != "" {
			return f
		}
	}
	return ""
}

func (p *proposal) membership() *Membership {
	m := &Membership{Cluster: p.cluster(), Name: p.settings.Name, Shards: p.settings.Shards}
	for _, peer := range p.founders {
		m.Addresses = append(m.Addresses, peer.Addr)
	}
	return m
}
