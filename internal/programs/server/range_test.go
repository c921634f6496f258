package server

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestRangesAreDeleted: by the route, in a batch, and by the client; and a path that only lacks its secondary deletes nothing.
func TestRangesAreDeleted(t *testing.T) {
	a := newAPI(t, nil)
	c, ctx := newClient(t, client.Options{}, a.url), testkit.Context(t)
	left := func(want ...string) {
		t.Helper()
		var keys []string
		for item, err := range c.RangeScan(ctx, cache.Primary("list/1")) {
			if err != nil {
				t.Fatal(err)
			}
			keys = append(keys, item.Key.Secondary)
		}
		if fmt.Sprint(keys) != fmt.Sprint(want) {
			t.Errorf("the keys are %v, want %v", keys, want)
		}
	}
	fill := func() {
		t.Helper()
		for _, secondary := range []string{"a1", "a2", "b1", "c1"} {
			if _, err := c.Put(ctx, cache.K("list/1", secondary), nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	fill()
	for _, query := range []string{"", "?prefix=a&to=b", "?prefix=&from=a", "?encoding=base64", "?prefix=", "?to=", "?from=b&to=", "?from=&to=b", "?all=", "?all=false", "?all=true&prefix=a"} {
		wantError(t, a.do("DELETE", "/api/kv/list%2F1"+query, ""), 400, "invalid", "not_applied")
	}
	left("a1", "a2", "b1", "c1")
	a.want(200, a.do("DELETE", "/api/kv/list%2F1?prefix=a", ""))
	left("b1", "c1")
	if err := c.DeleteRange(ctx, cache.Primary("list/1").Between("b", "c")); err != nil {
		t.Fatal(err)
	}
	left("c1")
	if err := c.DeleteRange(ctx, cache.Primary("list/1")); err != nil {
		t.Fatal(err)
	}
	left()
	if err := c.DeleteRange(ctx, cache.All()); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("everything: %v", err)
	}
	fill()
	for _, end := range []string{"", "a"} { // an empty end is no end in an address
		empty := cache.Range{Start: cache.K("list/1", "a"), End: cache.K("list/1", end)}
		_, err := c.MultiPut(ctx, []cache.Op{cache.DeleteRangeOp(empty)})
		if err = errors.Join(err, c.DeleteRange(ctx, empty)); err != nil {
			t.Fatal(err)
		}
		left("a1", "a2", "b1", "c1")
	}
	results, err := c.MultiPut(ctx, []cache.Op{cache.DeleteRangeOp(cache.Primary("list/1")), cache.PutOp(cache.K("list/1", "new"), nil)})
	if err != nil || len(results) != 2 || results[1].Version == 0 {
		t.Error(results, err)
	}
	left("new")
	for _, sum := range []string{`"sum":7`, ""} {
		body := a.want(200, a.do("POST", "/api/multiput", `{"ops":[{"op":"delete_range","primary":"x","all":true},{"op":"add","key":"x:n","delta":7}]}`, "Idempotency-Key", "once")).body
		if !strings.Contains(string(body), sum) || sum == "" && strings.Contains(string(body), "sum") || !strings.Contains(string(body), `"x:n"`) {
			t.Errorf("%s; want the sum at first, and no wrong one afterwards", body)
		}
	}
	a.want(200, a.do("POST", "/api/multiput", `{"ops":[{"op":"delete_range","primary":"list/1","prefix":"n"}]}`))
	left()
	for _, op := range []string{`"prefix":"a"`, `"primary":"a","all":true,"encoding":"base64"`, `"primary":"a","key":"a:b"`, `"primary":"a","prefix":"a","from":"b"`, `"primary":"","all":true`, `"primary":"a","value":"x"`,
		`"primary":"a","to":""`, `"primary":"a","prefix":""`, `"primary":"a"`, `"primary":"a","prefix":"a","all":true`} {
		wantError(t, a.do("POST", "/api/multiput", `{"ops":[{"op":"delete_range",`+op+`}]}`), 400, "invalid", "not_applied")
	}
}

// The end of a prefix may be no UTF-8, and JSON must not change it. A repetition of the batch says that it is one.
func TestRangeThatIsNoText(t *testing.T) {
	c, ctx := newClient(t, client.Options{}, newAPI(t, nil).url), testkit.Context(t)
	for _, secondary := range []string{"по", "ро"} {
		if _, err := c.Put(ctx, cache.K("list/1", secondary), nil); err != nil {
			t.Fatal(err)
		}
	}
	once, repeated := cache.WithRequestID(cache.NewRequestID()), false
	for _, want := range []bool{false, true} {
		_, err := c.MultiPut(ctx, []cache.Op{cache.DeleteRangeOp(cache.Primary("list/1").Prefix("п"))}, once, cache.Repeated(&repeated))
		if err != nil || repeated != want {
			t.Errorf("repeated: %v, want %v; %v", repeated, want, err)
		}
	}
	items, err := c.MultiGet(ctx, []cache.Key{cache.K("list/1", "по"), cache.K("list/1", "ро")})
	if err != nil || items[0].Exists() || !items[1].Exists() {
		t.Error(items, err)
	}
}

func TestRangeDeletionDryRunAndEvent(t *testing.T) {
	a, admin, _ := newGuardedAPI(t)
	by := func(token, method, path string) answer {
		return a.do(method, path, "", "Authorization", "Bearer "+token)
	}
	for _, secondary := range []string{"a1", "a2", "b1"} {
		a.put(cache.K("list", secondary), "v", "Authorization", "Bearer "+admin)
	}
	deletions := func(token string) []cache.ClusterEvent {
		all := decode[struct{ Events []cache.ClusterEvent }](t, a.want(200, by(token, "GET", "/api/monitoring/events"))).Events
		return slices.DeleteFunc(all, func(e cache.ClusterEvent) bool { return e.Kind != "delete_range" })
	}
	writer := tokenWith(t, a, admin, "write")
	for _, token := range []string{writer, tokenWith(t, a, admin, "read")} {
		a.want(403, by(token, "DELETE", "/api/kv/list?prefix=a&dry_run"))
	}
	for _, query := range []string{"dry_run=true", "dry_run=", "count=true"} {
		if len(deletions(admin)) > 0 {
			t.Errorf("a dry run left an event")
		}
		got := decode[deletionJSON](t, a.want(200, by(admin, "DELETE", "/api/kv/list?prefix=a&"+query)))
		if !got.OK || got.Count == nil || *got.Count != 2 || got.Truncated || got.DryRun == (query == "count=true") || got.Range != "[list:a, list:b)" {
			t.Errorf("%s: %+v", query, got)
		}
	}
	a.want(404, by(admin, "GET", "/api/kv/list/a1"))
	if got := decode[deletionJSON](t, a.want(200, by(writer, "DELETE", "/api/kv/list?prefix=b&count"))); got.Count != nil {
		t.Errorf("a caller who may not read got the count %d", *got.Count)
	}
	if got := deletions(admin); len(got) != 2 || got[0].By != "s" || got[0].At.IsZero() || !strings.Contains(got[0].Message, "list:b") {
		t.Errorf("events: %+v", got)
	}
	if got := deletions(tokenWith(t, a, admin, "monitor")); len(got) != 2 || strings.Contains(fmt.Sprint(got), "list") {
		t.Errorf("events for a caller who may not read: %+v", got)
	}
	if got, err := eventsFor(t.Context(), a.store.Admin(), false); err != nil || strings.Contains(fmt.Sprint(got), "list:") {
		t.Errorf("events of a bundle without keys: %+v, %v", got, err)
	}
}
