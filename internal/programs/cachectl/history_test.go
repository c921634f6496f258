package cachectl

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestHistory(t *testing.T) {
	t.Parallel()
	dir, key := t.TempDir(), masterKey(t)
	url := "file:///" + strings.TrimPrefix(filepath.ToSlash(dir), "/")
	first := fmt.Sprint(uint64(writeArchive(t, dir, key)))

	out := cachectl(t, "history", url, "k", "--key-file", key, "--from", first).want(t, exitOK, "BEFORE").out
	if !regexp.MustCompile(`initial +'' +- +first .*\n.* start .*\n.* put +'' +first +second .*\n$`).MatchString(out) {
		t.Errorf("table:\n%s", out)
	}
	var got []string
	for line := range strings.Lines(cachectl(t, "history", url, "k", "", "--key-file", key, "--json").want(t, exitOK, "").out) {
		var change changeJSON
		if err := json.Unmarshal([]byte(line), &change); err != nil {
			t.Fatal(err)
		}
		got = append(got, change.Kind+" "+change.Previous.Value+">"+change.Value)
	}
	if want := []string{"current >", "put >first", "put first>second"}; !slices.Equal(got, want) {
		t.Errorf("JSON has %q, want %q", got, want)
	}
	if out := cachectl(t, "history", url, "k", "--key-file", key, "--to", first).want(t, exitOK, "first").out; strings.Contains(out, "second") {
		t.Errorf("a change after --to:\n%s", out)
	}
	cachectl(t, "history", url, "k", "--prefix", "other", "--key-file", key).want(t, exitNo, "start")
	cachectl(t, "history", url, "k").want(t, exitFailed, "--key-file")
	cachectl(t, "history", url, "k", "--key-file", key, "--from", "2001-01-01T00:00:00Z").want(t, exitFailed, "earliest restorable")
	cachectl(t, "history", url, "k", "--from", "2027-01-31 10:00").want(t, exitUsage, "zone")
	cachectl(t, "history", url, "k", "--from", "9", "--to", "8").want(t, exitUsage, "before --from")
	cachectl(t, "history", url, "k", "s", "--prefix", "s").want(t, exitUsage, "not both")
	cachectl(t, "history", url, "").want(t, exitUsage, "PRIMARY is empty")
}

func TestHistoryDelta(t *testing.T) {
	for _, c := range [][3]string{{"100", "70", "-30"}, {"-", "5", "-"}, {"-2", "9223372036854775807", "+9223372036854775809"}} {
		if got := deltaText(c[0], c[1]); got != c[2] {
			t.Errorf("%q: got %s", c, got)
		}
	}
}
