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

// The limits of a catalog. They keep an encoded State below MaxStateBytes, and each record far below the maximum value size.
const (
	MaxIDBytes      = 128  // of a node id, which travels in every gossip message
	MaxNameBytes    = 128  // of the cluster's name
	MaxAddrBytes    = 300  // of an address: a DNS name of up to 253 bytes, and a port
	MaxZoneBytes    = 64   // of a zone name
	MaxNodes        = 200  // participants; a shard can deduplicate the entries of 256 proposing nodes
	MaxRemoved      = 4096 // records of removed nodes; beyond that, the oldest is deleted
	MaxReplicas     = 16   // of one group: enough for a replication factor of 7 during moves
	MaxReplication  = 7    // more voters would slow every write for little extra safety
	MaxPast         = 16   // previous directory IDs that a node's record keeps
	directoryDigits = 32   // length of a directory or cluster ID: 16 random bytes in hexadecimal
)

// The primary parts of the catalog's keys.
const (
	clusterPrimary = "cluster"
	epochPrimary   = "epoch"
	nodePrimary    = "node"
	shardPrimary   = "shard"
	bootPrimary    = "boot"
)

// Settings are the basic settings of a cluster. After the bootstrap, only Replication and Format can change.
type Settings struct {
	ClusterID   string    // 16 bytes in hexadecimal; unique to the cluster
	Name        string    // a name for people; may be ""
	Shards      int       // the number of data shards; never changes
	Replication int       // how many replicas a shard should have
	Format      uint32    // the cluster format, which limits what nodes may store and send; only increases
	Founded     time.Time // the time of the bootstrap
}

// NodeState is the membership state of a node.
type NodeState uint8

// The states of a node. Their numbers are part of the format.
const (
	Active      NodeState = 1 // holds replicas and may get more
	Draining    NodeState = 2 // gives up each replica once its group has enough healthy ones elsewhere
	Removed     NodeState = 3 // not a member; the record is kept so that the node cannot return unnoticed
	ForcedDrain NodeState = 4 // gives up its replicas even if too few are left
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
	Past       []string  // previous directory IDs, oldest first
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

// Member reports whether the node belongs to the cluster and may hold replicas. Only members count for placement, quorums and
// failure detection.
func (n *NodeRecord) Member() bool { return n.Participates() && n.Kind != NoReplicas }

// Drains reports whether the node is being drained, by force or not.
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
	GroupNew     GroupState = 1 // the group gets its shards from the regrouping in progress
	GroupEnded   GroupState = 2 // a regrouping has moved its shards; it still serves the results of its last entries
)

// Format is the minimum Settings.Format of a cluster that has ever had a group with several shards. Other clusters have format 1.
const Format = 2

// GroupRecord says which shards and which replicas a raft group has. Its slices must not be changed.
type GroupRecord struct {
	Group    base.GroupID
	State    GroupState
	Shards   []base.ShardID // empty for a single-shard group, whose ID is that of its shard
	Ended    time.Time      // when the group entered the state GroupEnded
	Next     uint64         // the next replica id; starts at 1 and only rises
	Founders []Replica      // the initial replicas of the group; never changes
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

// FirstReplicas returns the initial replicas of a group on the given nodes, with IDs that count from 1 in the same order.
// Founders also use it to start the catalog's group, which must run before its record can be written.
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

// The fault functions below validate a value. They return a description of what is wrong, or "" if the value is valid.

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

// faultOf validates a list of replicas: the IDs must be increasing and below Next, and the nodes must be distinct.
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

// roundTime rounds t to the microsecond precision with which the catalog stores times.
func roundTime(t time.Time) time.Time { return base.VersionAt(t).Time() }
