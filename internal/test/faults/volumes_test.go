package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// restoredCluster has three nodes whose volumes are set back to snapshots. The node late has further writes.
type restoredCluster struct {
	*world
	early      []*machine
	late       *machine
	lateValues map[base.Key]string
}

// restoreCase says what happens between the snapshots, and how the node late ends.
type restoreCase struct {
	restarts  int  // of the other two nodes; each causes an election
	applied   bool // the data on its disk have the further writes; else only its raft log has them
	shortLogs bool // leaders soon send copies instead of entries
}

func onRestoredCluster(t *testing.T, name string, how restoreCase, test func(*restoredCluster)) {
	onThreeNodes(t, fmt.Sprintf("%s/%+v", name, how), how.shortLogs, func(c *restoredCluster) {
		c.snapshotAndRestore(how)
		test(c)
	})
}

func onThreeNodes(t *testing.T, name string, shortLogs bool, test func(*restoredCluster)) {
	seed := testkit.Seed(t)
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, new(injector), seed)
			defer w.close()
			w.tune = func(m *machine, cfg *node.Config) {
				if m.clustered && !shortLogs {
					cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 0, 0
				}
			}
			w.victim.clustered = true
			w.start()
			c := &restoredCluster{world: w, early: []*machine{w.victim, w.addNode(victimName)}, late: w.addNode(victimName)}
			w.replicated()
			time.Sleep(5 * time.Second) // for the replicas of the catalog
			c.putSingly("first", 1)
			test(c)
		})
	})
}

func (c *restoredCluster) snapshotAndRestore(how restoreCase) {
	synctest.Wait()
	values, snapshots := maps.Clone(c.values), map[*machine]testdisk.CrashFS{}
	for _, m := range c.early {
		snapshots[m] = m.disk.Crash(vfs.CrashCloneCfg{})
	}
	for i := range how.restarts {
		c.crash(c.early[i%2])
		c.startAll(c.early[i%2])
	}
	c.putSingly("between", 40)
	time.Sleep(time.Second)
	if how.applied {
		c.stop(c.late)
	}
	c.crash(c.late)
	for _, m := range c.early {
		c.crash(m)
		m.disk = snapshots[m]
	}
	c.values, c.lateValues = values, c.values
}

func (c *restoredCluster) putSingly(primary string, count int) {
	for i := range count {
		c.put(fmt.Sprint(primary, i), 1)
	}
}

func (c *restoredCluster) startAll(machines ...*machine) {
	for _, m := range machines {
		c.must(c.open(c.t.Context(), m))
	}
	time.Sleep(3 * time.Second)
}

// startLate returns the error with which the node late is refused or fenced. Until then it must show the data of the cluster.
func (c *restoredCluster) startLate() error {
	if err := c.open(c.t.Context(), c.late); err != nil {
		return err
	}
	for range 50 {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		got, err := collect(c.late.RangeScan(ctx, base.All(), base.ReadOptions{}))
		if cancel(); err == nil {
			c.mustEqual("on the node with the later snapshot", got)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return c.late.Err()
}

// mustCountOnLate wants the node late to be a full copy.
func (c *restoredCluster) mustCountOnLate() {
	c.replicated()
	time.Sleep(15 * time.Second)
	c.stop(c.early[1])
	c.putSingly("last", 50)
	c.mustReadAll(c.late)
}

// mustGiveWay wants the node late to be refused, or to take the history of the cluster.
func (c *restoredCluster) mustGiveWay() {
	c.putSingly("after", 3)
	if err := c.startLate(); !errors.Is(err, base.ErrCorrupt) { // an election saves the commit index
		c.must(err)
		c.mustCountOnLate()
	}
	c.mustReadAll(c.victim)
}

// mustRecoverLateValues wants all writes from before the restore in a directory that is recovered from some machines.
func (c *restoredCluster) mustRecoverLateValues(from ...*machine) {
	spare, _, err := c.recoverDisks(from)
	c.must(err)
	c.must(c.open(c.t.Context(), spare))
	defer c.stop(spare)
	if got, err := collect(spare.RangeScan(c.t.Context(), base.All(), base.ReadOptions{})); err != nil || !maps.Equal(got, c.lateValues) {
		c.t.Errorf("recovered %d items of %d: %v", len(got), len(c.lateValues), err)
	}
}

// The two earlier snapshots form a majority and go on. The third node must neither serve its own history nor pass for a copy of
// theirs, and must keep the writes that the others lack.
func TestNodeAheadOfItsCluster(t *testing.T) {
	testkit.CITier(t)
	const says = "writes that the other nodes lack"
	for _, how := range []restoreCase{{0, true, false}, {0, true, true}, {1, true, false}, {4, true, false}} {
		for _, writes := range []int{0, 30} {
			onRestoredCluster(t, fmt.Sprint("writes=", writes), how, func(c *restoredCluster) {
				c.startAll(c.early...)
				c.putSingly("after", writes)
				if _, _, err := c.recoverDisks(append(c.early, c.late)); !errors.Is(err, base.ErrInvalid) {
					c.t.Errorf("Recover of two histories: %v", err)
				}
				for range 2 {
					if err := c.startLate(); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), says) {
						c.t.Errorf("wrong result of the start: %v", err)
						c.mustCountOnLate()
						return
					}
					c.stop(c.late)
					c.putSingly("meanwhile", 50) // a copy could now overwrite its data
				}
				report, err := node.Check(c.t.Context(), storage.Config{Dir: c.late.dir, FS: c.late.disk, Keys: c.keys})
				if err != nil || !strings.Contains(fmt.Sprint(report.Problems), says) {
					c.t.Errorf("Check finds %q, %v", report.Problems, err)
				}
				c.mustRecoverLateValues(c.late)
				c.must(c.late.disk.RemoveAll(c.late.dir))
				c.must(c.startLate())
				c.mustCountOnLate()
			})
		}
	}
}

// Entries that the third node does not know to be committed give way to those of the cluster, whatever their terms are.
func TestLaterLogGivesWay(t *testing.T) {
	testkit.CITier(t)
	for _, restarts := range []int{0, 1, 4} {
		onRestoredCluster(t, "crash", restoreCase{restarts: restarts}, func(c *restoredCluster) {
			c.startAll(c.early...)
			c.mustGiveWay()
		})
	}
}

// Recover takes the newest writes of snapshots that no node has been started with.
func TestRecoverFromSnapshotsOfVolumes(t *testing.T) {
	testkit.CITier(t)
	for _, how := range []restoreCase{{0, false, false}, {1, true, true}} {
		onRestoredCluster(t, "all", how, func(c *restoredCluster) { c.mustRecoverLateValues(append(c.early, c.late)...) })
	}
}

// One older snapshot is enough for a second history, beside a node that was cut off and never restarted.
func TestSnapshotBesideANodeThatWasCutOff(t *testing.T) {
	testkit.CITier(t)
	onThreeNodes(t, "leader", false, func(c *restoredCluster) {
		restored, away := c.early[0], c.early[1]
		c.do("transfer", func(ctx context.Context, n *node.Node) error { return n.TransferLeader(ctx, 0, away.name) })
		synctest.Wait()
		snapshot := restored.disk.Crash(vfs.CrashCloneCfg{})
		c.putSingly("second", 1) // so only the node away can be elected later
		values := maps.Clone(c.values)
		c.net.Isolate(away.ip)
		time.Sleep(10 * time.Second)
		c.putSingly("between", 5)
		c.crash(c.late)
		c.crash(restored)
		restored.disk, c.values = snapshot, values
		c.net.Heal()
		c.startAll(restored)
		c.mustGiveWay()
	})
}
