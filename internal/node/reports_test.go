package node

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// Every node has reports of all, and says the same of one that is gone.
func TestReports(t *testing.T) {
	if testkit.Simulate(t, TestReports) {
		return
	}
	net := newNet(t)
	open := func(id string, peers ...string) *Node {
		cfg := memberConfig(t, net, testdisk.NewCrashFS(), id, peers...)
		cfg.NodeID, cfg.Shards, cfg.Cluster.DeadNodeGrace = id, 1, time.Hour
		return openTest(t, cfg)
	}
	first := open("one")
	second := open("two", "one")
	ctx := testkit.Context(t)
	if _, err := first.Write(ctx, put(base.K("p", "s"), "v"), base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "reports of both", func() bool {
		reports, err := second.Reports(ctx, 1, 1)
		return err == nil && len(reports) == 2 && reports[0].Error == "" && reports[1].Error == "" &&
			reports[0].Node == "one" && len(reports[0].HotKeys) == 1 && reports[0].Build.DataFormat == storage.DefaultFormat
	})
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	d, err := second.Diagnose(ctx)
	if err != nil || len(d.Problems) == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	found := false
	for _, p := range d.Problems {
		found = found || p.Name == "node_silent" && p.Node == "one" && p.Do != ""
	}
	if !found {
		t.Errorf("nothing is said of the node that is gone: %+v", d)
	}
}
