package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// ledger is accounts on all shards, between which money is moved, and a chain of keys that are
// written one after the other.
type ledger struct {
	c        *cluster
	accounts []base.Key
	chain    []base.Key
}

const ledgerMoney = 100

func newLedger(c *cluster) *ledger {
	l := &ledger{c: c}
	h := c.hostOf(0)
	for id := range base.ShardID(testShards) {
		for n := range 4 {
			l.accounts = append(l.accounts, keyOn(h, id, n))
		}
		l.chain = append(l.chain, keyOn(h, id, 100))
	}
	return l
}

func amount(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func amountOf(it base.Item) uint64 {
	if it.Version == 0 {
		return 0
	}
	return binary.BigEndian.Uint64(it.Value)
}

func (l *ledger) open(ctx context.Context) {
	for _, key := range l.accounts {
		mustWrite(l.c.t, ctx, l.c.hostOf(0), base.Write{Key: key, Value: amount(ledgerMoney)})
	}
}

// transfer moves money between random accounts until ctx ends.
func (l *ledger) transfer(ctx context.Context, node int, seed uint64) {
	rng := testkit.NewRand(seed)
	for ctx.Err() == nil {
		time.Sleep(time.Millisecond)
		from, to := l.accounts[rng.IntN(len(l.accounts))], l.accounts[rng.IntN(len(l.accounts))]
		_, err := l.c.hostOf(node).Update(ctx, base.DefaultLimits(), base.TxOptions{MaxAttempts: 100}, func(tx *Tx) error {
			a, err := tx.Get(from)
			if err != nil || from == to || amountOf(a) == 0 {
				return err
			}
			b, err := tx.Get(to)
			if err != nil {
				return err
			}
			return errors.Join(
				tx.Write(base.Write{Key: from, Value: amount(amountOf(a) - 1)}), tx.Write(base.Write{Key: to, Value: amount(amountOf(b) + 1)}))
		})
		if err != nil && ctx.Err() == nil && !errors.Is(err, base.ErrConflict) {
			l.c.t.Error(err)
			return
		}
	}
}

// count writes n to one key of the chain after the other, each from another node, and then n+1. A
// snapshot that has a number has it, or a later one, on all keys before.
func (l *ledger) count(ctx context.Context) {
	for n := uint64(1); ctx.Err() == nil; n++ {
		for i, key := range l.chain {
			time.Sleep(netLatency) // a group with one replica takes no time
			if _, err := l.c.hostOf(i%len(l.c.nodes)).Write(ctx, &base.Write{Key: key, Value: amount(n)}, base.RequestID{}); err != nil {
				if ctx.Err() == nil {
					l.c.t.Error(err)
				}
				return
			}
		}
	}
}

// check reads all of h's store at one moment, and returns what is wrong. Transfers of unknown
// outcome may still end meanwhile.
func (l *ledger) check(ctx context.Context, h *Host) error {
	var sum uint64
	var chain []uint64
	err := h.View(ctx, base.DefaultLimits(), 0, func(tx *Tx) error {
		sum, chain = 0, nil
		for _, key := range l.accounts {
			it, err := tx.Get(key)
			if err != nil {
				return err
			}
			sum += amountOf(it)
		}
		for _, key := range l.chain {
			it, err := tx.Get(key)
			if err != nil && !errors.Is(err, base.ErrNotFound) { // it may not be written yet
				return err
			}
			chain = append(chain, amountOf(it))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if want := uint64(ledgerMoney * len(l.accounts)); sum != want {
		return fmt.Errorf("there are %d, not %d", sum, want)
	}
	for i, n := range chain {
		if n > chain[max(i-1, 0)] || n+1 < chain[0] {
			return fmt.Errorf("key %d of the chain has %d, the one before %d, the first %d", i, n, chain[max(i-1, 0)], chain[0])
		}
	}
	return nil
}

// addsUp checks the money that a watch has reported.
func (l *ledger) addsUp(items map[base.Key]base.Item, _ []base.Item) {
	var sum uint64
	for _, key := range l.accounts {
		sum += amountOf(items[key])
	}
	if want := uint64(ledgerMoney * len(l.accounts)); sum != want {
		l.c.t.Errorf("a watch has reported %d, not %d", sum, want)
	}
}

// restored makes a backup of a cluster snapshot, restores it, and opens the store without peers.
func restored(t *testing.T, ctx context.Context, made *Snapshot, id storage.Identity, then func(*Host)) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "backup")
	defer os.RemoveAll(dir)
	if err := storage.Backup(ctx, storage.BackupKeys{}, made, id, dir, nil); err != nil {
		t.Fatal(err)
	}
	if err := storage.VerifyBackup(ctx, nil, dir); err != nil {
		t.Fatal(err)
	}
	cfg := storage.Config{Dir: "/restored", FS: vfs.NewMem(), DiskReserveBytes: -1}
	if err := storage.RestoreBackup(ctx, dir, cfg, MakeStandalone, nil); err != nil {
		t.Fatal(err)
	}
	store, err := storage.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	h, err := OpenSolo(Config{Store: store, Clock: time.Now, Logger: slog.New(slog.DiscardHandler), MaxInFlight: 100, Synced: true,
		RequestRetention: time.Hour, MaxRequests: 100})
	if err != nil {
		t.Fatal(err)
	}
	then(h)
	h.Close()
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}

func (c *cluster) nodeNames() (names []string) {
	for _, p := range c.peers {
		names = append(names, p.Node)
	}
	return names
}

// onAll has each shard on all of three nodes, onOne on one only.
func onAll(base.ShardID) []int    { return []int{0, 1, 2} }
func onOne(id base.ShardID) []int { return []int{int(id) % 3} }

// snapshotsUnderLoad takes so many snapshots while money is moved, or until one is wrong, and returns how
// many were, and the fault. The nodes get their request to pause some milliseconds apart.
func snapshotsUnderLoad(t *testing.T, cuts int, loose bool, on func(base.ShardID) []int) (wrong int, fault error) {
	c := newCluster(t, 3)
	c.applyDuringSnapshot = loose
	c.found(on)
	ctx := testkit.Context(t)
	l := newLedger(c)
	l.open(ctx)
	endWatches := c.follow(ctx, testkit.Rand(t), l.addsUp)
	load, stop := context.WithCancel(ctx)
	defer stop()
	var all sync.WaitGroup
	seed := testkit.Seed(t)
	apart := func(q *transport.Request) {
		if q.Kind == transport.SnapshotPause {
			time.Sleep(rand.N(20 * time.Millisecond))
		}
	}
	for _, n := range c.nodes {
		n.remote.asking.Store(&apart)
	}
	for i := range 9 {
		all.Go(func() { l.transfer(load, i%3, seed+uint64(i)) })
	}
	all.Go(func() { l.count(load) })
	for i := 0; i < cuts && wrong == 0; i++ {
		h := c.hostOf(i % 3)
		made, err := h.Snapshot(ctx, c.nodeNames())
		if err != nil {
			t.Fatal(err)
		}
		restored(t, ctx, made, c.nodes[i%3].store.Identity(), func(alone *Host) {
			if err := l.check(ctx, alone); err != nil {
				wrong, fault = wrong+1, errors.Join(fault, err)
			}
			for _, g := range alone.Shards {
				if m := g.Replica().Machine; len(m.Prepared()) > 0 || m.Index() != 0 {
					t.Errorf("shard %d has locks, or has applied entry %d", g.ID, m.Index())
				}
			}
		})
		made.Close()
	}
	stop()
	all.Wait()
	if err := l.check(ctx, c.hostOf(0)); err != nil {
		t.Errorf("the cluster itself: %v", err)
	}
	time.Sleep(time.Minute) // for transfers of unknown outcome
	endWatches()
	return wrong, fault
}

// Snapshots that are taken while money moves are consistent.
func TestCutsAreConsistent(t *testing.T) {
	for name, on := range map[string]func(base.ShardID) []int{"copies": onAll, "parts": onOne} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			if wrong, fault := snapshotsUnderLoad(t, 6, false, on); wrong > 0 {
				t.Errorf("%d snapshots are wrong: %v", wrong, fault)
			}
		}))
	}
}

// Without the pause they are not, and the test finds that.
func TestLooseCutsAreFound(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLooseCutsAreFound) {
		return
	}
	wrong, fault := snapshotsUnderLoad(t, 40, true, onOne)
	t.Logf("%.200v", fault)
	if wrong == 0 {
		t.Error("no snapshot is wrong though nodes went on while they were paused")
	}
}

// A transaction that was decided when the snapshot was taken is applied on all shards when that is
// restored, and one that was not, on none.
func TestCutsEndTransactions(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCutsEndTransactions) {
		return
	}
	for _, decided := range []bool{true, false} {
		c := newCluster(t, 3).foundOnThree()
		ctx := short(t)
		h := c.hostOf(0)
		keys := []base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1), keyOn(h, 2, 1)}
		by := logentry.Owner{Txn: base.NewRequestID(), Anchor: 2, Deadline: base.VersionAt(time.Now().Add(time.Hour))}
		at := base.Version(0)
		step := func(i int, kind logentry.StepKind) {
			cmd := logentry.Command{
				Step:   logentry.Step{Kind: kind, Owner: by, At: at, Shards: []base.ShardID{0, 1}},
				Writes: []base.Write{{Key: keys[i], Value: []byte("new")}},
			}
			txn := &logentry.Txn{Parts: []logentry.Part{{Shard: base.ShardID(i), Command: cmd}}}
			if err := h.raft.proposeCommand(ctx, txn); err != nil || txn.Result.Status != logentry.StatusApplied {
				t.Fatalf("step %d on shard %d: %+v, %v", kind, i, txn.Result, err)
			}
			at = max(at, txn.Result.Version)
		}
		step(0, logentry.StepPrepare)
		step(1, logentry.StepPrepare)
		if decided {
			step(2, logentry.StepDecide)
		}
		made, err := h.Snapshot(ctx, c.nodeNames())
		if err != nil {
			t.Fatal(err)
		}
		restored(t, ctx, made, c.nodes[0].store.Identity(), func(alone *Host) {
			for _, key := range keys {
				it, err := alone.Get(ctx, alone.ShardOf(key), key, base.ReadOptions{})
				if err != nil || decided != (it.Version != 0) {
					t.Errorf("decided: %v, and %v is of version %d, %v", decided, key, it.Version, err)
				}
			}
		})
		made.Close()
	}
}

// Nobody has written to the shards yet, and for as long as an election takes no node knows who leads them.
func TestSnapshotOutlastsAnElection(t *testing.T) {
	if testkit.Simulate(t, TestSnapshotOutlastsAnElection) {
		return
	}
	c := newCluster(t, 3).foundOnThree()
	ctx := short(t)
	began := sync.OnceValue(time.Now)
	leaderless := func(q *transport.Request, answer []byte) []byte {
		if q.Kind != transport.SnapshotResume || time.Since(began()) > 500*time.Millisecond {
			return answer
		}
		states, err := transport.DecodeShardStates(answer)
		if err != nil {
			t.Error(err)
		}
		for i := range states {
			states[i].LeaderNode = ""
		}
		return transport.AppendShardStates(nil, states)
	}
	c.nodes[0].remote.altered.Store(&leaderless)
	made, err := c.hostOf(0).Snapshot(ctx, c.nodeNames())
	if err != nil {
		t.Fatal(err)
	}
	made.Close()
}

// The nodes that had applied a write crash before they pause, and the third has never got it. Their stores
// are volatile, so until there is a leader again no replica has the write.
func TestSnapshotHasWhatCrashedNodesApplied(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSnapshotHasWhatCrashedNodesApplied) {
		return
	}
	c := newCluster(t, 3)
	for _, n := range c.nodes {
		n.fs = vfs.NewCrashableMem()
	}
	c.foundOnThree()
	ctx := short(t)
	h := c.hostOf(0)
	write := func(h *Host, value string) {
		for _, id := range h.AllShards {
			mustWrite(t, ctx, h, base.Write{Key: keyOn(h, id, 1), Value: []byte(value)})
		}
	}
	write(h, "old")
	for i, n := range c.nodes {
		if err := errors.Join(c.hostOf(i).Barrier(ctx), n.store.Sync()); err != nil {
			t.Fatal(err)
		}
	}
	c.isolate(0, false)
	write(c.hostOf(1), "new")
	restart := sync.OnceFunc(func() {
		for _, i := range []int{1, 2} {
			crashed := c.nodes[i].fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
			c.stop(i)
			c.nodes[i].fs = crashed
		}
		for _, i := range []int{1, 2} {
			c.start(i)
			c.startReplicas(i, onAll)
		}
	})
	before := func(q *transport.Request) {
		if q.Kind == transport.SnapshotPause {
			restart()
		}
	}
	c.nodes[0].remote.asking.Store(&before)
	made, err := h.Snapshot(ctx, c.nodeNames())
	if err != nil {
		t.Fatal(err)
	}
	defer made.Close()
	restored(t, ctx, made, c.nodes[0].store.Identity(), func(alone *Host) {
		for _, id := range alone.AllShards {
			it, err := alone.Get(ctx, id, keyOn(alone, id, 1), base.ReadOptions{})
			if err != nil || string(it.Value) != "new" {
				t.Errorf("the snapshot has %+v of an acknowledged write, %v", it, err)
			}
		}
	})
}

// A node that cannot be reached fails the snapshot. One that gets no Resume goes on by itself, and
// its part is refused.
func TestCutsThatFail(t *testing.T) {
	if testkit.Simulate(t, TestCutsThatFail) {
		return
	}
	c := newCluster(t, 3).foundOnThree()
	ctx := short(t)
	h := c.hostOf(0)
	lost := errors.New("lost")
	late := func(q *transport.Request) {
		if q.Kind == transport.SnapshotResume {
			goesOn := func(h *Host) { // returns once it does
				applying := h.snapshots.Applying()
				applying.Lock()
				defer applying.Unlock()
			}
			for i := range c.nodes {
				goesOn(c.hostOf(i))
			}
		}
	}
	c.nodes[0].remote.asking.Store(&late)
	if _, err := h.Snapshot(ctx, c.nodeNames()); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("a snapshot of nodes that went on: %v", err)
	}
	c.nodes[0].remote.asking.Store(nil)
	refuse := askedFn(func(q *transport.Request, answered error) error {
		if q.Kind == transport.SnapshotPause {
			return lost
		}
		return answered
	})
	c.nodes[0].remote.asked.Store(&refuse)
	if _, err := h.Snapshot(ctx, c.nodeNames()); err == nil {
		t.Error("a snapshot without a node")
	}
	c.nodes[0].remote.asked.Store(nil)
	mustWrite(t, ctx, h, base.Write{Key: keyOn(h, 0, 1)})
	made, err := h.Snapshot(ctx, c.nodeNames())
	if err != nil {
		t.Fatal(err)
	}
	made.Close()
}
