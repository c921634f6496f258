package changes

import (
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// TestMerge: the pages of several shards become one, which ends where the shortest does, also inside a transaction.
func TestMerge(t *testing.T) {
	var all []base.Position
	for v := range base.Version(20) {
		for _, k := range []string{"a", "b", "c"} {
			all = append(all, base.Position{Version: v + 1, Key: base.K(k, "")})
		}
	}
	r := testkit.Rand(t)
	for end, last := range all {
		for _, to := range []base.Position{last, {Version: last.Version}} {
			want := all[:end+1]
			if to.Key.IsZero() {
				want = all[:(end/3+1)*3]
			}
			var list []storage.Change
			for _, i := range r.Perm(len(all)) {
				list = append(list, storage.Change{Version: all[i].Version, Key: all[i].Key})
			}
			var got []base.Position
			for _, c := range merge(list, to) {
				got = append(got, c.Position())
			}
			if !slices.Equal(got, want) {
				t.Fatalf("up to %v: %v, want %v", to, got, want)
			}
		}
	}
}

// TestCut: an answer that is too large says exactly how far it goes, and never ends between two changes at one position.
func TestCut(t *testing.T) {
	a, b := base.K("a", ""), base.K("b", "")
	all := []storage.Change{{Version: 2, Key: a}, {Version: 2, Key: b}, {Version: 5, Key: a}, {Version: 5, Key: a}, {Version: 6, Key: b}}
	for _, want := range []struct {
		fit, kept int
		reached   base.Position
	}{
		{0, 1, base.Position{Version: 2, Key: a}}, {1, 1, base.Position{Version: 2, Key: a}}, {2, 2, base.Position{Version: 4}},
		{3, 4, base.Position{Version: 5}}, {5, 5, base.Position{Version: 9}},
	} {
		got := answer{changes: slices.Clone(all), reached: base.Position{Version: 9}}
		if got.truncate(bytesOf(all[:want.fit])); len(got.changes) != want.kept || got.reached != want.reached {
			t.Errorf("%d changes up to %v, want %+v", len(got.changes), got.reached, want)
		}
	}
}
