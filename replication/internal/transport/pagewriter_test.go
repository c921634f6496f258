package transport

import (
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

// A page is encoded into one allocation, however large its values are.
func TestPageWriterAllocatesItsBufferOnce(t *testing.T) {
	allocations := func(valueBytes int) float64 {
		it := base.Item{Key: base.K("primary", "secondary"), Version: 1, Value: make([]byte, valueBytes)}
		return testing.AllocsPerRun(10, func() {
			w := NewPageWriter(make([]DeleteWatermark, 15), func([]byte) error { return nil })
			for range 100 {
				if err := w.Add(it); err != nil {
					t.Fatal(err)
				}
			}
			if err := w.Flush(); err != nil {
				t.Fatal(err)
			}
		})
	}
	if small, large := allocations(1), allocations(2000); large > small {
		t.Errorf("%v allocations with large values, %v with small ones", large, small)
	}
}
