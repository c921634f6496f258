package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// The last message of an alert is also that of the event for its end.
func TestReturningNodeIsNotCalledHalfConnected(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestReturningNodeIsNotCalledHalfConnected) {
		return
	}
	const shards, name = 2, alertNodeDown + "node-2"
	h := newHarness(t)
	h.tune = func(cfg *Config) {
		note := cfg.Alert
		cfg.Alert = func(alert, message string, active bool) {
			if active && alert == name && !strings.HasSuffix(message, "is not responding") {
				t.Errorf("%s says: %s", cfg.NodeID, message)
			}
			note(alert, message, active)
		}
	}
	h.grow(3, shards)
	h.balanced(shards, 3, 3)
	killed := h.nodes[2]
	for _, opening := range []time.Duration{0, 2 * time.Second, 3 * stableTime} {
		killed.kill()
		time.Sleep(3 * stableTime)
		h.audit = func(string) Audit { // the node listens, and is opening its store
			time.Sleep(opening)
			if !h.nodes[0].alerts.raised(name) {
				t.Errorf("the alert has ended %v into the start", opening)
			}
			return nil
		}
		killed.start()
		testkit.Eventually(t, waitTimeout, "the alert to end", func() bool { return !h.nodes[0].alerts.raised(name) })
		time.Sleep(2 * stableTime)
	}
}
