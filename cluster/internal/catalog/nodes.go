package catalog

import (
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Joining describes a node that asks to join the cluster, or a member that has restarted.
type Joining struct {
	ID        string
	Directory string
	Addr      string
	Zone      string
	Kind      NodeKind // the requested kind; see KindFor
	// Protections are the protections that the node declares; see ProtectionsFor.
	Protections Protections
	// PreviousAlive says that the directory which the cluster knows for this id is
	// in use by a running process.
	PreviousAlive bool
}

// Join adds a node to the cluster, or updates its record: its address, zone, kind and protections, and its directory if the disk
// was wiped. With a new directory, the node's previous replicas are lost (see Lost). A draining node that restarts keeps
// draining. The caller must check that the node belongs to this cluster and has the same shard count.
//
// The error wraps base.ErrInvalid if
//   - the record would not be valid,
//   - a running process uses the same node ID with another directory,
//   - the directory belongs to another node,
//   - the directory is one that this node was removed with or had before,
//   - a node without replicas asks for the id of a member,
//   - a node that is not listed with its directory lacks a required protection,
//   - the cluster has reached MaxNodes, or MaxReplicaless for a node without replicas,
//
// and base.ErrUnavailable if there is no cluster yet.
func (s *State) Join(j Joining, now time.Time) ([]base.Write, error) {
	if err := s.checkFounded(); err != nil {
		return nil, err
	}
	next := NodeRecord{ID: j.ID, Directory: j.Directory, Addr: j.Addr, Zone: j.Zone, State: Active, Joined: roundTime(now), Changed: roundTime(now)}
	next.Kind, next.Protections = s.KindFor(j.Kind), s.ProtectionsFor(j.Protections)
	if f := next.fault(); f != "" {
		return nil, invalid("%s", f)
	}
	if err := s.checkDirectoryFree(j); err != nil {
		return nil, err
	}
	have, known := s.Node(j.ID)
	replicaless := j.Kind == NoReplicas
	switch {
	case replicaless && next.Kind != NoReplicas:
		return nil, invalid("the format of the cluster has no nodes without replicas")
	case replicaless && have.Member():
		return nil, invalid("node %q may hold replicas, so its id cannot be used with NoReplicas; remove that node first, or use another id", j.ID)
	case have.Participates() && have.Directory == j.Directory:
		if have.Addr == j.Addr && have.Zone == j.Zone && have.Kind == next.Kind && have.Protections == next.Protections {
			return nil, nil
		}
		have.Addr, have.Zone, have.Kind, have.Protections = j.Addr, j.Zone, next.Kind, next.Protections
		return s.change().register(have).done(), nil
	case have.Participates():
		next.Joined = have.Joined // State is reset to Active, since a new directory has nothing to drain
	case len(s.Participants()) >= MaxNodes:
		return nil, invalid("the cluster has reached the limit of %d nodes", MaxNodes)
	case replicaless && len(s.Replicaless()) >= MaxReplicaless:
		return nil, invalid("the cluster has reached the limit of %d nodes without replicas; use the client for further processes", MaxReplicaless)
	}
	if err := s.CheckProtections(j.ID, j.Kind, j.Protections); err != nil {
		return nil, err
	}
	if known {
		past := append(slices.Clone(have.Past), have.Directory)
		next.Past = past[max(0, len(past)-MaxPast):]
	}
	if s.settings.Format >= base.Format010 { // with an older format, some members could not read the field
		next.WasRemoved = have.LastRemoval()
	}
	if replicaless {
		return s.change().register(next).keepPlacement().done(), nil
	}
	return s.change().register(next).done(), nil
}

// DescribeReplacedPeer returns the message for a node without replicas whose id another process has taken.
func DescribeReplacedPeer(node string) string {
	return fmt.Sprintf("another process has since joined as node %q; give each process its own id, and restart this one", node)
}

// checkDirectoryFree returns an error if the joining node may not use its directory, or its node ID is in use by another process.
func (s *State) checkDirectoryFree(j Joining) error {
	for i := range s.nodes {
		n := &s.nodes[i]
		switch {
		case n.ID != j.ID && n.Participates() && n.Directory == j.Directory:
			return invalid("the data directory of node %q belongs to node %q; a copied directory cannot become another node, so start with an empty one", j.ID, n.ID)
		case n.ID != j.ID:
		case j.Kind == NoReplicas && slices.Contains(n.Past, j.Directory):
			return invalid("%s", DescribeReplacedPeer(j.ID))
		case j.Kind == NoReplicas && n.Participates() && n.Directory != j.Directory && j.PreviousAlive:
			return invalid("node %q is running at %s; give this node another id", j.ID, n.Addr)
		case slices.Contains(n.Past, j.Directory):
			return invalid("node %q has since joined with another data directory; start it with that directory or an empty one", j.ID)
		case n.State == Removed && n.Directory == j.Directory:
			return invalid("node %q was removed from the cluster; it needs an empty data directory to rejoin", j.ID)
		case n.Participates() && n.Directory != j.Directory && j.PreviousAlive:
			return invalid("node %q is running at %s with another data directory; give this node another id", j.ID, n.Addr)
		}
	}
	return nil
}

// SetState starts or cancels the drain of a member. ForcedDrain also applies to a drain in progress, and a later Draining leaves
// it forced. The error wraps base.ErrNotFound if the node is unknown. It wraps base.ErrInvalid if the node was removed, or if
// no other active node could take its replicas.
func (s *State) SetState(node string, to NodeState, now time.Time) ([]base.Write, error) {
	have, err := s.member(node)
	switch {
	case have.Participates() && !have.Member(): // a node without replicas has nothing to drain
		return nil, nil
	case err != nil || have.State == to || to == Draining && have.State == ForcedDrain:
		return nil, err
	case to != Active && !s.hasOtherActive(node):
		return nil, invalid("node %q is the last active node, so no other node can take its replicas", node)
	}
	have.State, have.Changed = to, now
	return s.change().node(have).done(), nil
}

// Removal holds what the caller of Remove knows about the state of the nodes.
type Removal struct {
	// Dead means that the node is not running, and that its replicas may be given up.
	Dead bool
	// Alive reports whether another node is running. If it is nil, all members count as running.
	Alive func(node string) bool
	Now   time.Time
}

// Remove ends the membership of a node. Any replicas that a dead node still holds are lost from then on. Removing a removed node
// changes nothing. The error wraps base.ErrNotFound if the node is unknown, and base.ErrInvalid if
//   - the node holds replicas and is not known to be dead,
//   - a group would be left without a majority of its recorded replicas on running nodes,
//   - no active node would be left.
func (s *State) Remove(node string, r Removal) ([]base.Write, error) {
	have, ok := s.Node(node)
	switch {
	case !ok:
		return nil, s.noNode(node)
	case have.State == Removed:
		return nil, nil
	case !s.hasOtherActive(node):
		return nil, invalid("node %q cannot be removed: no active node would be left", node)
	}
	if count := s.Holds(node); count > 0 && !r.Dead {
		return nil, invalid("node %q cannot be removed: it still holds %d replicas; drain it first or, if it has just stopped, retry in ten seconds", node, count)
	}
	for _, placed := range s.ReplicasOf(node) {
		if s.Ended(placed.Group) {
			continue
		}
		if err := s.checkMajorityWithout(placed.Group, node, r.Alive); err != nil {
			return nil, err
		}
	}
	have.State, have.Changed = Removed, roundTime(r.Now)
	b := s.change().node(have)
	if removed := len(s.nodes) - len(s.Participants()); removed >= MaxRemoved {
		old, ok := s.oldestRemoved()
		if !ok {
			return nil, invalid("%d removed nodes still have replicas in the catalog; no more nodes can be removed until those are replaced", removed)
		}
		b.remove(nodeKey(old))
	}
	return b.done(), nil
}

// checkMajorityWithout returns an error if a group would have no quorum without its replica on node.
func (s *State) checkMajorityWithout(shard base.GroupID, node string, alive func(string) bool) error {
	r, _ := s.Group(shard)
	left := 0
	for _, replica := range r.Replicas {
		if replica.Node != node && !s.Lost(replica) && (alive == nil || alive(replica.Node)) {
			left++
		}
	}
	if need := len(r.Replicas)/2 + 1; left < need {
		return invalid("node %q cannot be removed: %s would have %d of %d replicas left and needs %d; bring back another of its nodes first",
			node, nameOf(shard), left, len(r.Replicas), need)
	}
	return nil
}

// oldestRemoved returns the removed node whose record is deleted next to stay within MaxRemoved. It skips nodes that still have
// replicas in the catalog.
func (s *State) oldestRemoved() (oldest string, ok bool) {
	var since time.Time
	for i := range s.nodes {
		n := &s.nodes[i]
		if n.State == Removed && len(s.onNode[n.ID]) == 0 && (!ok || n.Changed.Before(since)) {
			oldest, since, ok = n.ID, n.Changed, true
		}
	}
	return oldest, ok
}

// hasOtherActive reports whether a node besides this one is active.
func (s *State) hasOtherActive(node string) bool {
	return slices.ContainsFunc(s.nodes, func(n NodeRecord) bool { return n.Member() && n.State == Active && n.ID != node })
}

// member returns the record of a node that must be a member.
func (s *State) member(node string) (NodeRecord, error) {
	n, ok := s.Node(node)
	switch {
	case !ok:
		return n, s.noNode(node)
	case !n.Participates():
		return n, invalid("node %q was removed from the cluster", node)
	case !n.Member():
		return n, invalid("node %q runs with NoReplicas", node)
	}
	return n, nil
}

func (s *State) checkFounded() error {
	if !s.Founded() {
		return fmt.Errorf("%w: the cluster has not been bootstrapped yet", base.ErrUnavailable)
	}
	return nil
}

func (s *State) noNode(node string) error {
	return fmt.Errorf("%w: the cluster has no node %q", base.ErrNotFound, node)
}

func (s *State) noGroup(group base.GroupID) error {
	return fmt.Errorf("%w: the cluster has no group %d", base.ErrNotFound, group)
}

func nameOf(group base.GroupID) string {
	if group == CatalogGroup {
		return "the catalog"
	}
	return fmt.Sprintf("group %d", group)
}
