package base

import (
	"testing"
	"time"
)

// While the application keeps all processors busy, few yields are made.
func TestYieldsAreFewOnBusyProcessors(t *testing.T) {
	now := time.Now()
	for _, c := range []struct{ took, rest time.Duration }{
		{0, 0},
		{longYield, 0},
		{2 * longYield, 2 * longYield * yieldPart},
		{time.Second, yieldPart * time.Second},
	} {
		var y Yielder
		if long := y.suspendIfSlow(c.took, now); long != (c.rest > 0) || y.suspended(now) != long {
			t.Errorf("after %v: long %v, rests %v", c.took, long, y.suspended(now))
		}
		if c.rest > 0 && !y.suspended(now.Add(c.rest-1)) || y.suspended(now.Add(c.rest)) {
			t.Errorf("after %v it does not rest for %v", c.took, c.rest)
		}
	}
}
