package catalog

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// NodeKind says what a node stores, and for how long. Kinds other than Durable are recorded only from base.Format060 on.
type NodeKind uint8

// The kinds of nodes. Their numbers are part of the format.
const (
	Durable    NodeKind = 0 // its disk outlasts its process
	Transient  NodeKind = 1 // its disk is lost when its process exits, so the cluster may forget it
	NoReplicas NodeKind = 2 // it serves calls and stores nothing, and may be forgotten too
)

// MaxReplicaless bounds the nodes without replicas. The rest of MaxNodes is reserved for members, so that a failed member can
// always be replaced.
const MaxReplicaless = 180

// maxForgotten bounds the nodes of one call of Forget, which keeps its batch far below the limit of writes.
const maxForgotten = 32

const (
	// forgottenPrimary names the record that each Forget writes. Only its version is used: see Cache.WronglyOmitsSelf.
	forgottenPrimary = "forgotten"
	// placementPrimary names the record that stores the PlacementEpoch. Only changes that leave the placement intact write it.
	placementPrimary = "placement"
)

func forgottenKey() base.Key { return base.K(forgottenPrimary, "") }
func placementKey() base.Key { return base.K(placementPrimary, "") }

func encodePlacementEpoch(epoch base.Version) []byte {
	return wire.AppendUvarint([]byte{recordVersion}, uint64(epoch))
}

func decodePlacementEpoch(buf []byte) (base.Version, error) {
	return decode("placement epoch", buf, recordVersion, func(*base.Version) string { return "" }, readVersion)
}

// PlacementEpoch returns the Epoch of the last change that could affect the placement, which excludes changes that concern only
// nodes without replicas. A plan stays valid while it is unchanged, so the churn of such nodes cannot delay a repair.
func (s *State) PlacementEpoch() base.Version {
	if s.versions[placementKey()] == s.Epoch() {
		return s.placementEpoch
	}
	return s.Epoch()
}

// keepPlacement marks a change as irrelevant to the placement, so that it leaves PlacementEpoch unchanged.
func (b *batch) keepPlacement() *batch {
	return b.put(placementKey(), encodePlacementEpoch(b.state.PlacementEpoch()))
}

// KindFor returns the kind that the catalog records for a node that asks for the given kind: always Durable before base.Format060.
func (s *State) KindFor(asked NodeKind) NodeKind {
	if s.settings.Format < base.Format060 {
		return Durable
	}
	return asked
}

// Replicaless returns the nodes that take part without replicas, ordered by id.
func (s *State) Replicaless() []NodeRecord {
	return s.selectNodes(func(n *NodeRecord) bool { return n.Participates() && !n.Member() })
}

// Forgettable reports whether a node is transient and has no replicas, so that Forget accepts it.
func (s *State) Forgettable(node string) bool {
	n, _ := s.Node(node)
	return n.Participates() && n.Kind != Durable && s.Holds(node) == 0
}

// Forget deletes the records of the given nodes that are Forgettable, up to maxForgotten of them. Unlike a removed node, a
// forgotten node can join again with the same directory. A node that had been removed before it joined gets its removed
// record back, which keeps its old certificates revoked.
func (s *State) Forget(nodes []string) ([]base.Write, error) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !s.Forgettable(node) })
	nodes = nodes[:min(len(nodes), maxForgotten)]
	if len(nodes) == 0 {
		return nil, nil
	}
	b, onlyReplicaless := s.change().put(forgottenKey(), []byte{recordVersion}), true
	roomForRemoved := MaxRemoved - (len(s.nodes) - len(s.Participants()))
	for _, id := range nodes {
		n, _ := s.Node(id)
		onlyReplicaless = onlyReplicaless && n.Kind == NoReplicas
		if s.Boot(n.Directory) != 0 {
			b.remove(bootKey(n.Directory))
		}
		// At MaxRemoved, the removal record is dropped. Either Remove would drop it next anyway, or it is a more recent one, whose
		// node has been accepted again since.
		if removed, was := n.asRemoved(); was && roomForRemoved > 0 {
			b.node(removed)
			roomForRemoved--
		} else {
			b.remove(nodeKey(id))
		}
	}
	s.loseEndedReplicas(b, nodes)
	if onlyReplicaless {
		b.keepPlacement()
	}
	return b.done(), nil
}

// asRemoved returns the record that a node had after its last removal, before it rejoined. The bool is false if it has none.
func (n *NodeRecord) asRemoved() (NodeRecord, bool) {
	if n.WasRemoved.IsZero() || len(n.Past) == 0 {
		return NodeRecord{}, false
	}
	removed, last := *n, len(n.Past)-1
	removed.State, removed.Changed, removed.WasRemoved = Removed, n.WasRemoved, time.Time{}
	removed.Directory, removed.Past = n.Past[last], n.Past[:last]
	return removed, true
}

// loseEndedReplicas marks the replicas that nodes have in ended groups as lost. A node deletes them when it is forgotten, and must not
// start them again if it comes back with the same directory.
func (s *State) loseEndedReplicas(b *batch, nodes []string) {
	affected := func(r Replica) bool { return slices.Contains(nodes, r.Node) && r.Directory != lostDirectory }
	for _, g := range s.groups {
		if !slices.ContainsFunc(g.Replicas, affected) {
			continue
		}
		g.Replicas = slices.Clone(g.Replicas)
		for i, r := range g.Replicas {
			if affected(r) {
				g.Replicas[i].Directory = lostDirectory
			}
		}
		b.group(g)
	}
}
