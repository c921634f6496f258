package logstore

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// The owner must hear of success only for a mark that outlasts a power loss: else it would take a sound log for an older one.
func TestMarkIsDurableOrFails(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s := mustOpen(t, memConfig(disk))
	must(t, s.SetMark(7))
	s.fence.Trip(base.ErrUnavailable)
	s.Release()
	wantErr(t, s.SetMark(8), base.ErrUnavailable)
	if got := mustOpen(t, memConfig(disk.CrashClone(vfs.CrashCloneCfg{}))).MarkAtOpen(); got != 7 || s.MarkAtOpen() != 0 {
		t.Errorf("the mark is %d, that of the new log was %d", got, s.MarkAtOpen())
	}
}
