package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

func TestZoneWhoseLossStopsWrites(t *testing.T) {
	const stops = " would stop writes: 1 of 1 shards would lose quorum"
	for _, tc := range []struct {
		zones    string // of the nodes n0, n1, ...
		replicas int    // on the first nodes
		state    string
		want     []string
	}{
		{"a,a,b", 3, "serving", []string{`losing zone "a" (n0, n1)` + stops}},
		{"a,a,b,b", 4, "serving", []string{`losing zone "a" (n0, n1)` + stops, `losing zone "b" (n2, n3)` + stops}},
		{"a,a,a,b,c", 5, "serving", []string{`losing zone "a" (n0, n1, n2)` + stops}},
		{",,b", 3, "serving", []string{"losing the nodes without a zone (n0, n1)" + stops}},
		{"a,b,c", 3, "serving", nil},
		{"a,b,c,a,a", 3, "serving", nil},
		{"a,a,b,b,c", 5, "serving", nil},
		{"a,b,c,a", 4, "moving", nil},
		{"a,b,c", 1, "serving", nil},
		{"a,a,a", 3, "serving", nil},
		{",,", 3, "serving", nil},
	} {
		v := View{Shards: []base.ShardInfo{{Leader: "n0", State: tc.state}}, Nodes: []base.NodeInfo{{ID: "old", Zone: "z", State: "removed"}}}
		for i, zone := range strings.Split(tc.zones, ",") {
			v.Nodes = append(v.Nodes, base.NodeInfo{ID: fmt.Sprint("n", i), Zone: zone, State: "active"})
			if i < tc.replicas {
				v.Shards[0].Replicas = append(v.Shards[0].Replicas, fmt.Sprint("n", i))
			}
		}
		d := Of(v)
		if !d.OK || !slices.EqualFunc(d.Problems, tc.want, func(p base.Problem, want string) bool {
			return p.Name == "zone_quorum" && p.Message == want && p.Do != ""
		}) {
			t.Errorf("zones %s, %d replicas: got %+v, want %q", tc.zones, tc.replicas, d, tc.want)
		}
	}
}
