package diagnosis

import (
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

func TestRemovalIsAdvisedOnlyIfItWouldWork(t *testing.T) {
	for _, c := range []struct {
		spare string // the state of a fourth node
		down  []int
		want  string
	}{
		{"", []int{2}, "lost, add a replacement node first, then run cachectl remove node3"},
		{"draining", []int{2}, "lost, add a replacement node first, then run cachectl remove node3"},
		{"active", []int{2}, "lost, run cachectl remove node3"},
		{"active", []int{1, 2}, "lost, restore quorum first (see docs/disaster-recovery.md)"},
	} {
		v := healthy()
		if c.spare != "" {
			v.Reports = append(v.Reports, base.NodeReport{Node: "node4"})
			v.Nodes = []base.NodeInfo{{ID: "node4", State: c.spare}}
		}
		kill(&v, base.LinkRefused, c.down...)
		problems := Of(v).Problems
		if !slices.ContainsFunc(problems, func(p base.Problem) bool { return p.Node == "node3" && strings.HasSuffix(p.Do, c.want) }) {
			t.Errorf("%+v: %+v", c, problems)
		}
	}
}
