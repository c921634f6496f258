package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// hotCounter is a key that many callers increment, each run on what the one before has not synced yet.
type hotCounter struct {
	node *Node

	mu    sync.Mutex // protects the fields below
	shown int        // the highest value that a caller has learned, by a result or by an error
	acked map[base.RequestID]base.Version
}

var errDeclined = errors.New("declined")

func hotKey() base.Key { return base.K("hot", "") }

// count increments the counter until ctx ends. Every fourth call reads it and fails instead.
func (h *hotCounter) count(ctx context.Context, t *testing.T) {
	for i := 0; ctx.Err() == nil; i++ {
		id, value := base.NewRequestID(), 0
		version, err := h.node.Update(ctx, func(tx *Tx) error {
			it, err := tx.Get(hotKey())
			if err != nil {
				return err
			}
			if value, err = strconv.Atoi(string(it.Value)); i%4 == 3 {
				return errDeclined
			}
			value++
			return errors.Join(err, tx.Write(put(hotKey(), fmt.Sprint(value))))
		}, base.TxOptions{RequestID: id})
		if err != nil && !errors.Is(err, errDeclined) {
			if ctx.Err() == nil {
				t.Error(err)
			}
			return
		}
		h.mu.Lock()
		h.shown = max(h.shown, value)
		if err == nil {
			h.acked[id] = version
		}
		h.mu.Unlock()
	}
}

// promised returns what must survive from now on, with the requests since the last call.
func (h *hotCounter) promised() (shown int, acked map[base.RequestID]base.Version) {
	h.mu.Lock()
	defer h.mu.Unlock()
	defer clear(h.acked)
	return h.shown, maps.Clone(h.acked)
}

// Updates of a hot key leave the queue before their sync. Nothing that their callers learn may be lost with the power.
func TestPowerLossUnderHotUpdates(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	rng, disk := testkit.Rand(t), testdisk.NewCrashFS()
	slowSyncs := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSync {
			time.Sleep(time.Millisecond)
		}
		return nil
	})
	h := &hotCounter{node: openTest(t, testConfig(testdisk.Faulty(disk, slowSyncs), storage.Synced)), acked: map[base.RequestID]base.Version{}}
	ctx, stop := context.WithCancel(testkit.Context(t))
	if _, err := h.node.Write(ctx, put(hotKey(), "0"), base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	for range 8 {
		callers.Go(func() { h.count(ctx, t) })
	}
	reached := func() bool {
		s := h.node.Shortcuts()
		return s.EarlyHandovers > 0 && s.HeldCommits+s.UnconfirmedReruns > 0 && s.FilteredIDs > 0
	}
	testkit.Eventually(t, time.Minute, "the updates to take their shortcuts", reached)
	for i := range testkit.Sized(*crashPoints/20, 8) {
		pause(rng)
		shown, acked := h.promised()
		clone := disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * (i % 3), RNG: testkit.Fork(rng)})
		after := openTest(t, testConfig(clone, storage.Synced))
		it, err := after.Get(ctx, hotKey(), base.ReadOptions{})
		if value, _ := strconv.Atoi(string(it.Value)); err != nil || value < shown {
			t.Fatalf("crash %d: the counter is %d, but a caller has seen %d: %v", i, value, shown, err)
		}
		for id, want := range acked {
			got, err := after.Update(ctx, func(tx *Tx) error { return tx.Write(put(hotKey(), "twice")) }, base.TxOptions{RequestID: id})
			if got != want || err != nil {
				t.Fatalf("crash %d: the retry of %v has version %d, want %d: %v", i, id, got, want, err)
			}
		}
		if err := after.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
