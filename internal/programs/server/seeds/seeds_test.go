package seeds

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// seedsOf returns a finder of seeds that answer as said; those that are not in
// answers are not up.
func seedsOf(t *testing.T, all bool, answers map[string]Address, seeds ...string) *Finder {
	return &Finder{
		seeds: seeds, all: all, file: filepath.Join(t.TempDir(), "seeds.json"), log: slog.New(slog.DiscardHandler),
		ask: func(_ context.Context, seed string) (Address, error) {
			if a, ok := answers[seed]; ok {
				return a, nil
			}
			return Address{}, errors.New("not up")
		},
		shared: func(context.Context, string) bool { return false },
	}
}

func TestSeeds(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	if leadsElsewhere(t.Context(), "localhost:1") || leadsElsewhere(t.Context(), "127.0.0.1:1") {
		t.Error("this machine is taken for several")
	}
	if !leadsElsewhere(t.Context(), "no..name:1") { // which fails without a question to a name server
		t.Error("a name that cannot be looked up is taken for this machine alone")
	}
	ctx := testkit.Context(t)
	me, other := Address{Address: "m:1", Run: "me"}, Address{Address: "o:1", Run: "other"}
	serving := Address{Address: "o:1", Run: "other", Serving: true}
	want := func(f *Finder, peers ...string) {
		t.Helper()
		got, err := f.Find(ctx, "me")
		if err != nil || strings.Join(got, " ") != strings.Join(peers, " ") {
			t.Errorf("peers %q, want %q: %v", got, peers, err)
		}
	}
	want(seedsOf(t, false, nil))
	want(seedsOf(t, false, map[string]Address{"a": me}, "a"))                                // the first of a cluster
	want(seedsOf(t, false, map[string]Address{"a": me, "b": serving}, "a", "b", "c"), "o:1") // one of the cluster is enough
	want(seedsOf(t, true, map[string]Address{"a": me, "b": other}, "a", "b"), "o:1")         // all are there

	// The name of a service leads to this server at first, and then to another new one. Neither is a way into the cluster.
	service, asked := seedsOf(t, false, nil, "service"), 0
	service.shared = func(context.Context, string) bool { return true }
	service.ask = func(context.Context, string) (Address, error) {
		if asked++; asked < 3 {
			return me, nil
		} else if asked == 3 {
			return Address{Address: "new:1", Run: "new"}, nil
		}
		return serving, nil
	}
	want(service, "o:1")
	// All members start at new addresses, so none serves yet.
	service.Save()
	service.ask = func(context.Context, string) (Address, error) { return Address{Address: "moved:1", Run: "moved"}, nil }
	want(service, "moved:1")

	f := seedsOf(t, true, map[string]Address{"a": me, "b": other}, "a", "b", "c")
	stopped, stop := context.WithCancel(ctx)
	stop()
	if _, err := f.Find(stopped, "me"); err == nil {
		t.Error("found what is not there")
	}
	// What was found once stands in for what is gone, but not for what has moved.
	f.found = map[string]string{"a": "", "b": "moved:1", "c": "gone:1"}
	f.Save()
	want(f, "o:1", "gone:1")
}

// Another new server is no way into a cluster: two of them would wait for each other. A member that has saved no addresses, as
// the first node has not, starts although a seed stays down.
func TestSeedsThatAreInNoCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, starting := time.Now(), Address{Address: "b:1", Run: "b"}
		f := seedsOf(t, false, nil, "a", "b", "dead")
		f.ask = func(_ context.Context, seed string) (Address, error) {
			switch {
			case seed == "b":
				return starting, nil
			case seed == "a" && time.Since(began) > time.Minute:
				return Address{Address: "a:1", Run: "a", Serving: time.Since(began) > 2*time.Minute}, nil
			}
			return Address{}, errors.New("not up")
		}
		if peers, err := f.Find(t.Context(), "me"); err != nil || strings.Join(peers, " ") != "a:1 b:1" {
			t.Errorf("a new server: %q, %v", peers, err)
		}
		f = seedsOf(t, true, map[string]Address{"b": starting}, "b", "dead")
		f.Save()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if peers, err := f.Find(ctx, "me"); err != nil || strings.Join(peers, " ") != "b:1" {
			t.Errorf("a member: %q, %v", peers, err)
		}
	})
}

// A majority starts beside a dead server also if a power loss has left the file empty, or none.
func TestMemberWithoutItsAddresses(t *testing.T) {
	for _, left := range []string{File, catalogFile} {
		synctest.Test(t, func(t *testing.T) {
			f := seedsOf(t, true, map[string]Address{"b": {Address: "b:1", Run: "b"}}, "b", "dead")
			path := filepath.Join(filepath.Dir(f.file), left)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if peers, err := f.Find(ctx, "me"); err != nil || strings.Join(peers, " ") != "b:1" {
				t.Errorf("with an empty %s: %q, %v", left, peers, err)
			}
		})
	}
}

// The first member that moves to other addresses has seeds at which no server answers yet. Without peers --expect would be refused.
func TestMemberWithRenamedSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := seedsOf(t, true, map[string]Address{"a6": {Address: "a6:1", Run: "me"}}, "a6", "b6", "c6")
		f.found = map[string]string{"a4": "", "b4": "b4:1", "c4": "c4:1"}
		for start := range 2 {
			f.Save()
			if peers, err := f.Find(t.Context(), "me"); err != nil || strings.Join(peers, " ") != "b4:1 c4:1" {
				t.Errorf("start %d: %q, %v", start, peers, err)
			}
		}
		f.ask = func(_ context.Context, seed string) (Address, error) {
			return Address{Address: seed + ":1", Run: seed}, nil
		}
		if peers, err := f.Find(t.Context(), "a6"); err != nil || strings.Join(peers, " ") != "b6:1 c6:1" {
			t.Errorf("after all have moved: %q, %v", peers, err)
		}
	})
}

// A seed that is silent is named soon, with what was met, and then once in a while.
func TestSilentSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		f := seedsOf(t, true, nil, "wrong:1")
		f.log = slog.New(slog.NewTextHandler(&log, nil))
		words := func(after time.Duration) int {
			log.Reset()
			ctx, cancel := context.WithTimeout(t.Context(), after)
			defer cancel()
			_, _ = f.Find(ctx, "me") // it ends with ctx
			return strings.Count(log.String(), `msg="waiting for a seed" seed=wrong:1 error="not up"`)
		}
		if soon, later := words(1500*time.Millisecond), words(25*time.Second); soon != 1 || later != 3 {
			t.Errorf("%d words after 1.5 s, %d after 25 s: %s", soon, later, &log)
		}
	})
}

// A seed with the address of something else says so.
func TestSeedOfAnotherKind(t *testing.T) {
	page := httptest.NewServer(http.NotFoundHandler())
	defer page.Close()
	_, err := NewAsker("http")(testkit.Context(t), strings.TrimPrefix(page.URL, "http://"))
	if err == nil || !strings.Contains(err.Error(), "unexpected response 404 Not Found; is this the API address") {
		t.Error(err)
	}
}

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }
