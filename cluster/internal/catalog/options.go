package catalog

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Options holds the cluster-wide options that are not part of Settings. Releases that do not know this record use their own values.
type Options struct {
	// DeadNodeGrace is the time after which the replicas of a silent node are replaced; 0 = not known yet.
	DeadNodeGrace time.Duration
	// Decided means that an operator has set DeadNodeGrace. Otherwise the value comes from the options of the catalog's leader.
	Decided bool
}

const optionsPrimary = "options"

// The valid range of Options.DeadNodeGrace. It has a minimum because a busy node may be silent for a moment.
const (
	minGrace = time.Second
	maxGrace = 30 * 24 * time.Hour
)

func optionsKey() base.Key { return base.K(optionsPrimary, "") }

func encodeOptions(o *Options) []byte {
	buf := wire.AppendUvarint([]byte{recordVersion}, uint64(o.DeadNodeGrace.Microseconds()))
	if o.Decided {
		return append(buf, 1)
	}
	return append(buf, 0)
}

func decodeOptions(buf []byte) (Options, error) {
	return decode("options", buf, recordVersion, func(*Options) string { return "" }, func(r *wire.Reader) Options {
		return Options{DeadNodeGrace: time.Duration(r.Number(uint64(maxGrace.Microseconds()))) * time.Microsecond, Decided: r.Number(1) == 1}
	})
}

// Options returns the options of the cluster; the zero Options if none are recorded.
func (s *State) Options() Options { return s.options }

// OfferGrace records the DeadNodeGrace of the node that leads the catalog, unless an operator has decided it.
func (s *State) OfferGrace(grace time.Duration) ([]base.Write, error) {
	grace = min(grace, maxGrace)
	if err := s.checkFounded(); err != nil || s.options.Decided || s.options.DeadNodeGrace == grace {
		return nil, err
	}
	return s.change().put(optionsKey(), encodeOptions(&Options{DeadNodeGrace: grace})).done(), nil
}

// Change records the settings that an operator has chosen. An argument of 0 leaves its setting unchanged.
// The error wraps base.ErrInvalid for a value out of range.
func (s *State) Change(replication int, grace time.Duration) ([]base.Write, error) {
	if err := s.checkFounded(); err != nil {
		return nil, err
	}
	b, changed := s.change(), false
	if next := s.settings; replication != 0 && replication != next.Replication {
		next.Replication = replication
		if f := next.fault(); f != "" {
			return nil, invalid("%s", f)
		}
		b.put(clusterKey(), encodeSettings(&next))
		changed = true
	}
	if next := (Options{DeadNodeGrace: grace, Decided: true}); grace != 0 && next != s.options {
		if grace < minGrace || grace > maxGrace {
			return nil, invalid("the dead node grace period is %v; it must be from %v to %v", grace, minGrace, maxGrace)
		}
		b.put(optionsKey(), encodeOptions(&next))
		changed = true
	}
	if !changed {
		return nil, nil
	}
	return b.done(), nil
}

// Ignored returns an alert message about the options that a node asked for, but in which the cluster's settings differ.
// It returns "" if there are none. Zero fields of asked are not compared.
func Ignored(asked, have base.ClusterSettings) string {
	var wrong []string
	if asked.ReplicationFactor != 0 && asked.ReplicationFactor != have.ReplicationFactor {
		wrong = append(wrong, fmt.Sprintf("ReplicationFactor %d, the cluster has %d", asked.ReplicationFactor, have.ReplicationFactor))
	}
	if asked.DeadNodeGrace != 0 && asked.DeadNodeGrace != have.DeadNodeGrace {
		wrong = append(wrong, fmt.Sprintf("DeadNodeGrace %v, the cluster has %v", asked.DeadNodeGrace, have.DeadNodeGrace))
	}
	if len(wrong) == 0 {
		return ""
	}
	return "this node was opened with " + strings.Join(wrong, ", and with ") +
		", which takes precedence; change the cluster with Admin.ChangeSettings (cachectl settings), or change the node's options"
}

// checkOnlyMembers returns a conflict if the cluster has a participant that is not among nodes.
func (s *State) checkOnlyMembers(nodes []string) error {
	for _, n := range s.Participants() {
		if !slices.Contains(nodes, n.ID) {
			return conflict("node %s joined in the meantime", n.ID)
		}
	}
	return nil
}

// RaiseFormat records that the cluster uses a newer format. nodes lists the nodes that have confirmed that they support it.
// The error wraps base.ErrConflict if another node has joined since.
func (s *State) RaiseFormat(format uint32, nodes []string) ([]base.Write, error) {
	if err := s.checkFounded(); err != nil || s.settings.Format >= format {
		return nil, err
	}
	if err := s.checkOnlyMembers(nodes); err != nil {
		return nil, err
	}
	next := s.settings
	next.Format = format
	return s.change().put(clusterKey(), encodeSettings(&next)).done(), nil
}
