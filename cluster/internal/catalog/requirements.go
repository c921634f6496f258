package catalog

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// requirementsPrimary names the record of the requirements, which only a cluster of base.Format070 has.
const requirementsPrimary = "requirements"

// requirementsRecord is what the cluster enforces on every node.
type requirementsRecord struct {
	levels levels
	// held marks the levels that an operator has set. While a level is held, the options of the nodes do not change it.
	held [requirementCount]bool
}

func requirementsKey() base.Key { return base.K(requirementsPrimary, "") }

func encodeRequirements(r *requirementsRecord) []byte {
	buf := r.levels.append([]byte{recordVersion})
	for _, held := range r.held {
		buf = append(buf, byte(countTrue(held)))
	}
	return buf
}

func decodeRequirements(buf []byte) (requirementsRecord, error) {
	return decode("requirements", buf, recordVersion, func(*requirementsRecord) string { return "" }, func(r *wire.Reader) requirementsRecord {
		record := requirementsRecord{levels: readLevels(r)}
		for which := range record.held {
			record.held[which] = r.Number(1) == 1
		}
		return record
	})
}

// declaredLevels holds the levels that the nodes have declared for one requirement.
type declaredLevels struct {
	members     []int64 // the levels of the nodes that may hold replicas
	replicaless []int64 // the levels of the other nodes
	complete    bool    // every member has declared its protections
}

// collectLevels collects the levels that nodes have declared for one requirement.
func collectLevels(nodes []NodeRecord, which requirement) declaredLevels {
	a := declaredLevels{complete: true}
	for i := range nodes {
		n := &nodes[i]
		switch level := n.Protections.levels[which]; {
		case !n.Protections.declared:
			a.complete = a.complete && !n.Member()
		case n.Member():
			a.members = append(a.members, level)
		default:
			a.replicaless = append(a.replicaless, level)
		}
	}
	a.complete = a.complete && len(a.members) > 0
	return a
}

// adopt returns the level that a requirement should have, given its current level and the nodes' declarations. settled reports
// whether the nodes agree with the current level, which releases a level that is held.
func (a *declaredLevels) adopt(which requirement, have int64) (level int64, settled bool) {
	if which == requireRetention || which == requireRequests {
		// These say how long, and how many, request IDs are kept. One node's declaration is enough to raise them, because every
		// node can keep more request IDs without a change to its configuration.
		level = slices.Max(slices.Concat([]int64{have}, a.members, a.replicaless))
		return level, a.complete && level == have
	}
	if !a.complete {
		return have, false
	}
	lowest, highest := slices.Min(a.members), slices.Max(a.members)
	switch {
	case which == requireAudit || which == requireEncryption: // rises only to what every member has, so that all can restart
		return max(have, lowest), highest <= have
	case lowest == highest: // limits follow the members in both directions
		return lowest, lowest == have
	}
	return have, false
}

// adopting returns the record that results from applying adopt to every requirement that is not held.
func (r requirementsRecord) adopting(nodes []NodeRecord) requirementsRecord {
	for which := range requirementCount {
		a := collectLevels(nodes, which)
		level, settled := a.adopt(which, r.levels[which])
		if r.held[which] {
			r.held[which] = !settled
		} else {
			r.levels[which] = level
		}
	}
	return r
}

// requirements writes the requirements record, unless it is unchanged.
func (b *batch) requirements(r requirementsRecord) *batch {
	if r == b.state.requirements {
		return b
	}
	return b.put(requirementsKey(), encodeRequirements(&r))
}

// register writes the record of a participant, and the requirements that follow from it.
func (b *batch) register(n NodeRecord) *batch {
	others := slices.DeleteFunc(b.state.Participants(), func(other NodeRecord) bool { return other.ID == n.ID })
	return b.node(n).requirements(b.state.requirements.adopting(append(others, n)))
}

// Requirements returns what the cluster enforces on every node. It is zero before base.Format070.
func (s *State) Requirements() base.Requirements { return s.requirements.levels.requirements() }

// ExpectedRequirements predicts the requirements, assuming that every member that has not declared its protections yet will declare
// assumed. If assumed is the zero value, such members are ignored.
func (s *State) ExpectedRequirements(assumed Protections) base.Requirements {
	var nodes []NodeRecord
	for _, n := range s.Participants() {
		if !n.Protections.declared && n.Member() {
			n.Protections = assumed
		}
		if n.Protections.declared {
			nodes = append(nodes, n)
		}
	}
	expected := s.requirements.adopting(nodes)
	return expected.levels.requirements()
}

// ProtectionsFor returns what the catalog records of a node's declared protections: nothing before base.Format070.
func (s *State) ProtectionsFor(declared Protections) Protections {
	if s.settings.Format < base.Format070 {
		return Protections{}
	}
	return declared
}

// AdoptRequirements updates the requirements after nodes have left. Join does it for nodes that arrive or change their options.
func (s *State) AdoptRequirements() ([]base.Write, error) {
	next := s.requirements.adopting(s.Participants())
	if next == s.requirements {
		return nil, nil
	}
	return s.change().requirements(next).keepPlacement().done(), nil
}

// SetRequirements records the requirements that an operator has decided. Each one that changes is held until no node asks for more.
// The error wraps base.ErrInvalid for an impossible value, or if a member lacks a protection that it would need for its next start.
func (s *State) SetRequirements(to base.Requirements) ([]base.Write, error) {
	if err := checkRequirements(to); err != nil {
		return nil, err
	}
	if s.settings.Format < base.Format070 {
		return nil, base.NotFinalized("changing the requirements of the cluster")
	}
	have, next := s.requirements, requirementsRecord{levels: levelsOf(to)}
	if next.levels == have.levels {
		return nil, nil
	}
	var raised levels
	for which, level := range next.levels {
		next.held[which] = have.held[which] || level != have.levels[which]
		if level > have.levels[which] {
			raised[which] = level
		}
	}
	for _, n := range s.Members() {
		if lacking := n.Protections.Lacks(raised.requirements(), n.Kind); lacking != "" {
			return nil, invalid("node %q lacks %s; restart all nodes with replicas with it first", n.ID, lacking)
		}
	}
	return s.change().requirements(next.adopting(s.Participants())).keepPlacement().done(), nil
}

// Lacks names a required protection that a node of the given kind lacks, and without which it must not start.
// It returns "" if the node has them all.
func (p *Protections) Lacks(required base.Requirements, kind NodeKind) string {
	if lacking := p.LacksAudit(required); lacking != "" {
		return lacking
	}
	if required.Encryption && p.levels[requireEncryption] == 0 && kind != NoReplicas {
		return "encryption at rest (Security.Encryption.Keys, --key-file)"
	}
	return ""
}

// LacksAudit is Lacks for the audit log alone.
func (p *Protections) LacksAudit(required base.Requirements) string {
	const options = " (Security.Audit with Dir and Strict, --audit-dir and --audit-strict)"
	switch {
	case p.levels[requireAudit] >= countTrue(required.StrictAudit, required.AuditWrites, required.AuditReads):
		return ""
	case required.AuditReads:
		return "a strict audit log of reads and writes" + options
	case required.AuditWrites:
		return "a strict audit log of writes" + options
	}
	return "a strict audit log" + options
}

// DescribeLack returns the message for a node that lacks a required protection.
func DescribeLack(node, lacking string) string {
	return fmt.Sprintf("the cluster requires %s, which node %q lacks; restart the node with it, "+
		"or lower the requirement with Admin.SetRequirements (cachectl settings)", lacking, node)
}

// CheckProtections returns an error that wraps base.ErrInvalid if a node must not start or join with its protections.
func (s *State) CheckProtections(node string, kind NodeKind, p Protections) error {
	if lacking := p.Lacks(s.Requirements(), kind); lacking != "" {
		return invalid("%s", DescribeLack(node, lacking))
	}
	return nil
}

// MembersAudit reports whether every member has declared an audit log, strict or not.
func (s *State) MembersAudit() bool {
	members := s.Members()
	return len(members) > 0 && !slices.ContainsFunc(members, func(n NodeRecord) bool { return !n.Protections.auditLog })
}

// NobodyEncrypts reports whether every member has declared that it does not encrypt its data.
func (s *State) NobodyEncrypts() bool {
	a := collectLevels(s.Participants(), requireEncryption)
	return a.complete && slices.Max(a.members) == 0
}
