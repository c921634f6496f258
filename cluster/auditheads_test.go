package cluster

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// heads is an audit whose head moves on whenever it is looked at.
type heads struct {
	mu    sync.Mutex // protects the rest
	seq   uint64
	known map[string]uint64 // of other nodes
	wrong []string
	full  bool // it records nothing
}

func hashOf(seq uint64) string { return fmt.Sprintf("%064x", seq) }

func (a *heads) Head() (uint64, string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seq++
	return a.seq, hashOf(a.seq)
}

func (a *heads) Anchor(node string, seq uint64, hash string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.full {
		return base.ErrAuditUnavailable
	}
	a.known[node] = max(a.known[node], seq)
	if hash != hashOf(seq) {
		a.wrong = append(a.wrong, fmt.Sprintf("%s: %d %s", node, seq, hash))
	}
	return nil
}

// Every node records the heads of all others.
func TestAuditHeadsAreExchanged(t *testing.T) {
	if testkit.Simulate(t, TestAuditHeadsAreExchanged) {
		return
	}
	h := newHarness(t)
	audits := map[string]*heads{}
	for i := range 3 {
		audits[fmt.Sprintf("node-%d", i)] = &heads{known: map[string]uint64{}}
	}
	h.audit = func(node string) Audit { return audits[node] }
	h.grow(3, 1)
	testkit.Eventually(t, waitTimeout, "every node to have two heads of each other one", func() bool {
		for _, a := range audits {
			a.mu.Lock()
			missing := len(a.known) != 2
			for _, seq := range a.known {
				missing = missing || seq < 2
			}
			a.mu.Unlock()
			if missing {
				return false
			}
		}
		return true
	})
	for node, a := range audits {
		a.mu.Lock()
		if _, own := a.known[node]; own || len(a.wrong) > 0 {
			t.Errorf("%s has %v, wrong: %v", node, a.known, a.wrong)
		}
		a.mu.Unlock()
	}
	c := h.nodes[0].get()
	for name, request := range map[string][]byte{
		"a stranger": wire.AppendString(wire.AppendUint64(wire.AppendString(nil, "node-9"), 1), hashOf(1)),
		"itself":     wire.AppendString(wire.AppendUint64(wire.AppendString(nil, "node-0"), 1), hashOf(1)),
		"no hash":    wire.AppendString(wire.AppendUint64(wire.AppendString(nil, "node-1"), 1), strings.Repeat("0", 63)),
		"too short":  {1},
	} {
		if err := c.handleAuditHead(request); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A member that fails does not cost a turn: the next one records the head.
func TestAuditHeadPassesOverAMember(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAuditHeadPassesOverAMember) {
		return
	}
	h := newHarness(t)
	own, witness := &heads{known: map[string]uint64{}}, &heads{known: map[string]uint64{}}
	h.audit = func(node string) Audit {
		return map[string]*heads{"node-0": own, "node-1": witness, "node-2": {full: true}}[node]
	}
	h.grow(3, 1)
	recorded := func() uint64 {
		witness.mu.Lock()
		defer witness.mu.Unlock()
		return witness.known["node-0"]
	}
	for turn := range 6 {
		before := recorded()
		time.Sleep(auditHeadInterval + time.Second)
		if recorded() == before {
			t.Errorf("no head was recorded in turn %d", turn)
		}
	}
}
