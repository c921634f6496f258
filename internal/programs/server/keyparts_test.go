package server

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

func TestAmbiguousKeysGetAWarning(t *testing.T) {
	a := newAPI(t, nil)
	const split = `primary "user", secondary "1001:profile"`
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "/api/scan?start=user:1001:profile&end=user:2000:", "", split},
		{"GET", "/api/watch?wait=0s&end=user:1001:profile", "", split},
		{"POST", "/api/multiget", `{"keys":["a:b","user:1001:profile","x:y:z"]}`, split + " (and 1 more"},
		{"POST", "/api/multiput", `{"ops":[{"op":"put","key":"user:1001:profile","value":"v"}]}`, split},
		{"POST", "/api/multiput", `{"ops":[{"op":"check","key":"user:1001:profile","if_absent":true}]}`, split}, // 412
		{"PUT", "/api/auth/roles/r", `{"rules":[{"start":"user:1001:profile","allow":["read"]}]}`, split},
		{"GET", "/api/scan?from_primary=user:1000&to_primary=user:2000", "", ""},
		{"GET", "/api/scan?start=user%253A1000:", "", ""},
		{"POST", "/api/multiget", `{"keys":["user%3A1001:profile",{"primary":"user:1001","secondary":"a:b"}]}`, ""},
	} {
		got := decode[struct{ Warning string }](t, a.do(c.method, c.path, c.body)).Warning
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s %s %s: warning %q, want %q", c.method, c.path, c.body, got, c.want)
		}
	}
	a.want(200, a.do("GET", "/api/kv/user/1001:profile", "")) // the request kept its meaning
}

func TestResponsesCarryBothPartsOfAKey(t *testing.T) {
	a := newAPI(t, nil)
	const key = `"primary":"user:1001","secondary":"my profile"`
	cursor := decode[changesJSON](t, a.want(200, a.do("GET", "/api/watch?wait=0s", ""))).NextCursor
	for range 200 { // hot keys are sampled
		a.put(cache.K("user:1001", "my profile"), "v")
	}
	for _, c := range [][3]string{
		{"GET", "/api/scan"}, {"GET", "/api/kv/user:1001"},
		{"GET", "/api/watch?limit=1&cursor=" + cursor},
		{"POST", "/api/multiget", `{"keys":[{` + key + `}]}`},
		{"POST", "/api/multiput", `{"ops":[{"op":"touch","key":{` + key + `}}]}`},
		{"POST", "/api/kv/user:1001/my%20profile?add=1"}, // an error
		{"GET", "/api/monitoring/hotkeys"}, {"GET", "/api/monitoring/hotkeys?cluster"}, {"GET", "/api/cluster/reports"},
	} {
		if got := a.do(c[0], c[1], c[2]); !strings.Contains(string(got.body), key) {
			t.Errorf("%v: %s", c, got.body)
		}
	}
	a.put(cache.K("binary", "\xff"), "v")
	if got := decode[pageJSON](t, a.do("GET", "/api/kv/binary", "")).Items[0]; got.Key != "binary:%FF" || got.keyParts != (keyParts{}) {
		t.Errorf("a key that JSON cannot carry: %+v", got)
	}
}

func TestExpiryTimeSpellings(t *testing.T) {
	want := time.Date(2099, 12, 31, 15, 0, 0, 0, time.UTC)
	a := newAPI(t, nil)
	for _, text := range []string{
		"2099-12-31T15:00:00Z", "2099-12-31 15:00:00Z", "2099-12-31t15:00:00z", "2099-12-31 23:00:00+08:00", "2099-12-31 23:00:00+08",
		"2099-12-31 20:30:00.000 +0530", "2099-12-31T10:00:00-05:00", "2099-12-31T23:00:00 08:00",
	} {
		a.want(200, a.do("PUT", "/api/kv/p/query?expires_at="+url.QueryEscape(text), "v"))
		a.want(200, a.do("POST", "/api/multiput", `{"ops":[{"op":"put","key":"p:batch","value":"v","expires_at":"`+text+`"}]}`))
		for _, item := range decode[pageJSON](t, a.do("GET", "/api/kv/p", "")).Items {
			if item.ExpiresAt != want.Format(time.RFC3339) {
				t.Errorf("%q: %s expires at %s", text, item.Key, item.ExpiresAt)
			}
		}
	}
	for _, text := range []string{"2099-12-31 15:00:00", "2099-12-31", "2099-13-31 15:00:00Z"} {
		wantError(t, a.do("PUT", "/api/kv/p/s?expires_at="+url.QueryEscape(text), "v"), 400, "invalid", "not_applied")
	}
}
