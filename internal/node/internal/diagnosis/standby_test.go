package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

func TestStandbyBottleneckIsNamedOnce(t *testing.T) {
	alerts := []base.Alert{{Name: standbyBehind, Message: "the alert"}}
	healthy := base.Health{OK: true}
	for bottleneck, want := range map[string]string{
		"upload": "link from the primary", "download": "link from the archive", "apply": "applying", "": "the alert",
	} {
		got := Of(View{
			Standby: base.StandbyStatus{Role: base.SiteStandby, Lag: time.Minute, Bottleneck: bottleneck},
			Reports: []base.NodeReport{{Node: "a", Health: healthy, Alerts: alerts}, {Node: "b", Health: healthy, Alerts: alerts}},
		}).Problems
		if len(got) != 1 || !strings.Contains(got[0].Message, want) || got[0].Do == "" {
			t.Errorf("bottleneck %q: %+v", bottleneck, got)
		}
	}
}
