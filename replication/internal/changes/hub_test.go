package changes

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// hubByHand returns a hub that asks nobody, and a function that subscribes to it.
func hubByHand(t testing.TB) (*hub, func(base.Range) *subscription) {
	s := NewService(Config{})
	t.Cleanup(s.Close)
	h := &hub{s: s, narrow: map[string]map[*subscription]struct{}{}, wide: map[*subscription]struct{}{}}
	s.hubs[1] = h
	return h, func(r base.Range) *subscription { return s.subscribe(1, r, 0, make(chan struct{}, 1)) }
}

// Each watch hears the versions of exactly the first and the last change of a page that concern it.
func TestHubTellsFirstAndLastChange(t *testing.T) {
	rng := testkit.Rand(t)
	key := func() base.Key { return base.K(fmt.Sprint("p", rng.IntN(12)), fmt.Sprint(rng.IntN(12))) }
	for range 200 {
		h, subscribe := hubByHand(t)
		a := &answer{reached: base.Position{Version: 100}}
		for i := range rng.IntN(30) {
			c := storage.Change{Kind: base.EventPut, Version: base.Version(i/2 + 1), Key: key()}
			if r := base.Primary(c.Key.Primary).Prefix(c.Key.Secondary); rng.IntN(8) == 0 {
				c.Kind, c.Key, c.End = base.EventDeleteRange, r.Start, r.End
			}
			a.changes = append(a.changes, c)
		}
		want := map[*subscription][2]base.Version{}
		for _, r := range []base.Range{base.All(), base.OneKey(key()), base.Primary(key().Primary), base.PrimaryPrefix(key().Primary), {Start: key()}} {
			var versions [2]base.Version
			for _, c := range a.changes {
				if c.Touches(r) {
					versions = [2]base.Version{cmp.Or(versions[0], c.Version), c.Version}
				}
			}
			want[subscribe(r)] = versions
		}
		h.handleAnswer(a, time.Time{})
		for sub, versions := range want {
			if got := [2]base.Version{sub.first, sub.last}; got != versions {
				t.Fatalf("the watch of %v has heard of %v, want %v", sub.r, got, versions)
			}
		}
	}
}

// BenchmarkHubPage has a hub take in a page of changes that concern none of its watches.
func BenchmarkHubPage(b *testing.B) {
	h, subscribe := hubByHand(b)
	for i := range maxWatches / 2 {
		subscribe(base.PrimaryPrefix(fmt.Sprint("customer/", i, "/")))
		subscribe(base.OneKey(base.K("mail", fmt.Sprint("reply/", i))))
	}
	page := make([]storage.Change, pageItems)
	for i := range page {
		page[i] = storage.Change{Kind: base.EventPut, Version: 1, Key: base.K("mail", fmt.Sprint("job/", i))}
	}
	for b.Loop() {
		h.handleAnswer(&answer{reached: base.Position{Version: h.at.Version + 1}, changes: slices.Clone(page)}, time.Time{})
	}
}
