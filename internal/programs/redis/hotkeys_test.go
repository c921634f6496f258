package redis

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Every request writes a key of its own, whose version identifies its transaction.
func TestHotKeyIsGroupedInAnyPosition(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHotKeyIsGroupedInAnyPosition) {
		return
	}
	const (
		connections = 20
		rounds      = 4
		script      = `EVAL "for _, key in ipairs(KEYS) do redis.call('incr', key) end" `
	)
	first, _, _ := cachetest.NewNetwork(t).Three()
	s := serve(t, first, Options{})
	time.Sleep(10 * time.Second)
	for n, request := range []string{
		script + "2 $hot $own => nil",
		script + "2 $own $hot => nil",
		script + "3 $own $tenant $hot => nil",
		"MULTI => +OK\nINCR $own => +QUEUED\nINCR $hot => +QUEUED\nEXEC => [1 ...]",
		"INCR $own => 1\nINCR $hot => ...",
	} {
		hot := fmt.Sprint("total", n)
		own := func(i int) string { return fmt.Sprintf("own%d:%d", n, i) }
		var clients sync.WaitGroup
		for i := range connections {
			c := s.dial()
			clients.Go(func() {
				for round := range rounds {
					keys := strings.NewReplacer("$hot", hot, "$own", own(i*rounds+round), "$tenant", fmt.Sprint("tenant", i%2))
					c.pipeline(keys.Replace(request))
				}
			})
		}
		clients.Wait()
		s.dial().run(fmt.Sprintf(`GET %s => "%d"`, hot, connections*rounds))
		versions := map[cache.Version]bool{}
		for i := range connections * rounds {
			item, err := first.Get(t.Context(), cache.K(own(i), ""))
			if err != nil {
				t.Fatal(err)
			}
			versions[item.Version] = true
		}
		// With a single key, two groups take turns.
		if limit := 2 * 2 * rounds; len(versions) > limit {
			t.Errorf("%s: %d transactions, want at most %d", request, len(versions), limit)
		}
	}
	s.hotKeys.mu.Lock()
	defer s.hotKeys.mu.Unlock()
	if n := len(s.hotKeys.keys); n != 0 {
		t.Errorf("%d keys are still tracked", n)
	}
}
