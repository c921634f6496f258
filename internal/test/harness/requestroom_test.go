package harness

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Request IDs that fill half of the disks stop only writes with new IDs of callers, also on a peer without replicas.
func TestRequestIDsCannotFillTheDisk(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRequestIDsCannotFillTheDisk) {
		return
	}
	const peer = 3
	ctx, retention := t.Context(), 24*time.Hour
	c := NewCluster(t, ClusterConfig{Nodes: 3, Spare: 1, Shards: 4, Seed: testkit.Rand(t).Uint64(), Tune: func(cfg *node.Config) {
		cfg.Requests = node.RequestConfig{Retention: retention, MaxPerShard: base.NoRequestLimit}
		cfg.Storage.FS, cfg.Storage.DiskReserveBytes = testdisk.Sized{FS: cfg.Storage.FS, Total: 100_000, Free: testdisk.Fixed(1 << 40)}, 1
	}})
	c.members[peer].later, c.members[peer].noReplicas = true, true
	c.Start(peer)
	var ids []cache.RequestID
	put := func(at int, id cache.RequestID) error {
		_, err := publicAPI(c.node(at)).Put(ctx, cache.K(fmt.Sprint("key/", id), ""), nil, cache.WithRequestID(id))
		return err
	}
	fill := func(count int) (alerts bool) {
		for range count {
			ids = append(ids, cache.NewRequestID())
			if err := put(peer, ids[len(ids)-1]); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(70 * time.Second)
		firing, err := publicAPI(c.node(0)).Admin().Alerts(ctx)
		return err == nil && slices.ContainsFunc(firing, func(a cache.Alert) bool { return a.Name == "request_ids_filling" })
	}
	if fill(150) || !fill(250) {
		t.Error("the alert must fire between 18 and 48 kB of IDs")
	}
	for put(peer, cache.NewRequestID()) == nil && len(ids) < 1000 {
		ids = append(ids, cache.RequestID{})
		time.Sleep(100 * time.Millisecond)
	}
	for at := range c.Nodes() {
		_, updateErr := publicAPI(c.node(at)).Update(ctx, func(tx *cache.Tx) error { return tx.Add(cache.K("sum", ""), 1) }, cache.WithRequestID(cache.NewRequestID()))
		for _, err := range []error{put(at, cache.NewRequestID()), updateErr} {
			if !errors.Is(err, cache.ErrNoSpace) || !strings.Contains(err.Error(), "Requests.Retention") {
				t.Errorf("node %d: a write with a new ID returns %v", at, err)
			}
		}
		_, plainErr := publicAPI(c.node(at)).Put(ctx, cache.K("plain", ""), nil)
		if err := errors.Join(plainErr, put(at, ids[0]), put(at, base.GenerateRequestID())); err != nil {
			t.Errorf("node %d: %v", at, err)
		}
	}

	retention = time.Minute
	admin := publicAPI(c.node(peer)).Admin()
	required, err := admin.Requirements(ctx)
	required.RequestRetention = retention
	if err := errors.Join(err, admin.SetRequirements(ctx, required)); err != nil {
		t.Fatal(err)
	}
	for at := range peer {
		c.Stop(at)
		c.Start(at)
		time.Sleep(10 * time.Second)
	}
	time.Sleep(4 * time.Minute)
	if fill(1) {
		t.Error("the alert outlasts the shorter retention")
	}
}
