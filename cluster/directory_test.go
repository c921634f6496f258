package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication"
)

// A node ends when the catalog has a boot number of its directory that it has not given.
func TestLaterStartEndsANode(t *testing.T) {
	if testkit.Simulate(t, TestLaterStartEndsANode) {
		return
	}
	h := newHarness(t)
	h.grow(2, 1)
	directory := h.nodes[1].get().membership.Directory
	later := catalog.Boots{uint64(time.Now().Add(time.Hour).UnixMicro())}
	_, err := h.nodes[0].get().editor.Edit(h.ctx, func(s *catalog.State) ([]base.Write, error) {
		return s.RegisterBoot("node-1", directory, later)
	})
	if err != nil {
		t.Fatal(err)
	}
	h.nodes[1].run(func(host *replication.Host) {
		testkit.Eventually(t, waitTimeout, "the end of the older one", func() bool { return errors.Is(host.Err(), base.ErrInUse) })
	})
	if err := h.nodes[0].get().host.Load().Err(); err != nil {
		t.Errorf("the other node: %v", err)
	}
}

// An older copy that the cluster cannot go on without is left as it is.
func TestOlderCopyThatIsNeeded(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOlderCopyThatIsNeeded) {
		return
	}
	h := newHarness(t)
	h.grow(2, 1)
	h.settled(1, 2, 2)
	h.nodes[1].stop()
	files := h.nodes[1].files
	m, err := decodeMembership(files.files[membershipFile])
	if err != nil {
		t.Fatal(err)
	}
	m.Boot -= uint64(time.Hour.Microseconds())
	m.Boots = []uint64{m.Boot}
	if err := files.Save(membershipFile, m.Encode()); err != nil {
		t.Fatal(err)
	}
	if err := h.nodes[1].open(); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), "cache.Recover") {
		t.Errorf("got %v", err)
	}
	if now, err := decodeMembership(files.files[membershipFile]); err != nil || now.Directory != m.Directory {
		t.Errorf("the directory was %s and is %s, %v", m.Directory, now.Directory, err)
	}
}

// The first node is set back to the time when it was alone, and is started first. Its catalog gets the latest epoch and lacks the
// others, which must keep their data.
func TestOlderCopyOfALoneFounder(t *testing.T) {
	t.Run("sound", testkit.Bubble(func(t *testing.T) { olderCopyOfALoneFounder(t, false) }))
	t.Run("without a saved catalog", testkit.Bubble(func(t *testing.T) { olderCopyOfALoneFounder(t, true) }))
}

func olderCopyOfALoneFounder(t *testing.T, catalogDamaged bool) {
	h := newHarness(t)
	h.grow(1, 1)
	h.settled(1, 1, 1)
	first := h.nodes[0]
	first.stop()
	disk, files := vfs.NewMem(), &memFiles{files: maps.Clone(first.files.files)}
	if _, err := vfs.Clone(first.fs, disk, "/", "/"); err != nil {
		t.Fatal(err)
	}
	first.start()
	h.grow(2, 1)
	h.settled(1, 3, 3)
	w := h.write(1)
	time.Sleep(time.Second)
	w.check(first)
	for _, n := range h.all() {
		n.stop()
	}
	first.fs, first.files, first.cfg.Files = disk, files, files
	first.start()
	time.Sleep(5 * time.Second)
	if err := h.nodes[1].open(); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), "outdated copy") {
		t.Fatalf("beside the older copy: %v", err)
	}
	first.stop()
	saved := h.nodes[1].files.files[catalogFile]
	if catalogDamaged {
		h.nodes[1].files.files[catalogFile] = []byte("damaged")
		h.nodes[1].cfg.Peers = []string{first.cfg.Address, h.nodes[2].cfg.Address}
	}
	h.nodes[1].start() // and finds nobody
	first.start()
	time.Sleep(5 * time.Second)
	if members := first.get().Members(); len(members) != 1 {
		t.Fatalf("%v are members of the older copy", members)
	}
	first.stop()
	if catalogDamaged { // the third node alone is no majority of the catalog
		h.nodes[1].stop()
		h.nodes[1].files.files[catalogFile] = saved
		h.nodes[1].start()
	}
	h.nodes[2].start()
	first.wipe()
	first.cfg.Peers = []string{h.nodes[1].cfg.Address}
	first.start()
	h.settled(1, 3, 3)
	w.check(first)
}

// A node starts with an empty directory, as if its volume were not mounted, and has the only copy of some shards in the real one.
func TestEmptyDirectoryInThePlaceOfANeededOne(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEmptyDirectoryInThePlaceOfANeededOne) {
		return
	}
	const shards = 6
	h := newHarness(t)
	h.tune = func(cfg *Config) { cfg.Replication = 1 }
	h.grow(3, shards)
	n := h.nodes[2]
	testkit.Eventually(t, waitTimeout, "the only copy of a group on the third node", func() bool {
		return slices.ContainsFunc(h.state().Groups(), func(g catalog.GroupRecord) bool {
			return len(g.Owned()) > 0 && len(g.Replicas) == 1 && g.Replicas[0].Node == n.cfg.NodeID
		})
	})
	h.settled(shards, 1, 3)
	n.stop()
	disk, files := n.fs, n.files
	n.wipe()
	patient := h.ctx
	var cancel context.CancelFunc
	h.ctx, cancel = context.WithTimeout(patient, 20*time.Second)
	defer cancel()
	if err := n.open(); !errors.Is(err, base.ErrUnavailable) || !strings.Contains(err.Error(), "mounted") {
		t.Fatalf("with an empty directory: %v", err)
	}
	h.ctx = patient
	n.fs, n.files, n.cfg.Files = disk, files, files
	n.start()
	h.settled(shards, 1, 3)
}

// A join has failed, and the directory has got data and another name without a cluster since.
func TestFirstNodeAfterAFailedJoin(t *testing.T) {
	files := &memFiles{}
	left, err := readMembership(files, "of-the-join")
	if err = errors.Join(err, files.Save(membershipFile, left.Encode())); err != nil {
		t.Fatal(err)
	}
	if m, err := loadMembership(Config{Files: files, NodeID: "of-the-data", Lineage: "12345678"}); err != nil || m.Node != "of-the-data" {
		t.Error(m, err)
	}
}

// Members remember the certificate that named a removed node. That keeps its name from joining for a while, but not for
// ever: its next certificate may name no node, and so never take the place of the old one.
func TestOldCertificateHoldsUpAReturn(t *testing.T) {
	if testkit.Simulate(t, TestOldCertificateHoldsUpAReturn) {
		return
	}
	h, issued := newHarness(t), time.Now()
	h.tune = func(cfg *Config) { cfg.CertifiedSince = func(string) (time.Time, bool) { return issued, true } }
	h.grow(3, 1)
	h.balanced(1, 3, 3)
	n := h.nodes[2]
	n.stop()
	testkit.Eventually(t, waitTimeout, "the removal", func() bool { return h.nodes[0].get().Remove(h.ctx, n.cfg.NodeID, true) == nil })
	record, _ := h.state().Node(n.cfg.NodeID)
	n.wipe()
	n.start()
	if waited := time.Since(record.LastRemoval()); waited < 2*stableTime || waited > 3*stableTime {
		t.Errorf("it has joined %v after its removal", waited)
	}
}
