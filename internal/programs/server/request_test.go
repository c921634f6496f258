package server

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
)

// sentRequest is a request and its answer.
type sentRequest struct {
	method, path, body, headers string
	status                      int
	says                        string // in the answer
}

func (a *api) try(all []sentRequest) {
	a.t.Helper()
	for _, c := range all {
		var headers []string
		if name, value, given := strings.Cut(c.headers, "="); given {
			headers = []string{name, value}
		}
		got := a.do(c.method, c.path, c.body, headers...)
		if got.status != c.status || !bytes.Contains(got.body, []byte(c.says)) {
			a.t.Errorf("%s %s %q %s:\n got %d %s want %d %s", c.method, c.path, c.body, c.headers, got.status, got.body, c.status, c.says)
		}
	}
}

// What people and their tools really send is taken, or refused with the cause.
func TestRequestsAsTheyAreSent(t *testing.T) {
	a := newAPI(t, nil)
	version := a.put(cache.K("a", "b"), "1")
	tag := etag(cache.Version(version))
	batch := func(op string) string { return `{"ops":[{"op":"check","key":"n:","if_absent":true},` + op + `]}` }
	const sent = "Content-Type=application/json"
	a.try([]sentRequest{
		{"POST", "/api/multiget", "\xef\xbb\xbf" + `{"keys":["a:b"]}`, sent, 200, `"value":"1"`},
		{"POST", "/api/multiget", "\xff\xfe{\x00}\x00", sent, 400, "encoded as UTF-16; use UTF-8"},
		{"POST", "/api/multiget", "\x1f\x8b", "Content-Encoding=gzip", 415, "Content-Encoding gzip is not supported"},
		{"PUT", "/api/kv/z/", "\x1f\x8b", "Content-Encoding=gzip", 415, "Content-Encoding gzip is not supported"},
		{"PUT", "/api/kv/z/", "v", "Content-Encoding=identity", 200, ""},
		{"PUT", "/api/kv/z/", "--x", "Content-Type=multipart/form-data; boundary=x", 415, "--data-binary"},
		{"GET", "/api/kv/a/b", "", "If-None-Match=" + strings.TrimSuffix(tag, `"`) + `-gzip"`, 304, ""},
		{"GET", "/api/kv/a/b", "", `If-None-Match="1-gzip", "2"`, 200, "1"},
		{"PUT", "/api/kv/a/b", "1", `If-Match="1-gzip"`, 412, "version_mismatch"},
		{"PUT", "/api/kv/a/b", "1", "If-Match=W/" + tag, 200, ""},
		{"PUT", "/api/kv/a/b", "1", "If-Unmodified-Since=Sat, 20 Dec 2025 00:00:00 GMT", 400, "use If-Match"},
		{"GET", "/api/kv/a/b", "", "If-Match=" + tag, 400, "writes of a single key"},
		{"POST", "/api/multiput", batch(`{"op":"delete","key":"n:"}`), "If-Match=" + tag, 400, "in a batch, use if_"},
		{"POST", "/api/multiput", batch(`{"op":"PUT","key":"a:b","value":"1"}`), sent, 400, `unknown op \"PUT\"; expected one of put, delete, add, touch, check`},
		{"POST", "/api/multiput", batch(`{"op":"put","key":"a:b","value":100}`), sent, 400, "ops[1].value: expected a string, got number"},
		{"POST", "/api/multiput", batch(`{"op":"put","key":"a:b","value":"1","ttl":30}`), sent, 400, "ops[1].ttl: expected a string, got number"},
		{"POST", "/api/multiput", batch(`{"op":"put","key":"a:b","value":"1","if_version":"17"}`), sent, 400, "ops[1].if_version: expected an integer, got string"},
		{"POST", "/api/multiput", `{"atomic":"yes","ops":[]}`, sent, 400, "atomic: expected true or false, got string"},
		{"POST", "/api/multiput", "", sent, 400, "the input is empty; expected a JSON object"},
		{"POST", "/api/storage/backup", " \n", sent, 400, "the input is empty; expected a JSON object"},
		{"POST", "/api/multiput", `{"ops":[`, sent, 400, "unexpected end of JSON"},
		{"POST", "/api/multiput", `{"atomic":tr`, sent, 400, "unexpected end of JSON"},
		{"GET", "/", "", "", 404, "the console is at /ui/"},
		{"POST", "/api/multiput", `{"ops":{}}`, sent, 400, "ops: expected an array, got object"},
		{"PUT", "/api/kv/z/?ttl=1d", "v", "", 200, ""},
		{"PUT", "/api/kv/z/?ttl=1d12h", "v", "", 200, ""},
		{"PUT", "/api/kv/z/?ttl=0d", "v", "", 400, "24h or 7d"},
		{"PUT", "/api/kv/z/?ttl=d", "v", "", 400, "24h or 7d"},
		{"PUT", "/api/kv/z/?ttl=1000000000000d", "v", "", 400, "24h or 7d"},
		{"PUT", "/api/kv/z", "v", "", 405, "end the path with a slash for an empty secondary"},
		{"POST", "/api/storage/flush", "{}", sent, 200, ""},
		{"POST", "/api/storage/flush", " {}\r\n", sent, 200, ""},
		{"POST", "/api/storage/flush", `{"all":true}`, sent, 400, "does not accept a request body"},
		{"POST", "/api/storage/flush", strings.Repeat("x", 1000), sent, 400, "does not accept a request body"},
		{"DELETE", "/api/kv/z/", "{}", sent, 200, ""},
		{"GET", "/api/stats/", "", "", 200, ""},
		{"GET", "/api/monitoring/hotkeys?limit=3", "", "", 200, ""},
		{"GET", "/api/monitoring/hotkeys?limit=3&n=3", "", "", 400, "unknown parameter"},
		{"GET", "/api/scan?start=b:&end=a:", "", "", 400, "start"},
	})
}

// A condition that would not be looked at is refused.
func TestIfNoneMatchOfOtherWrites(t *testing.T) {
	t.Parallel()
	a := newAPI(t, nil)
	a.put(cache.K("a", "b"), "old")
	for path, body := range map[string]string{
		"/api/multiput":          `{"ops":[{"op":"put","key":"a:b","value":"new"}]}`,
		"/api/auth/roles/teller": `{"rules":[{"allow":["read","write"]}]}`,
	} {
		method := "PUT"
		if path == "/api/multiput" {
			method = "POST"
		}
		a.want(400, a.do(method, path, body, "If-None-Match", "*"))
	}
	a.want(200, a.do("GET", "/api/auth/roles", "", "If-None-Match", `"1"`)) // as browsers send it
	if got := a.want(200, a.do("GET", "/api/kv/a/b", "")); string(got.body) != "old" {
		t.Errorf("now %s", got.body)
	}
}

// A slash at the end of a path names nothing else. An outcome that is not found looks like a write that never was.
func TestSlashAtTheEnd(t *testing.T) {
	a := newAPI(t, nil)
	a.want(200, a.do("PUT", "/api/kv/a/b", "1", "Idempotency-Key", "order/17"))
	a.want(200, a.do("PUT", "/api/kv/a/c", "1", "Idempotency-Key", "order/18/"))
	a.try([]sentRequest{
		{"GET", "/api/outcome/order/17", "", "", 200, `"outcome":"applied"`},
		{"GET", "/api/outcome/order%2F17/", "", "", 200, `"outcome":"applied"`},
		{"GET", "/api/outcome/order%2F18%2F", "", "", 200, `"outcome":"applied"`},
		{"PUT", "/api/auth/roles/teller/", `{"rules":[{"allow":["read"]}]}`, "", 200, ""},
		{"GET", "/api/auth/roles", "", "", 200, `"name":"teller"`},
		{"DELETE", "/api/auth/roles/teller/", "", "", 200, ""},
		{"POST", "/api/multiput/", `{"ops":[{"op":"check","key":"a:b","if_version":7}]}`, "", 412, `"outcome":"not_applied"`},
	})
}

// The parts of a key may be parameters, which need not be escaped twice.
func TestKeysInParameters(t *testing.T) {
	a := newAPI(t, nil)
	a.put(cache.K("a", "b"), "1")
	a.try([]sentRequest{
		{"GET", "/api/kv?primary=a&secondary=b", "", "", 200, "1"},
		{"PUT", "/api/kv?primary=x/y&secondary=p:q", "parts", "", 200, ""},
		{"GET", "/api/kv/x%2Fy/p:q", "", "", 200, "parts"},
		{"GET", "/api/kv?primary=x/y", "", "", 200, `"x/y:p:q"`},
		{"GET", "/api/kv?primary=a&primary=b", "", "", 400, "parameter primary appears 2 times"},
		{"GET", "/api/kv?secondary=b", "", "", 404, "use /api/kv/{primary}/{secondary}"},
		{"PUT", "/api/kv?primary=a&secondary=b&ttl=30%", "for ever", "", 400, `"outcome":"not_applied"`},
		{"PUT", "/api/kv?primary=a&secondary=b&ttl=30s;x=1", "for ever", "", 400, "semicolon"},
		{"GET", "/api/kv/a/b", "", "", 200, "1"},
		{"PUT", "/api/kv/a/b", "part", "Content-Range=bytes 0-3/10", 400, "send the whole value"},
		{"GET", "/api/scan?from_primary=x&to_primary=y&keys_only=true", "", "", 200, `"x/y:p:q"`},
		{"GET", "/api/scan?from_primary=y&to_primary=z&keys_only=true", "", "", 200, `"items":[]`},
		{"GET", "/api/scan?from_primary=y&end=z:", "", "", 400, "from_primary/to_primary"},
	})
}

// A body of unknown length that turns out to be empty is none.
func TestEmptyChunkedBody(t *testing.T) {
	a := newAPI(t, nil)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, a.url+"/api/storage/flush", struct{ *bytes.Reader }{bytes.NewReader(nil)})
	if err != nil {
		t.Fatal(err)
	}
	r.ContentLength = -1
	resp, err := a.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("status %d", resp.StatusCode)
	}
}
