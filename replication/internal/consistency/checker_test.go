package consistency

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// trio is a Router to three nodes without items, of which the node a has a Checker and leads.
type trio struct {
	transport.Router
	*Checker
	markers atomic.Int32
	other   func() (answer, error) // of the node c; may be nil
}

func newTrio(t *testing.T) *trio {
	w, store := new(trio), openStore(t, 3)
	w.Checker = must(Open(Config{
		Node: "a", Store: store, Router: w, Logger: slog.New(slog.DiscardHandler), Outvoted: new(atomic.Bool),
		Holders: func(base.ShardID) []string { return []string{"a", "b", "c"} }, Leads: func(base.ShardID) bool { return true },
		DropRecords: func(context.Context, base.ShardID, []base.RequestID) error { w.markers.Add(1); return nil },
	}))
	must(0, store.Close()) // its timers would make simulated days slow
	return w
}

// Stream implements transport.Router.
func (w *trio) Stream(_ context.Context, node string, _ []byte, yield func([]byte) error) (err error) {
	a := answer{at: position{index: 1}}
	if node == "c" && w.other != nil {
		a, err = w.other()
	}
	return errors.Join(err, yield(a.encode()))
}

// AskNode implements transport.Router.
func (w *trio) AskNode(_ context.Context, node string, request []byte) ([]byte, error) {
	if node != "a" {
		return nil, nil
	}
	return nil, w.HandleVerdict(must(transport.DecodeRequest(request)).Bytes)
}

func (w *trio) runFor(t *testing.T, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	w.Run(ctx)
}

func (w *trio) mustAlert(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	w.Alerts(func(name, _ string, active bool) {
		if active {
			got = append(got, name)
		}
	})
	if !slices.Equal(got, want) {
		t.Errorf("alerts %v, want %v", got, want)
	}
}

func TestSchedule(t *testing.T) {
	if testkit.Simulate(t, TestSchedule) {
		return
	}
	w := newTrio(t)
	if w.runFor(t, 4*period); w.markers.Load() != 4*4 {
		t.Errorf("%d comparisons of three shards and the catalog in four days", w.markers.Load())
	}
	w.mustAlert(t)

	w.cfg.Leads = func(base.ShardID) bool { return false }
	w.runFor(t, overdueAfter)
	w.mustAlert(t, "replica_unchecked")
	w.cfg.Holders = func(base.ShardID) []string { return []string{"b", "c"} }
	w.runFor(t, time.Hour)
	w.mustAlert(t)

	compared := int32(0)
	for range 4 {
		w = newTrio(t)
		w.runFor(t, period/4)
		compared += w.markers.Load()
	}
	if compared != 4 {
		t.Errorf("%d comparisons in a day with four restarts", compared)
	}
}

// A replica that cannot be compared is neither equal nor different.
func TestReplicaIsSkipped(t *testing.T) {
	if testkit.Simulate(t, TestReplicaIsSkipped) {
		return
	}
	for reason, other := range map[error]func() (answer, error){
		errUnsupportedVersion: func() (answer, error) { return answer{}, base.ErrInvalid },
		base.ErrCorrupt:       func() (answer, error) { return answer{}, base.ErrCorrupt },
		errMoving:             func() (answer, error) { return answer{position{index: 2}, storage.Digest{Items: 1, Last: "k"}}, nil },
	} {
		w := newTrio(t)
		w.other = other
		got := must(w.Compare(t.Context()))
		if got.OK || len(got.Differences) > 0 || len(got.Skipped) != 4 || got.Skipped[3] != (base.SkippedReplica{Shard: -1, Node: "c", Reason: reason.Error()}) {
			t.Errorf("%v: %+v", reason, got)
		}
	}
}

func TestShardMovesMeanwhile(t *testing.T) {
	if testkit.Simulate(t, TestShardMovesMeanwhile) {
		return
	}
	w, third := newTrio(t), "c"
	w.cfg.Holders = func(base.ShardID) []string { return []string{"a", "b", third} }
	w.other = func() (answer, error) { third = "d"; return answer{}, errMoving }
	if got := must(w.Compare(t.Context())); !got.OK {
		t.Errorf("%+v", got)
	}
}

func TestOnlyAMajorityClears(t *testing.T) {
	w := newTrio(t)
	for i, v := range []verdict{outvoted, disputed, same} {
		if w.note(verdicts{1: v}); w.cfg.Outvoted.Load() != (v != same) {
			t.Errorf("outvoted after verdict %d: %v", i, w.cfg.Outvoted.Load())
		}
	}
}

func TestVerdictOutlastsAPowerLoss(t *testing.T) {
	open := func(disk vfs.FS) *Checker {
		store := must(storage.Open(storage.Config{Dir: "/data", FS: disk, Shards: 2, Durability: storage.Volatile, DiskReserveBytes: -1}))
		t.Cleanup(func() { _ = store.Close() })
		return must(Open(Config{Store: store, Outvoted: new(atomic.Bool)}))
	}
	disk := testdisk.NewCrashFS()
	c := open(disk)
	for _, v := range []verdict{outvoted, same} {
		must(0, c.record(verdicts{1: v}))
		if got := open(disk.Crash(vfs.CrashCloneCfg{})).cfg.Outvoted.Load(); got != (v == outvoted) {
			t.Errorf("outvoted after the verdict %d: %v", v, got)
		}
	}
}

// The data of a shard may be those of a later group while the replica of its former group still applies entries.
func TestMarkerOfAnotherGroup(t *testing.T) {
	state := marked{at: position{base.FirstGroup, 1}, snap: must(openStore(t, 1).NewSnapshot())}
	if _, err := state.digest(0, piece{}); !errors.Is(err, errMoving) {
		t.Error(err)
	}
}

func TestMarkerNeverComes(t *testing.T) {
	if testkit.Simulate(t, TestMarkerNeverComes) {
		return
	}
	for runs, want := range map[time.Duration]error{time.Second: errNoReplica, time.Hour: errLate} {
		w, began := newTrio(t), time.Now()
		w.cfg.Runs = func(base.ShardID) bool { return time.Since(began) < runs }
		err := w.HandleDigest(t.Context(), &transport.Request{Bytes: piece{}.encode()}, func([]byte) error { return nil })
		if !errors.Is(err, want) || len(w.Markers.expected) > 0 {
			t.Errorf("a replica that runs for %v: %v, and %d markers are expected", runs, err, len(w.Markers.expected))
		}
	}
}
