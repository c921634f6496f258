package logbook

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// A reader of stderr that stands still holds up nothing that writes to the log. Once it reads again, it gets the first
// lines, and where how many are missing.
func TestReaderThatStandsStill(t *testing.T) {
	if testkit.Simulate(t, TestReaderThatStandsStill) {
		return
	}
	r, w := io.Pipe()
	book, err := Open(Options{Stderr: w, JSON: true})
	if err != nil {
		t.Fatal(err)
	}
	for range maxWaiting + 100 {
		book.Logger().Info("a line")
	}
	read := make(chan string)
	go func() {
		text, _ := io.ReadAll(r) // the pipe ends without an error
		read <- string(text)
	}()
	if err := book.Close(); err != nil {
		t.Error(err)
	}
	book.Logger().Info("the last one")
	_ = w.Close()
	lines := strings.Split(strings.TrimSpace(<-read), "\n")
	if n := len(lines); n < maxWaiting+2 || n > maxWaiting+3 || !strings.Contains(lines[n-2], "dropped log lines") || !strings.Contains(lines[n-1], "the last one") {
		t.Errorf("%d lines, ending with %q", n, lines[max(0, n-3):])
	}
	for _, line := range lines {
		if !json.Valid([]byte(line)) {
			t.Fatalf("%q", line)
		}
	}
}

// A reader that never takes anything does not keep a server from ending.
func TestReaderThatIsGone(t *testing.T) {
	if testkit.Simulate(t, TestReaderThatIsGone) {
		return
	}
	r, w := io.Pipe()
	book, err := Open(Options{Stderr: w})
	if err != nil {
		t.Fatal(err)
	}
	book.Logger().Info("a line")
	if err := book.Close(); err != nil {
		t.Error(err)
	}
	book.Logger().Info("another line")
	_ = r.Close() // ends the goroutine
	<-book.stderr.ended
}

func TestStderrInOrder(t *testing.T) {
	if testkit.Simulate(t, TestStderrInOrder) {
		return
	}
	var b bytes.Buffer
	book, err := Open(Options{Stderr: &b})
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"one", "two", "three"} {
		book.Logger().Info(text)
	}
	if err := book.Close(); err != nil {
		t.Error(err)
	}
	if got := b.String(); strings.Index(got, "one") > strings.Index(got, "two") || strings.Index(got, "two") > strings.Index(got, "three") || strings.Count(got, "\n") != 3 {
		t.Errorf("%q", got)
	}
}
