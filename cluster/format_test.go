package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication"
)

// The format rises once all members have answered, and each directory says so first. A node that joins later has to know it.
func TestRaise(t *testing.T) {
	if testkit.Simulate(t, TestRaise) {
		return
	}
	const shards = 3
	h := newHarness(t)
	h.grow(3, shards)
	h.settled(shards, 3, 3)
	last := h.nodes[2]
	last.stop()
	if err := h.nodes[0].get().Raise(h.ctx, base.Format010); !errors.Is(err, base.ErrUnavailable) || !strings.Contains(err.Error(), last.cfg.NodeID) {
		t.Errorf("without an answer of %s: %v", last.cfg.NodeID, err)
	}
	if h.nodes[0].get().UsesFormat(base.Format010) {
		t.Fatal("the format is raised, though a member may be too old")
	}
	last.start()
	h.settled(shards, 3, 3)
	for _, n := range h.nodes[:2] { // the second call finds the work done
		testkit.Eventually(t, waitTimeout, "the answers of all members", func() bool { return n.get().Raise(h.ctx, base.Format010) == nil })
	}
	old := founder{ID: "old", Directory: strings.Repeat("a", 32), Addr: "old:1"}
	if _, err := h.nodes[0].get().addMember(h.ctx, &joinRequest{Node: old}, catalog.Format); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a node of an older version: %v", err)
	}
	h.grow(1, shards)
	for _, n := range h.all() {
		testkit.Eventually(t, waitTimeout, "a node that knows the format", func() bool { return n.get().UsesFormat(base.Format010) })
		n.run(func(host *replication.Host) {
			if format := host.Store.Identity().Format; format != 3 {
				t.Errorf("%s: the directory has format %d, want 3", n.cfg.NodeID, format)
			}
		})
	}
}

// The format for hot keys also waits for all members, and then keeps out nodes that know only the one before it.
func TestRaiseHot(t *testing.T) {
	if testkit.Simulate(t, TestRaiseHot) {
		return
	}
	const shards = 3
	h := newHarness(t)
	h.grow(3, shards)
	h.settled(shards, 3, 3)
	first, last := h.nodes[0].get(), h.nodes[2]
	last.stop()
	if err := first.Raise(h.ctx, base.Format020); !errors.Is(err, base.ErrUnavailable) || first.UsesFormat(base.Format020) || first.host.Load().Store.ClusterFormat() >= base.Format020 {
		t.Fatalf("a member may be too old, but the cluster or a directory has the format: %v", err)
	}
	last.start()
	h.settled(shards, 3, 3)
	testkit.Eventually(t, waitTimeout, "the answers of all members", func() bool { return first.Raise(h.ctx, base.Format020) == nil })
	old := first.self()
	old.ID, old.Directory, old.Addr = "old", strings.Repeat("a", 32), "old:1"
	if _, err := first.addMember(h.ctx, &joinRequest{Node: old}, base.Format010); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a node of an older version: %v", err)
	}
	h.grow(1, shards)
	for _, n := range h.all() {
		testkit.Eventually(t, waitTimeout, "a node that knows the format", func() bool { return n.get().UsesFormat(base.Format020) && n.get().UsesFormat(base.Format010) })
		if store := n.get().host.Load().Store; store.ClusterFormat() < base.Format020 || !store.FormatRaised() {
			t.Errorf("%s: an older release could still open the directory", n.cfg.NodeID)
		}
	}
}

func TestFormatRequests(t *testing.T) {
	for _, bad := range [][]byte{nil, {formatNumbered(base.NewestFormat).store + 1}, {0, 0}} {
		if _, err := new(Cluster).handleFormat(bad); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("%x: %v", bad, err)
		}
	}
	if _, err := new(Cluster).handleFormat([]byte{confirmFormat060}); err != nil {
		t.Error(err)
	}
	if _, err := new(Cluster).handleFormat([]byte{formats()[0].store}); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("before the node has started: %v", err)
	}
}
