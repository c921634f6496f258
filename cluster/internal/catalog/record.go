package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// CatalogGroup is the group of the catalog.
const CatalogGroup = base.CatalogGroup

// The bounds of a catalog. They keep a whole State below MaxStateBytes and a
// record far below what a value may have.
const (
	MaxIDBytes      = 128  // of a node id, which travels in every gossip message
	MaxNameBytes    = 128  // of the cluster's name
	MaxAddrBytes    = 300  // a DNS name has at most 253, and a port
	MaxZoneBytes    = 64   // a label, not a description
	MaxNodes        = 200  // that participate: a shard remembers the entries of 256 nodes that write to it
	MaxRemoved      = 4096 // records of removed nodes; the oldest is deleted for one more
	MaxReplicas     = 16   // of one shard: a replication factor of 7, and moves
	MaxReplication  = 7    // more voters cost each write more than they protect
	MaxPast         = 16   // directories that a node had before
	directoryDigits = 32   // 16 random bytes in hexadecimal
)

// The primaries of the catalog's keys.
const (
	clusterPrimary = "cluster"
	epochPrimary   = "epoch"
	nodePrimary    = "node"
	shardPrimary   = "shard"
	bootPrimary    = "boot"
)

// Settings are what all nodes of a cluster share. Only the replication factor
// and, upwards, the format may change after the founding.
type Settings struct {
	ClusterID   string // 16 bytes in hexadecimal; two clusters never have the same
	Name        string // what people call it; may be ""
	Shards      int    // that hold data; never changes
	Replication int    // how many replicas a shard should have
	Format      uint32 // of what the nodes write to one another's disks; only rises
	Founded     time.Time
}

// NodeState is what a node is to the cluster.
type NodeState uint8

// The states of a node. Their numbers are part of the format.
const (
	Active      NodeState = 1 // holds replicas and may get more
	Draining    NodeState = 2 // gives its replicas away, each once enough others work
	Removed     NodeState = 3 // no member; kept so that it cannot come back unnoticed
	ForcedDrain NodeState = 4 // gives its replicas away, also if too few are left: a forced drain
)

// String returns "active", "draining", "removed" or "draining by force".
func (s NodeState) String() string {
	names := [...]string{Active: "active", Draining: "draining", Removed: "removed", ForcedDrain: "draining by force"}
	if s < Active || s > ForcedDrain {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return names[s]
}

// NodeRecord is what the cluster knows of a node. Times are kept in
// microseconds.
type NodeRecord struct {
	ID         string
	Directory  string // random id of its data directory, 16 bytes in hexadecimal
	Addr       string // host:port
	Zone       string // "" = none
	State      NodeState
	Joined     time.Time
	Changed    time.Time // the last change of State or Directory
	Past       []string  // directories it had before, the oldest first
	WasRemoved time.Time // the last removal before it joined again; zero if there was none
	Kind       NodeKind

	Protections Protections
}

// LastRemoval returns when the node was last removed; zero if never.
func (n *NodeRecord) LastRemoval() time.Time {
	if n.State == Removed {
		return n.Changed
	}
	return n.WasRemoved
}

// Participates reports whether the node belongs to the cluster, with or without replicas.
func (n *NodeRecord) Participates() bool { return n.State == Active || n.Drains() }

// Member reports whether the node belongs to the cluster and may hold replicas. Only members count for placement, quorums and verdicts.
func (n *NodeRecord) Member() bool { return n.Participates() && n.Kind != NoReplicas }

// Drains reports whether the node gives its replicas away.
func (n *NodeRecord) Drains() bool { return n.State == Draining || n.State == ForcedDrain }

// Replica is one replica of a shard: its id in the raft group, the node, and the
// data directory that holds it.
type Replica struct {
	ID        uint64
	Node      string
	Directory string
}

// GroupState says whether a group has its shards.
type GroupState uint8

// The states of a group. Their numbers are part of the format.
const (
	GroupServing GroupState = 0
	GroupNew     GroupState = 1 // it gets them with the regrouping that is in progress
	GroupEnded   GroupState = 2 // other groups have them now; it still answers for its last entries
)

// Format is Settings.Format of a cluster that has, or had, groups of several shards; 1 is that of all others.
const Format = 2

// GroupRecord says which shards and which replicas a raft group has. Its slices must not be changed.
type GroupRecord struct {
	Group    base.GroupID
	State    GroupState
	Shards   []base.ShardID // of a group of several; all others have their own
	Ended    time.Time      // see GroupEnded
	Next     uint64         // the next replica id; starts at 1 and only rises
	Founders []Replica      // the members that the group was started with, for ever
	Replicas []Replica      // ordered by id
}

// Owned returns the shards that the group has now. The catalog has none.
func (r *GroupRecord) Owned() []base.ShardID {
	shard, single := r.Group.Single()
	switch {
	case r.State != GroupServing || r.Group == CatalogGroup || r.Next == 0:
		return nil
	case single:
		return []base.ShardID{shard}
	}
	return r.Shards
}

// Replica returns the replica with that id.
func (r *GroupRecord) Replica(id uint64) (Replica, bool) {
	for _, replica := range r.Replicas {
		if replica.ID == id {
			return replica, true
		}
	}
	return Replica{}, false
}

// On returns the replica on that node.
func (r *GroupRecord) On(node string) (Replica, bool) {
	for _, replica := range r.Replicas {
		if replica.Node == node {
			return replica, true
		}
	}
	return Replica{}, false
}

// FirstReplicas returns the replicas that a shard is founded with, on these
// nodes in this order: the ids count from 1. The catalog's group has to run
// before its record can be written.
func FirstReplicas(nodes []NodeRecord) []Replica {
	replicas := make([]Replica, len(nodes))
	for i, n := range nodes {
		replicas[i] = Replica{ID: uint64(i + 1), Node: n.ID, Directory: n.Directory}
	}
	return replicas
}

func clusterKey() base.Key             { return base.K(clusterPrimary, "") }
func epochKey() base.Key               { return base.K(epochPrimary, "") }
func nodeKey(id string) base.Key       { return base.K(nodePrimary, id) }
func groupKey(s base.GroupID) base.Key { return base.K(shardPrimary, fmt.Sprintf("%05d", s)) }

// The checks below return what is wrong with a value, or "".

func faultOfHex(what, s string) string { return wire.FaultOfHex(what, s, directoryDigits) }

func (s *Settings) fault() string {
	bounds := ""
	switch {
	case s.Shards < 1 || s.Shards > base.MaxShards:
		bounds = fmt.Sprintf("%d shards, there must be 1 to %d", s.Shards, base.MaxShards)
	case s.Replication < 1 || s.Replication > MaxReplication:
		bounds = fmt.Sprintf("replication factor %d, it must be 1 to %d", s.Replication, MaxReplication)
	case s.Format == 0:
		bounds = "the format is missing"
	}
	return cmp.Or(faultOfHex("cluster id", s.ClusterID),
		wire.FaultOfText("cluster name", s.Name, 0, MaxNameBytes), bounds)
}

func (n *NodeRecord) fault() string {
	faults := []string{
		wire.FaultOfText("node id", n.ID, 1, MaxIDBytes), faultOfHex("directory id", n.Directory),
		wire.FaultOfText("address", n.Addr, 1, MaxAddrBytes), wire.FaultOfText("zone", n.Zone, 0, MaxZoneBytes),
	}
	for _, past := range n.Past {
		faults = append(faults, faultOfHex("past directory", past))
	}
	switch {
	case n.State < Active || n.State > ForcedDrain:
		faults = append(faults, n.State.String()+" is not a valid node state")
	case n.Kind > NoReplicas:
		faults = append(faults, fmt.Sprintf("%d is not a valid kind of node", n.Kind))
	case slices.Contains(n.Past, n.Directory):
		faults = append(faults, "the current directory is listed as a past one")
	}
	return cmp.Or(faults...)
}

func (r *GroupRecord) fault() string {
	switch {
	case r.Group > base.LastGroup || r.State > GroupEnded:
		return fmt.Sprintf("group %d has the invalid state %d", r.Group, r.State)
	case (r.Group >= base.FirstGroup && r.State != GroupEnded) != (len(r.Shards) > 0):
		return fmt.Sprintf("group %d has %d shards", r.Group, len(r.Shards))
	case r.Next < 1:
		return "the next replica id is 0"
	}
	return cmp.Or(r.faultOf("founders", r.Founders), r.faultOf("replicas", r.Replicas))
}

// faultOf checks a list of replicas: rising ids below Next, each on a node of
// its own.
func (r *GroupRecord) faultOf(what string, list []Replica) string {
	last := uint64(0)
	for i, replica := range list {
		if replica.ID <= last || replica.ID >= r.Next {
			return fmt.Sprintf("%s: replica id %d after %d, the next is %d", what, replica.ID, last, r.Next)
		}
		last = replica.ID
		for _, other := range list[:i] {
			if other.Node == replica.Node {
				return fmt.Sprintf("%s: %d and %d are on one node", what, other.ID, replica.ID)
			}
		}
		if f := cmp.Or(wire.FaultOfText("node id", replica.Node, 1, MaxIDBytes), faultOfHex("directory id", replica.Directory)); f != "" {
			return f
		}
	}
	return ""
}

func microseconds(t time.Time) uint64 { return uint64(base.VersionAt(t)) }

// roundTime returns t as it is kept.
func roundTime(t time.Time) time.Time { return base.VersionAt(t).Time() }
