package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// fallingSilent reaches a node that sends some pages of a scan, and then nothing.
type fallingSilent struct {
	Router
	pages int
}

func (fallingSilent) Leader(base.GroupID) string { return "leader" }

func (f fallingSilent) Stream(ctx context.Context, _ string, _ []byte, yield func([]byte) error) error {
	for i := range f.pages {
		w := NewPageWriter(nil, yield)
		if err := errors.Join(w.Add(base.Item{Key: base.K("p", string(rune('a'+i))), Version: 1}), w.Flush()); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return base.ContextEndedError(ctx)
}

// A scan waits for a slow reader without a limit, and for a silent node for CallTimeout.
func TestScanOfASilentNodeEnds(t *testing.T) {
	if testkit.Simulate(t, TestScanOfASilentNodeEnds) {
		return
	}
	for _, pages := range []int{0, 6} {
		c := NewClient(fallingSilent{pages: pages}, base.ShardID.OwnGroup, base.CallTimeout(time.Minute))
		items, last := 0, time.Now()
		var err error
		for _, err = range c.Scan(t.Context(), []base.ShardID{0}, base.All(), base.ReadOptions{}, nil) {
			if err == nil {
				items++
				time.Sleep(time.Hour)
				last = time.Now()
			}
		}
		if !errors.Is(err, base.ErrUnavailable) || items != pages || time.Since(last) > time.Minute {
			t.Errorf("%d of %d items, and after %v: %v", items, pages, time.Since(last), err)
		}
	}
}
