package eviction

import (
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

// Writes that precede the first scan count against the ceiling, however late that scan is.
func TestCeilingOfANewRule(t *testing.T) {
	r := newRule(base.EvictionRule{MaxBytes: 1000}, 2)
	want := r.ceiling.Load()
	r.written[1].Add(700)
	r.totalWritten.Add(700)
	r.refresh()
	if got := r.ceiling.Load(); got != want {
		t.Errorf("the ceiling moved from %d to %d", want, got)
	}
}
