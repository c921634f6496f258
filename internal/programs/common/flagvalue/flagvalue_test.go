package flagvalue_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// What only a shell takes out of a path is refused, unless a directory has that name.
func TestCheckPath(t *testing.T) {
	dir := t.TempDir()
	for p, want := range map[string]string{
		"~/data": "~ is expanded only by a shell", "~ann": "~ is expanded only by a shell", "${HOME}/data": "variables are expanded only by a shell",
		"/data/$(POD_NAME)/x": "variables are expanded only by a shell", `"data"`: "quotes are removed only by a shell", "data\r": `contains the character '\r'`,
	} {
		if err := flagvalue.CheckPath(dir, p); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", p, err, want)
		}
	}
	for _, p := range []string{"", ".", "./data", "/srv/Ann's data", "a~b", "C$", `C:\data`, "daten/ü ö"} {
		if err := flagvalue.CheckPath(dir, p); err != nil {
			t.Errorf("%q: %v", p, err)
		}
	}
	for _, there := range []string{"~", "x/${HOME}"} {
		if err := os.MkdirAll(filepath.Join(dir, there), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, p := range []string{there, there + "/new", filepath.Join(dir, there, "new")} {
			if err := flagvalue.CheckPath(dir, p); err != nil {
				t.Errorf("%q is there: %v", p, err)
			}
		}
	}
}

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"30s": 30 * time.Second, "7d": 168 * time.Hour, "1d12h": 36 * time.Hour, "0": 0, "0d": 0, "-1h": -time.Hour} {
		if got, err := flagvalue.ParseDuration(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "5", "d", "1d-1h", "-1d", "1.5d", "1 d", "200000d", "106751d24h", "soon"} {
		if got, err := flagvalue.ParseDuration(text); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
}
