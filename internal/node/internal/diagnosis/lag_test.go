package diagnosis

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

func TestLaggingReplicaIsNamed(t *testing.T) {
	for _, c := range []struct {
		zone   string
		uptime time.Duration
		want   string
	}{{"near", time.Hour, replicaBehind}, {"far", time.Hour, linkSlow}, {"far", time.Second, replicaBehind}} {
		healthy := base.Health{OK: true}
		got := Of(View{
			Nodes:  []base.NodeInfo{{ID: "a", Zone: "near"}, {ID: "b", Zone: c.zone}},
			Shards: []base.ShardInfo{{Leader: "a", Replicas: []string{"a", "b"}, State: "serving", Missing: 1}},
			Reports: []base.NodeReport{
				{Node: "a", Health: healthy, Applied: map[int]uint64{0: 5000}, Alerts: []base.Alert{{Name: underReplicated}}},
				{Node: "b", Health: healthy, Applied: map[int]uint64{0: 100}, Stats: base.Stats{Uptime: c.uptime}},
			},
		}).Problems
		if len(got) != 1 || got[0].Name != c.want || got[0].Node != "b" {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
