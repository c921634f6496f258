package server

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
)

func TestAddAndTouchRoutes(t *testing.T) {
	a := newAPI(t, nil)
	wantSum := func(path string, want int64) {
		t.Helper()
		var got sumJSON
		if answer := a.do("POST", path, ""); answer.status != 200 || json.Unmarshal(answer.body, &got) != nil || got.Sum != want || got.Version == 0 {
			t.Errorf("%s: %d %s", path, answer.status, answer.body)
		}
	}
	wantSum("/api/kv/acct/n?add=5&max=7&ttl=1h", 5)
	wantSum("/api/kv/acct/n?add=-2", 3)
	body := wantError(t, a.do("POST", "/api/kv/acct/n?add=5&max=7", ""), 409, "out_of_bounds", "not_applied")
	if body.Number == nil || *body.Number != 3 {
		t.Errorf("%+v", body)
	}
	if got := a.do("GET", "/api/kv/acct/n", ""); got.header.Get(expiryHeader) == "" {
		t.Error("the number has lost its expiry")
	}
	if got := a.do("POST", "/api/kv/acct/n?touch", ""); got.status != 200 {
		t.Errorf("%d %s", got.status, got.body)
	}
	if got := a.do("GET", "/api/kv/acct/n", ""); got.header.Get(expiryHeader) != "" {
		t.Error("a touch without ttl leaves an expiry")
	}
	at := a.do("GET", "/api/kv/acct/n", "").header.Get("ETag")
	wantError(t, a.do("POST", "/api/kv/acct/n?add=1", "", "If-Match", "7"), 412, "version_mismatch", "not_applied")
	wantError(t, a.do("POST", "/api/kv/acct/n?add=1", "", "If-None-Match", "*"), 412, "version_mismatch", "not_applied")
	a.want(200, a.do("POST", "/api/kv/acct/n?touch", "", "If-Match", at))
	wantError(t, a.do("POST", "/api/kv/acct/none?touch&ttl=1h", ""), 404, "not_found", "not_applied")
	a.do("PUT", "/api/kv/acct/text?expires_at=2199-01-01T00:00:00Z", "x")
	wantError(t, a.do("POST", "/api/kv/acct/text?add=1", ""), 409, "no_number", "not_applied")
	if got := a.do("PUT", "/api/kv/acct/text?keep_ttl", "y"); got.status != 200 {
		t.Errorf("%d %s", got.status, got.body)
	}
	if got := a.do("GET", "/api/kv/acct/text", ""); got.header.Get(expiryHeader) != "2199-01-01T00:00:00Z" {
		t.Errorf("expires %q", got.header.Get(expiryHeader))
	}
	for _, bad := range []string{"", "?add=x", "?add=1&touch", "?touch&min=1", "?add=1&min=2&max=1", "?add=1&expires_at=soon", "?add=99999999999999999999"} {
		wantError(t, a.do("POST", "/api/kv/acct/n"+bad, ""), 400, "invalid", "not_applied")
	}
	for _, op := range []string{
		`{"op":"add","key":"a:n"}`, `{"op":"touch","key":"a:n","delta":1}`, `{"op":"add","key":"a:n","delta":1,"value":"x"}`,
		`{"op":"delete","key":"a:n","expires_at":"2199-01-01T00:00:00Z"}`, `{"op":"put","key":"a:n","value":"1","max":1}`,
	} {
		wantError(t, a.do("POST", "/api/multiput", `{"ops":[`+op+`]}`), 400, "invalid", "not_applied")
	}
}

// The client has the same answers as the cache, one by one and in a batch.
func TestClientAddsAndTouches(t *testing.T) {
	c := newClient(t, client.Options{}, newAPI(t, nil).url)
	ctx, n, m := t.Context(), cache.K("acct", "n"), cache.K("acct", "m")
	if sum, version, err := c.Add(ctx, n, 5, cache.TTL(time.Hour)); sum != 5 || version == 0 || err != nil {
		t.Errorf("%d at %d, %v", sum, version, err)
	}
	if sum, _, err := c.Add(ctx, n, 5, cache.Min(-1), cache.Max(7)); sum != 5 || !errors.Is(err, cache.ErrBounds) {
		t.Errorf("%d, %v", sum, err)
	}
	if _, _, err := c.Add(ctx, n, 5, cache.IfAbsent()); !errors.Is(err, cache.ErrVersionMismatch) {
		t.Error(err)
	}
	if _, err := c.Put(ctx, n, []byte("6"), cache.KeepTTL()); err != nil {
		t.Error(err)
	}
	if item, err := c.Get(ctx, n); err != nil || item.ExpiresAt.IsZero() {
		t.Errorf("%+v, %v", item, err)
	}
	results, err := c.MultiPut(ctx, []cache.Op{cache.AddOp(n, 1), cache.AddOp(m, -1), cache.PutOp(cache.K("acct", "k"), nil, cache.ExpiresAt(time.Now().Add(time.Hour)))})
	if err != nil || results[0].Sum != 7 || results[1].Sum != -1 {
		t.Errorf("%+v, %v", results, err)
	}
	results, err = c.MultiPut(ctx, []cache.Op{cache.TouchOp(n), cache.AddOp(n, 0), cache.AddOp(m, -1, cache.Min(-1))})
	if !errors.Is(err, cache.ErrInvalid) { // n is written twice
		t.Errorf("%+v, %v", results, err)
	}
	results, err = c.MultiPut(ctx, []cache.Op{cache.TouchOp(n), cache.AddOp(m, -1, cache.Min(-1))})
	if !errors.Is(err, cache.ErrBounds) || len(results) != 2 || results[1].Sum != -1 || !errors.Is(results[1].Err, cache.ErrBounds) {
		t.Errorf("%+v, %v", results, err)
	}
	if _, err := c.Touch(ctx, cache.K("none", "")); !errors.Is(err, cache.ErrNotFound) {
		t.Error(err)
	}
}

// The number of a refused batch is that of the key which its error names.
func TestNumberOfARefusedBatch(t *testing.T) {
	a := newAPI(t, nil)
	a.want(200, a.do("POST", "/api/kv/b/n?add=5", ""))
	const fine, ofA, ofB = `{"op":"put","key":"c:n","value":"1"}`, `{"op":"add","key":"a:n","delta":-1,"min":0}`, `{"op":"add","key":"b:n","delta":-10,"min":0}`
	for ops, want := range map[string]int64{ofA + "," + ofB: 0, ofB + "," + ofA: 5, fine + "," + ofB: 5, `{"op":"delete_range","primary":"p","all":true},` + ofB: 5} {
		body := wantError(t, a.do("POST", "/api/multiput", `{"ops":[`+ops+`]}`), 409, "out_of_bounds", "not_applied")
		if body.Number == nil || *body.Number != want {
			t.Errorf("%s: %+v; want the number %d", ops, body, want)
		}
	}
	for range 2 { // no number is made up for an operation that is no culprit, or in a repetition
		ops := `{"ops":[{"op":"delete_range","primary":"p","all":true},` + ofB + `,{"op":"add","key":"c:n","delta":10}]}`
		if got := a.want(409, a.do("POST", "/api/multiput", ops, "Idempotency-Key", "refused")); strings.Contains(string(got.body), `"number":0`) {
			t.Errorf("%s", got.body)
		}
	}
}
