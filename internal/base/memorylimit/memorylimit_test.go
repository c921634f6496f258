package memorylimit

import (
	"math"
	"testing"
)

func TestBlockCacheFollowsTheMemory(t *testing.T) {
	for limit, want := range map[uint64]int64{256 << 20: 128 << 20, 2 << 30: 128 << 20, 4 << 30: 256 << 20, 64 << 30: 512 << 20, math.MaxUint64: 128 << 20} {
		if got := BlockCacheBytes(limit); got != want {
			t.Errorf("with %d bytes: %d, want %d", limit, got, want)
		}
	}
}
