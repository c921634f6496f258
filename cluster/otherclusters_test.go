package cluster

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A founder loses its disk and founds another cluster at the same address. The other node
// of the old one must not become a part of that, nor reach it.
func TestAnotherClusterAtTheSameAddress(t *testing.T) {
	if testkit.Simulate(t, TestAnotherClusterAtTheSameAddress) {
		return
	}
	const shards = 4
	h := newHarness(t)
	h.grow(2, shards)
	h.balanced(shards, 2, 2)
	old := h.nodes[1].get().ID()
	h.nodes[1].stop()
	h.nodes[0].kill()
	h.nodes[0].wipe()
	h.nodes[0].start() // it knows no peers
	h.nodes[1].start()
	time.Sleep(2 * time.Second) // in which they would find one another
	if id := h.nodes[1].get().catalog.State().Settings().ClusterID; id != old {
		t.Errorf("the node that was left is in cluster %s, and was in %s", id, old)
	}
	_, err := h.nodes[1].get().call(h.ctx, h.nodes[0].cfg.NodeID, methodCatalog, wire.AppendUint64(nil, 0))
	if err == nil || !strings.Contains(err.Error(), base.WrongClusterMessage) {
		t.Errorf("the node that refuses does not say why: %v", err)
	}
	if members := h.nodes[0].get().catalog.State().Members(); len(members) != 1 {
		t.Errorf("the new cluster has %v", members)
	}
}

// A node that was taken in and stops before it has done anything is a member when it
// comes back.
func TestJoinerThatStopsAtOnce(t *testing.T) {
	if testkit.Simulate(t, TestJoinerThatStopsAtOnce) {
		return
	}
	const shards = 4
	h := newHarness(t)
	h.grow(1, shards)
	n := h.add(shards)
	cfg := n.cfg
	endpoint := h.net.Node(cfg.Address)
	cfg.Network = endpoint
	c, err := Open(h.ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.disconnect()
	if err := endpoint.Close(); err != nil {
		t.Fatal(err)
	}
	n.cfg.Peers = nil // the directory knows
	n.start()
	h.balanced(shards, 2, 2)
}

// flakyFiles cannot save the catalog for a while.
type flakyFiles struct {
	*memFiles
	fails atomic.Bool
	tried atomic.Bool
}

func (f *flakyFiles) Save(name string, data []byte) error {
	if name == catalogFile && f.fails.Load() {
		f.tried.Store(true)
		return errors.New("too many open files")
	}
	return f.memFiles.Save(name, data)
}

// A node that cannot save the catalog once goes on to follow it later.
func TestCatalogThatIsNotSavedOnce(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCatalogThatIsNotSavedOnce) {
		return
	}
	const shards = 4
	h := newHarness(t)
	h.grow(3, shards)
	files := &flakyFiles{memFiles: &memFiles{}}
	n := h.add(shards)
	n.cfg.Files = files
	n.start()
	h.balanced(shards, 3, 3)
	files.fails.Store(true)
	drained := make(chan error, 1)
	go func() { drained <- h.nodes[1].get().Drain(h.ctx, "node-0", false, func(base.Progress) {}) }()
	for !files.tried.Load() {
		time.Sleep(time.Millisecond)
	}
	files.fails.Store(false)
	if err := <-drained; err != nil {
		t.Fatal(err)
	}
	h.settled(shards, 3, 3, "node-0")
}
