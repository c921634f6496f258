package server

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestEvictFlagAndFile(t *testing.T) {
	want := []cache.EvictionRule{{Prefix: "page:", MaxBytes: 2 << 30}, {Prefix: "thumb/", MaxBytes: 500e6}}
	for _, args := range [][]string{
		{"--evict", "page:=2GiB", "--evict", "thumb/=500MB"},
		{"--config", configIn(t, `storage: {evict: ["page:=2GiB", "thumb/=500MB"]}`)},
	} {
		cfg, err := parseConfig(args, environment())
		if got := cacheOptions(cfg, new(instruments.Instruments), nil).Eviction; err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %v, %v", args, got, err)
		}
	}
	_, err := parseConfig([]string{"--evict", "page=1GiB", "--evict", "page:=1GiB"}, environment())
	if err == nil || !strings.Contains(err.Error(), `--evict rule for "page:": it overlaps`) {
		t.Errorf("overlapping rules: %v", err)
	}
}

// evictingCluster stores its eviction rules, each of which is half used.
type evictingCluster struct {
	admin
	rules []cache.EvictionRule
}

func (c *evictingCluster) SetEviction(_ context.Context, rules []cache.EvictionRule) error {
	c.rules = rules
	return nil
}

func (c *evictingCluster) Eviction(context.Context) (all []cache.EvictionStatus, _ error) {
	for _, r := range c.rules {
		all = append(all, cache.EvictionStatus{EvictionRule: r, Bytes: r.MaxBytes / 2})
	}
	return all, nil
}

func TestEvictionRoutes(t *testing.T) {
	const path, rules = "/api/cluster/eviction", `{"rules": [{"prefix": "page:", "max_bytes": 1000}]}`
	standalone := newAPI(t, nil)
	standalone.want(http.StatusBadRequest, standalone.do(http.MethodPost, path, rules))

	a := newAPI(t, func(s *server) { s.admin = &evictingCluster{admin: s.admin} })
	a.want(http.StatusOK, a.do(http.MethodPost, path, rules))
	a.want(http.StatusBadRequest, a.do(http.MethodPost, path, `{}`))
	if got := a.want(http.StatusOK, a.do(http.MethodGet, path, "")); !strings.Contains(string(got.body), `"prefix":"page:","max_bytes":1000,"bytes":500`) {
		t.Errorf("got %s", got.body)
	}
	if got := a.want(http.StatusOK, a.do(http.MethodPost, path, `{"rules": []}`)); !strings.Contains(string(got.body), `"rules":[]`) {
		t.Errorf("got %s", got.body)
	}
}

func TestConsoleShowsEvictionRules(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, func(s *server) {
		s.admin = &evictingCluster{s.admin, []cache.EvictionRule{{Prefix: "<b>page:", MaxBytes: 1000}}}
	})
	drive(t, a, "overview", `
		const table = await until(() => $('table[aria-label="Eviction rules"]'));
		see([...table.querySelectorAll('tbody tr > *')].map((c) => c.textContent).slice(0, 2).join('; '));`,
		"<b>page:; 500 B")
}
