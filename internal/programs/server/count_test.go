package server

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestCountRoute(t *testing.T) {
	a := newAPI(t, nil)
	a.fill()
	for query, want := range map[string]int64{
		"": 100, "prefix=p2": 25, "primary=p1&prefix=s0": 10, "from_primary=p1&to_primary=p3": 50, "start=p3:s20": 5, "limit=7": 7,
		"primary=none": 0, "consistency=stale": 100,
	} {
		if got := decode[countJSON](t, a.want(200, a.do("GET", "/api/count?"+query, ""))); got.Count != want {
			t.Errorf("%s: %d, want %d", query, got.Count, want)
		}
	}
	for _, path := range []string{"count?primary=", "count?limit=0", "count?prefix=a&start=b:", "primaries?limit=1001", "primaries?cursor=x"} {
		a.want(400, a.do("GET", "/api/"+path, ""))
	}
	page := decode[primariesJSON](t, a.want(200, a.do("GET", "/api/primaries?from_primary=p1&limit=3", "")))
	if len(page.Primaries) != 3 || *page.Primaries[0].Primary != "p1" || page.NextCursor != "" {
		t.Errorf("%+v", page)
	}
}

func TestCountNeedsOnlyReadPermission(t *testing.T) {
	a, admin, _ := newGuardedAPI(t)
	for right, status := range map[string]int{"read": 200, "write": 403} {
		token := tokenWith(t, a, admin, right)
		for _, path := range []string{"/api/count", "/api/primaries"} {
			a.want(status, a.do("GET", path, "", "Authorization", "Bearer "+token))
		}
	}
}

// The client agrees with the cache, over several pages and if its first server is of an older release.
func TestClientCountsAndLists(t *testing.T) {
	a, ctx := newAPI(t, nil), testkit.Context(t)
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"error": {"code": "no_route", "message": "there is no route"}}`)
	}))
	defer old.Close()
	own, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	far := newClient(t, client.Options{}, old.URL, a.url)
	for _, secondary := range []string{"a", "b"} {
		for _, suffix := range []string{"", ":\xff"} {
			var ops []cache.Op
			for i := range 600 {
				ops = append(ops, cache.PutOp(cache.K(fmt.Sprint(i)+suffix, secondary), nil))
			}
			for _, s := range []interface {
				MultiPut(context.Context, []cache.Op, ...cache.TxOption) ([]cache.Result, error)
			}{own, newClient(t, client.Options{}, a.url)} {
				if _, err := s.MultiPut(ctx, ops); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	list := func(seq iter.Seq2[string, error]) (all []string) {
		for primary, err := range seq {
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, primary)
		}
		return all
	}
	after := cache.After(cache.K("3", "a"))
	for _, r := range []cache.Range{cache.All(), cache.PrimaryPrefix("1"), cache.Primary("3")} {
		for _, opts := range [][]cache.ReadOption{nil, {cache.Reverse(), after}, {after}, {cache.Limit(1100), cache.KeysOnly()}} {
			want, _ := own.Count(ctx, r, opts...)
			if got, err := far.Count(ctx, r, opts...); got != want || err != nil {
				t.Errorf("Count(%v, %v) = %d, %v; want %d", r, opts, got, err, want)
			}
			if got, want := list(far.Primaries(ctx, r, opts...)), list(own.Primaries(ctx, r, opts...)); !slices.Equal(got, want) {
				t.Errorf("Primaries(%v, %v): %d primaries, want %d", r, opts, len(got), len(want))
			}
		}
	}
}

func TestConsoleSearchesByPrefix(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, nil)
	for _, key := range []cache.Key{cache.K("other", ""), cache.K("user:<b>&", "a"), cache.K("user:<b>&", "b"), cache.K("user:ann", "c")} {
		a.put(key, "value")
	}
	drive(t, a, "keys", `
		(await until(() => $('main input'))).value = 'user:';
		await press('Search');
		await until(() => $('tbody'));
		see(texts('tbody tr > :first-child'));
		$('tbody button').click();
		await until(() => texts('tbody button').includes('Open'));
		see(texts('tbody tr > :nth-child(2)'));
		await press('Count');
		see(await until(() => $('#result p.text')?.textContent));`,
		"user:<b>&; user:ann", "a; b", "2 keys in user:<b>&")
}
