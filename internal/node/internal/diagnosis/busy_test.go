package diagnosis

import (
	"strings"
	"testing"
)

// Copies that take long are one problem, though all nodes say that copies are missing and several that these take long.
func TestSlowCopies(t *testing.T) {
	v := healthy()
	v.Shards[1].Missing = 1
	alert(0, "under_replicated", "copies are missing")(&v)
	alert(1, "copies_slow", "the bandwidth is the limit")(&v)
	alert(2, "copies_slow", "the bandwidth is the limit")(&v)
	if d := Of(v); !d.OK || len(d.Problems) != 1 || d.Problems[0].Name != "copies_slow" || d.Problems[0].Do == "" {
		t.Errorf("%+v", d)
	}
}

func TestBusyLog(t *testing.T) {
	v := healthy()
	alert(1, "apply_busy", "writes wait")(&v)
	if d := Of(v); !d.OK || len(d.Problems) != 1 || d.Problems[0].Node != "node2" || !strings.Contains(d.Problems[0].Do, "batches") {
		t.Errorf("%+v", d)
	}
}
