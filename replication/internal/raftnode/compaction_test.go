package raftnode

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/replication/internal/logstore"
)

func TestPlanLogs(t *testing.T) {
	const mib, plenty = 1 << 20, math.MaxInt64 / 8
	for _, c := range []struct {
		name string
		is   logSizes
		want compactionPlan
	}{
		{"little is left alone", logSizes{logs: 30 * mib, disk: 60 * mib, free: plenty, idle: true}, compactionPlan{keep: 16 * mib}},
		{"while it is written the log may grow", logSizes{logs: 140 * mib, disk: 300 * mib, free: plenty}, compactionPlan{keep: 16 * mib}},
		{"but not for ever", logSizes{logs: 150 * mib, disk: 300 * mib, free: plenty}, compactionPlan{compact: true, keep: 16 * mib}},
		{"a busy node fills its memtable", logSizes{logs: 120 * mib, uncovered: 120 * mib, disk: 200 * mib, memTable: 64 * mib, free: plenty}, compactionPlan{keep: 16 * mib}},
		{"but replays at most 128 MiB", logSizes{logs: 130 * mib, uncovered: 130 * mib, disk: 200 * mib, memTable: 256 * mib, free: plenty}, compactionPlan{compact: true, keep: 16 * mib}},
		{"and less with little memory", logSizes{logs: 40 * mib, uncovered: 40 * mib, disk: 60 * mib, memTable: 8 * mib, free: plenty}, compactionPlan{compact: true, keep: 16 * mib}},
		{"at rest it is made small", logSizes{logs: 40 * mib, disk: 60 * mib, free: plenty, idle: true}, compactionPlan{compact: true, keep: 16 * mib}},
		{"so are its files", logSizes{logs: 16 * mib, disk: 65 * mib, free: plenty, idle: true}, compactionPlan{keep: 16 * mib, rewrite: true}},
		{"much data has a longer log", logSizes{logs: 300 * mib, disk: 400 * mib, data: 2000 * mib, free: plenty, idle: true}, compactionPlan{keep: 384 * mib}},
		{"but not ever longer ones", logSizes{logs: 600 * mib, disk: 1100 * mib, data: 100_000 * mib, free: plenty}, compactionPlan{compact: true, keep: 384 * mib, rewrite: true}},
		{"a small disk has a short one", logSizes{logs: 60 * mib, disk: 100 * mib, free: 60 * mib}, compactionPlan{compact: true, keep: 10 * mib, rewrite: true, diskLow: true}},
		{"a full one none", logSizes{logs: 5 * mib, disk: 30 * mib, free: -50 * mib}, compactionPlan{compact: true, rewrite: true, diskLow: true}},
		{"it waits for a copy", logSizes{logs: 300 * mib, disk: 400 * mib, data: 400 * mib, free: plenty, transferring: true}, compactionPlan{keep: 400 * mib}},
		{"and for a follower", logSizes{logs: 300 * mib, disk: 400 * mib, data: 400 * mib, free: plenty, followerLag: 200 * mib}, compactionPlan{keep: 100 * mib, keepFollowerLag: true}},
		{"but not if another copy is cheaper", logSizes{logs: 600 * mib, disk: 700 * mib, data: 400 * mib, free: plenty, followerLag: 500 * mib}, compactionPlan{compact: true, keep: 100 * mib, rewrite: true}},
		{"what cannot be truncated is left alone", logSizes{logs: 300 * mib, pinned: 300 * mib, disk: 400 * mib, data: 400 * mib, free: plenty}, compactionPlan{keep: 100 * mib}},
	} {
		if got := planCompaction(c.is, DefaultLogBytes); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

// TestRewriteHoldsNothingUp: files are rewritten once they have been too large for a while, one attempt at a time, and logs are looked at
// meanwhile.
func TestRewriteHoldsNothingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs, err := logstore.Open(logstore.Config{Dir: "/log", FS: testdisk.SlowTables{FS: vfs.NewMem(), BytesPerSec: 1 << 10}})
		if err != nil {
			t.Fatal(err)
		}
		entry := raftpb.Entry{Index: 1, Term: 1, Type: raftpb.EncodedEntry, Cmd: make([]byte, 64<<10)}
		if err := logs.SaveRaftState([]raftpb.Update{{ShardID: 1, ReplicaID: 1, EntriesToSave: []raftpb.Entry{entry}}}, 1); err != nil {
			t.Fatal(err)
		}
		c := compactor{Node: &Node{logs: logs, ctx: t.Context(), fence: diskio.NewFence()}}
		began := time.Now()
		for range 2 * int(dropTime/time.Second) {
			c.rewriteIf(true)
			if running := c.rewriting.Load(); running != (time.Since(began) >= dropTime) {
				t.Errorf("after %v: rewriting is %v", time.Since(began), running)
			}
			time.Sleep(time.Second)
		}
		c.rewrites.Wait()
		if took := time.Since(began); took < time.Minute {
			t.Errorf("all was over after %v", took)
		}
		if err := logs.Close(); err != nil {
			t.Error(err)
		}
	})
}
