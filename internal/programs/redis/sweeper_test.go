package redis

import (
	"testing"

	"github.com/distributedcache/cache"
)

// A header that an EXPIRE in flight extends is absent for the sweeper's read, and back before its write.
func TestSweeperSparesAHeaderThatReturns(t *testing.T) {
	s := startPaged(t, Options{})
	c := s.dial()
	c.fill("", 30)
	header, err := s.cache.Get(t.Context(), cache.K("l", ""))
	must(t, err)
	c.run("DEL l => 1")
	g, err := s.findGeneration(pagesOf("l").Start)
	if err != nil || !g.dead {
		t.Fatalf("the generation without a header is %+v, %v", g, err)
	}
	_, err = s.cache.Put(t.Context(), header.Key, header.Value)
	must(t, err)
	must(t, s.deletePages(g))
	c.wantFilled("", 30)
}
