package storage

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// crashWithLogs leaves a store whose logs have more than two memtables of values that cannot be compressed, and returns these values.
// before is called while the store is still open.
func crashWithLogs(t *testing.T, cfg Config, before func(*Store)) (values []string) {
	t.Helper()
	crash, source := make(chan struct{}), rand.NewChaCha8([32]byte{})
	cfg.FS = testdisk.Faulty(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpCreate || !strings.HasSuffix(op.Path, tableSuffix) {
			return nil
		}
		<-crash
		return &errInjected{op: op, err: syscall.EIO}
	}))
	s := mustOpen(t, cfg)
	defer s.Close() // its disk has failed
	defer close(crash)
	for value := make([]byte, 10<<10); int64(len(values)*len(value)) < cfg.MemTableBytes*9/4; {
		_, _ = source.Read(value)
		mustPut(t, s, 0, base.K("k", strconv.Itoa(len(values))), 1, string(value))
		values = append(values, string(value))
	}
	before(s)
	return values
}

func wantValues(t *testing.T, cfg Config, values []string) {
	t.Helper()
	s := mustOpen(t, cfg)
	for i, value := range values {
		wantGet(t, s, 0, base.K("k", strconv.Itoa(i)), 1, value)
	}
	mustClose(t, s)
}

// Starts that find no space, one write later each time, lose nothing. Until the engine has begun its manifest they leave no data file
// behind: a supervisor that repeats the start would use up all space that an operator frees.
func TestStartsWithoutSpaceLeaveNothing(t *testing.T) {
	if testkit.Simulate(t, TestStartsWithoutSpaceLeaveNothing) {
		return
	}
	mem := vfs.NewMem()
	values, begun := crashWithLogs(t, memConfig(mem), func(*Store) {}), 0
	for room := int64(0); ; room++ {
		var left, tables, others atomic.Int64
		left.Store(room)
		s, err := Open(memConfig(testdisk.Faulty(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			switch {
			case op.Kind != errorfs.OpCreate && op.Kind != errorfs.OpFileSyncData && op.Kind != errorfs.OpFileSync, !strings.Contains(op.Path, engineDir):
			case left.Add(-1) < 0:
				return &errInjected{op: op, err: syscall.ENOSPC}
			case op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, tableSuffix):
				tables.Add(1)
			case op.Kind == errorfs.OpCreate:
				others.Add(1)
			}
			return nil
		}))))
		if err == nil {
			left.Store(1 << 30)
			_ = s.Close() // its background work may have found no space
			break
		}
		wantErr(t, "Open", err, base.ErrNoSpace)
		if others.Load() > 0 || tables.Load() == 0 {
			continue
		}
		begun++
		if names := must(mem.List("/db/" + engineDir)); slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, tableSuffix) }) {
			t.Fatalf("a start with room for %d operations has left %v", room, names)
		}
	}
	if begun == 0 {
		t.Error("no start has failed after it had begun a data file")
	}
	wantValues(t, memConfig(mem), values)
}
