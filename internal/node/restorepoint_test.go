package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

func directoryArchive(t *testing.T) archiver.Options {
	return archiver.Options{Store: archiver.DirStore(t.TempDir()), Interval: time.Second, BaseEvery: time.Hour, Retention: time.Hour}
}

func TestEventRestoresDeletedRange(t *testing.T) {
	if testkit.Simulate(t, TestEventRestoresDeletedRange) {
		return
	}
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Archive = directoryArchive(t)
	n := openTest(t, cfg)
	time.Sleep(5 * time.Second) // for the first base
	undoDeletions(t, n, n)
}

// The last write before the deletion gets a version that is ahead of the other groups and of the deleting node.
func TestEventRestoresDeletedRangeDespiteClockSkew(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEventRestoresDeletedRangeDespiteClockSkew) {
		return
	}
	network, archive := newNet(t), directoryArchive(t)
	cfg := memberConfig(t, network, testdisk.NewCrashFS(), "a:1")
	cfg.Archive = archive
	deleter := openTest(t, cfg)
	cfg = memberConfig(t, network, testdisk.NewCrashFS(), "b:1", "a:1")
	cfg.Archive = archive
	cfg.Clock = func() time.Time { return time.Now().Add(400 * time.Millisecond) }
	ahead := openTest(t, cfg)
	if err := deleter.Regroup(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Minute)
	if groups := deleter.member.cluster.Summary().Groups; groups != 3 {
		t.Fatalf("%d groups", groups)
	}
	undoDeletions(t, deleter, ahead)
}

// undoDeletions deletes ranges in each way, and restores to the versions in their events.
func undoDeletions(t *testing.T, n, lastWriter *Node) {
	ctx, one := t.Context(), base.Primary("last")
	for round, deletion := range []func() error{
		func() error { return n.DeleteRange(ctx, base.All(), base.RequestID{}) },
		func() error { return n.DeleteRange(ctx, one, base.RequestID{}) },
		func() error { return n.DeleteRange(ctx, one, base.NewRequestID()) },
		func() error {
			_, err := n.Update(ctx, func(tx *Tx) error { return tx.DeleteRange(one, 10) }, base.TxOptions{})
			return err
		},
	} {
		const others = 20
		value := fmt.Sprint("round ", round)
		for i := range others {
			mustWrite(t, n, put(base.K(fmt.Sprint(i), ""), value))
		}
		time.Sleep(2 * time.Second)
		mustWrite(t, lastWriter, put(base.K("last", ""), value))
		if err := deletion(); err != nil {
			t.Fatal(err)
		}
		events := n.journal.Last(journal.MaxEvents)
		e := events[slices.IndexFunc(events, func(e base.ClusterEvent) bool { return e.Kind == journal.KindDeleteRange })]
		if !strings.Contains(e.Message, fmt.Sprint("restore to version ", e.RestoreTo)) || e.At.After(e.RestoreTo.Time()) {
			t.Fatalf("%s: %+v", value, e)
		}
		time.Sleep(10 * time.Second)
		if got := restoredValues(t, n.cfg.Archive.Store, e.RestoreTo); !slices.Equal(got, slices.Repeat([]string{value}, others+1)) {
			t.Errorf("%s: restored %q", value, got)
		}
	}
}

func restoredValues(t *testing.T, store base.ObjectStore, to base.Version) (values []string) {
	cfg := testConfig(nil, storage.Synced)
	cfg.Dir = t.TempDir()
	if _, err := RestoreArchive(t.Context(), store, archiver.Target{To: to}, false, cfg); err != nil {
		t.Fatal(err)
	}
	n := openTest(t, cfg)
	var failure error
	for item, err := range n.host.Scan(t.Context(), base.All(), base.ReadOptions{}) {
		values, failure = append(values, string(item.Value)), err
	}
	if err := errors.Join(failure, n.Close()); err != nil {
		t.Fatal(err)
	}
	return values
}
