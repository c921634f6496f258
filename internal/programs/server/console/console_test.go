package console

import (
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func get(t *testing.T, path string) (status int, contentType, policy, body string) {
	t.Helper()
	w := httptest.NewRecorder()
	Serve(w, httptest.NewRequest("GET", path, nil))
	return w.Code, w.Header().Get("Content-Type"), w.Header().Get("Content-Security-Policy"), w.Body.String()
}

func TestFiles(t *testing.T) {
	_, _, _, index := get(t, "/ui")
	_, _, _, indexWithSlash := get(t, "/ui/")
	for path, want := range map[string]string{"/ui": "text/html", "/ui/": "text/html", "/ui/style.css": "text/css", "/ui/console.js": "text/javascript",
		"/ui/uPlot.min.css": "text/css", "/ui/uPlot.iife.min.js": "text/javascript"} {
		status, contentType, policy, body := get(t, path)
		if status != 200 || !strings.HasPrefix(contentType, want) || !strings.HasPrefix(policy, "default-src 'self'") || body == "" {
			t.Errorf("%s: %d %s %s, %d bytes", path, status, contentType, policy, len(body))
		}
		if want != "text/html" && (!strings.Contains(index, `"`+path[1:]+`"`) || !strings.Contains(indexWithSlash, `"..`+path+`"`)) {
			t.Errorf("the page does not use %s", path)
		}
	}
	for _, path := range []string{"/ui/console.go", "/ui/../console.js/x", "/ui/%2e%2e/server.go", "/ui/x"} {
		if status, _, _, _ := get(t, path); status != 404 {
			t.Errorf("%s: %d", path, status)
		}
	}
}

// A key in a path is another key to a browser, and to curl, if a part of it has only dots.
func TestKeysAreParameters(t *testing.T) {
	_, _, _, script := get(t, "/ui/keytext.js")
	if strings.Contains(script, "/api/kv/") || !strings.Contains(script, "/api/kv?primary=") {
		t.Error("the console names keys in a path")
	}
}

// What users have stored must stay text, and nothing comes from elsewhere.
func TestNothingIsInterpreted(t *testing.T) {
	ways := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|srcdoc|\beval\b|Function\(|createContextualFragment|setHTML|javascript:`)
	outside := regexp.MustCompile(`(src|href|url|import|fetch)[=( ]+["'](https?:)?//`)
	inline := regexp.MustCompile(`(?i)<style|\sstyle=|\son[a-z]+=|<script[^>]*>[^<]`)
	embedded, err := files.ReadDir(".")
	if err != nil || len(embedded) < 3 {
		t.Fatalf("%d files: %v", len(embedded), err)
	}
	for _, file := range embedded {
		path := "/ui/" + file.Name()
		_, _, _, body := get(t, path)
		for _, bad := range []*regexp.Regexp{ways, outside} {
			if found := bad.FindString(body); found != "" {
				t.Errorf("%s has %q", path, found)
			}
		}
		if found := inline.FindString(body); path == "/ui/index.html" && found != "" {
			t.Errorf("the policy forbids %q", found)
		}
	}
}
