package sololog

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// TestErasingOnAFullDisk removes a key on one shard, with a request that another shard remembers. That one
// may be read, but not written to.
func TestErasingOnAFullDisk(t *testing.T) {
	if testkit.Simulate(t, TestErasingOnAFullDisk) {
		return
	}
	disk := testdisk.Sized{FS: vfs.NewMem(), Total: 1 << 40, Free: testdisk.Fixed(3 << 30)}
	f := &soloFixture{t: t, fs: disk, durability: storage.Synced, reserve: 4 << 30, clock: testkit.NewClock(time.Time{}).Now}
	f.open()
	defer f.close()
	testkit.Eventually(t, 10*time.Second, "a disk with room for deletes alone", func() bool {
		return f.store.Writable() != nil && f.store.DeletesAllowed() == nil
	})
	for _, c := range []struct {
		name  string
		other logentry.Part
		want  error
	}{
		{"remember", logentry.Part{}, nil},
		{"read", logentry.Part{Command: logentry.Command{Reads: []logentry.Read{{Key: base.K("b", "")}}}}, nil},
		{"write", logentry.Part{Command: logentry.Command{Writes: []base.Write{{Key: base.K("b", "")}}}, Positions: []int{1}}, base.ErrNoSpace},
	} {
		remove := logentry.Command{Writes: []base.Write{{Kind: base.WriteDelete, Key: base.K("a", "")}}}
		c.other.Shard = 1
		txn := &logentry.Txn{Request: base.NewRequestID(), Anchor: 1, Parts: []logentry.Part{{Command: remove, Positions: []int{0}}, c.other}}
		if err := f.Propose(testkit.Context(t), txn); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
}
