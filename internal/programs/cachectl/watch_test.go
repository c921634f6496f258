package cachectl

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// screen is the output of a command that runs until it is interrupted.
type screen struct {
	mu   sync.Mutex // protects text
	text bytes.Buffer
}

func (s *screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *screen) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// interrupted runs a command until it has printed a text and is interrupted, and returns all that it has printed. change is called
// once it has printed the first one.
func interrupted(t *testing.T, first string, change func(), then string, args ...string) string {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var out, errors screen
	code := make(chan int, 1)
	go func() {
		none := func(string) (string, bool) { return "", false }
		code <- run(ctx, args, terminal{none, strings.NewReader(""), &out, &errors})
	}()
	shows := func(text string) {
		t.Helper()
		testkit.Eventually(t, testTimeout, "the output "+text, func() bool { return strings.Contains(out.String(), text) })
	}
	shows(first)
	change()
	shows(then)
	interrupt()
	if got := <-code; got != exitOK || errors.String() != "" {
		t.Errorf("%q: exit code %d after an interrupt, %s", args, got, errors.String())
	}
	return out.String()
}

// TestKeysOfOneServer: numbers, expiry times and changes on the command line.
func TestKeysOfOneServer(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := startServers(t, 1)
	s.start(0)
	s.eventually(exitOK, "", "scan")
	ctl := func(args ...string) result {
		t.Helper()
		return cachectl(t, append([]string{"--server", s.Seeds()}, args...)...)
	}
	ctl("add", "stock", "4711").want(t, exitOK, "1\n")
	ctl("add", "stock", "4711", "-5", "--min", "-10").want(t, exitOK, "-4\n")
	ctl("add", "stock", "4711", "--min", "0", "-5").want(t, exitFailed, "bounds")
	ctl("scan", "stock", "--prefix=--json").want(t, exitOK, "")
	ctl("add", "stock", "4711", "9", "--max", "4").want(t, exitFailed, "bounds")
	ctl("add", "stock", "4711", "--json").want(t, exitOK, `"sum": -3`)
	ctl("add", "stock", "4711", "much").want(t, exitUsage, "expected an integer")
	ctl("add", "stock", "4711", "--max", "much").want(t, exitUsage, "--max")
	ctl("add", "stock", "new", "--ttl", "1h").want(t, exitOK, "1\n")
	ctl("put", "session", "42", "ann").want(t, exitOK, "")
	version := strings.TrimSpace(ctl("touch", "session", "42", "--ttl", "30m").want(t, exitOK, "").out)
	ctl("get", "session", "42", "--json").want(t, exitOK, `"version": `+version+",\n  \"expires_at\"")
	ctl("touch", "session", "42", "--if-version", "7").want(t, exitFailed, "version")
	ctl("touch", "session", "42", "--if-version", version).want(t, exitOK, "")
	if got := ctl("get", "session", "42", "--json").want(t, exitOK, "ann"); strings.Contains(got.out, "expires_at") {
		t.Errorf("after a touch without --ttl: %s", got.out)
	}
	ctl("touch", "session:43").want(t, exitNo, "Did you mean:\n  cachectl touch session 43")

	for _, key := range []string{"a1", "a2", "b1"} {
		ctl("put", "list", key, "x").want(t, exitOK, "")
	}
	ctl("del", "list", "--prefix", "a").want(t, exitUsage, "--range")
	ctl("del", "list", "a1", "--range").want(t, exitUsage, "--range")
	ctl("del", "list", "--range", "--prefix", "a", "--dry-run").want(t, exitOK, "would delete 2 keys of primary list with prefix a\n")
	ctl("del", "list", "--range", "--prefix", "a").want(t, exitOK, "deleted 2 keys of primary list with prefix a\n")
	ctl("alerts", "--test").want(t, exitNo, "--alert-")
	if got := ctl("scan", "list").want(t, exitOK, "b1"); strings.Contains(got.out, "a1") {
		t.Errorf("what was deleted is there: %s", got.out)
	}

	text := interrupted(t, "put session 42 ann", func() { ctl("del", "session", "42"); ctl("put", "other", "x", "y"); ctl("put", "session", "43", "bob") },
		"put session 43 bob\n", "watch", "session", "--snapshot", "--previous", "--server", s.Seeds())
	if !strings.Contains(text, "delete session 42 (was ann)\n") || strings.Contains(text, "other") {
		t.Errorf("it printed %s", text)
	}
	lines := interrupted(t, `"current"`, func() { ctl("mput", "session", "1", "x", "session", "2", "y") }, `"secondary":"2"`, "watch", "session", "--json", "--server", s.Seeds())
	var events []eventJSON
	for line := range strings.Lines(lines) {
		var e eventJSON
		if err := json.Unmarshal([]byte(line), &e); err != nil || e.Cursor == "" {
			t.Fatalf("the line %s: %v", line, err)
		}
		events = append(events, e)
	}
	if len(events) < 3 || !events[1].More || events[1].Value != "x" {
		t.Fatalf("it printed %s", lines)
	}
	rest := interrupted(t, "put session 2 y\n", func() {}, "", "watch", "session", "--cursor", events[1].Cursor, "--server", s.Seeds())
	if strings.Contains(rest, "session 1") {
		t.Errorf("behind the cursor of the first: %s", rest)
	}
	ctl("watch", "--cursor", "nonsense").want(t, exitFailed, "cursor")
	s.end(0, syscall.SIGTERM)
	cachectl(t, "watch", "--server", s.Seeds()).want(t, exitFailed, "is the server running?")
}
