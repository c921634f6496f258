package replication

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// Expired records that cannot be read, such as those of a damaged block, do not keep others from being removed.
func TestSweepGoesPastDamagedRecords(t *testing.T) {
	if testkit.Simulate(t, TestSweepGoesPastDamagedRecords) {
		return
	}
	ctx, fs := testkit.Context(t), vfs.NewMem()
	open := func() *storage.Store {
		store, err := storage.Open(storage.Config{Dir: "/db", FS: fs, Shards: 1, Durability: storage.Synced, DiskReserveBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		return store
	}
	store, long := open(), uint64(base.VersionAt(time.Now().Add(-time.Hour)))
	b := store.NewBatch()
	for i := range 2 * sweepLimit { // a record without a version cannot be decoded
		b.Put(0, base.K(fmt.Sprintf("damaged%04d", i), ""), storage.Record{ExpiresAt: long, Value: []byte("x")})
	}
	if err := errors.Join(b.Apply(), b.Wait()); err != nil {
		t.Fatal(err)
	}
	b.Release()
	if err := store.Close(); err != nil { // so that no cache has them
		t.Fatal(err)
	}
	store = open()
	h, err := OpenSolo(Config{Store: store, Clock: time.Now, Logger: slog.New(slog.DiscardHandler), Synced: true, MaxInFlight: 1000})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { h.Close(); _ = store.Close() }()
	key := base.K("other", "")
	if _, err := h.Write(ctx, &base.Write{Key: key, Value: []byte("y"), TTL: time.Millisecond}, base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the removal of an expired item", func() bool {
		head, err := store.Space(0).Head(key)
		return err == nil && !head.Exists()
	})
}

// Writes are so rare that some looks at the history find nothing old enough to remove.
func TestHistoryThatNobodyWatchesIsRemoved(t *testing.T) {
	if testkit.Simulate(t, TestHistoryThatNobodyWatchesIsRemoved) {
		return
	}
	store, err := storage.Open(storage.Config{Dir: "/db", FS: vfs.NewMem(), Shards: 1, Durability: storage.Synced, DiskReserveBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	h, err := OpenSolo(Config{
		Store: store, Clock: time.Now, Logger: slog.New(slog.DiscardHandler), Synced: true, MaxInFlight: 1000,
		History: History{Retention: time.Minute, MaxBytes: 1 << 30},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { h.Close(); _ = store.Close() }()
	if err := h.keepFunc(logentry.StepKeep)(t.Context(), 0, base.All(), base.VersionAt(time.Now().Add(2*time.Minute))); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		if _, err := h.Write(t.Context(), &base.Write{Key: base.K("a", ""), Value: []byte("y")}, base.RequestID{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(25 * time.Second)
	}
	last := func() base.Version {
		version, err := store.LastChange(0, base.VersionAt(time.Now()))
		if err != nil {
			t.Fatal(err)
		}
		return version
	}
	if last() == 0 {
		t.Fatal("no change was kept")
	}
	if time.Sleep(3 * time.Minute); last() != 0 {
		t.Error("changes are left")
	}
}

// Failures that go on are told once a minute, and those that come now and then never.
func TestFailureStreak(t *testing.T) {
	for pause, want := range map[time.Duration]int{time.Second: 5, historyInterval: 5, 3 * historyInterval: 0} {
		var streak failureStreak
		warnings, start := 0, time.Unix(1e9, 0)
		for at := time.Duration(0); at <= 5*sweepWarnInterval; at += pause {
			if streak.note(start.Add(at)) {
				warnings++
			}
		}
		if warnings != want {
			t.Errorf("a failure every %v: %d warnings, want %d", pause, warnings, want)
		}
	}
}

// An expired key that is locked by a transaction whose anchor has no majority does not slow the removal of others down.
func TestExpiryBesideALockThatCannotBeEnded(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestExpiryBesideALockThatCannotBeEnded) {
		return
	}
	const deadAnchor base.ShardID = 1
	c := newClusterOn(t, 6, func(id base.ShardID) []int {
		if id == deadAnchor {
			return []int{3, 4, 5}
		}
		return []int{0, 1, 2}
	})
	ctx, h := short(t), c.hostOf(0)
	testkit.Eventually(t, time.Minute, "node 0 to catch up", func() bool { return h.Shard(0).Readable() != nil })
	mustWrite(t, ctx, h, base.Write{Key: keyOn(h, deadAnchor, 1)})
	hold := keyOn(h, 0, 1)
	mustWrite(t, ctx, h, base.Write{Key: hold, TTL: time.Second})
	by := logentry.Owner{Txn: base.NewRequestID(), Anchor: deadAnchor, Deadline: base.VersionAt(time.Now().Add(inflight.LockTimeout))}
	cmd := logentry.Command{Step: logentry.Step{Kind: logentry.StepPrepare, Owner: by}, Writes: []base.Write{{Key: hold}}}
	txn := &logentry.Txn{Parts: []logentry.Part{{Shard: 0, Command: cmd}}}
	if err := h.raft.proposeCommand(ctx, txn); err != nil || txn.Result.Status != logentry.StatusApplied {
		t.Fatalf("prepare: %+v, %v", txn.Result, err)
	}
	c.stop(4)
	c.stop(5)
	time.Sleep(maxSweepLockDelay + 2*time.Second)
	for n := range 12 {
		var writes []base.Write
		for i := range sweepLimit {
			writes = append(writes, base.Write{Key: base.K(hold.Primary, fmt.Sprint(n, "-", i)), TTL: time.Second})
		}
		if _, err := h.MultiWrite(ctx, writes, base.RequestID{}); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(5 * time.Second)
	if left, err := h.Shards[0].Space.Expired(0, base.Key{}, math.MaxUint64, 0); err != nil || len(left) > 1 {
		t.Errorf("%d expired keys are left: %v", len(left), err)
	}
}
