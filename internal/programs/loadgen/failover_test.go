package loadgen

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestWritePause(t *testing.T) {
	from := time.Unix(100, 0)
	during := window{from, from.Add(10 * time.Second)}
	for _, c := range []struct {
		name   string
		writes []time.Duration // in seconds from the start
		want   time.Duration
	}{
		{"no write", nil, 10},
		{"in the middle", []time.Duration{1, 7, 9}, 6},
		{"from the warm-up on", []time.Duration{-5, 4, 7}, 4},
		{"beyond the end", []time.Duration{2, 30}, 8},
		{"recorded out of order", []time.Duration{4, 1, 7}, 4},
	} {
		var p writePause
		for _, at := range c.writes {
			p.note(during, from.Add(at*time.Second))
		}
		if got := p.note(during, during.to); got != c.want*time.Second {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// The nodes are processes, so time is real.
func TestFailover(t *testing.T) {
	testkit.RowOnly(t)
	var out strings.Builder
	file := t.TempDir() + "/result.json"
	if code := run([]string{"failover", "--kill", "follower", "--dir", t.TempDir(), "--json", file}, &out, &out); code != exitFine {
		t.Fatalf("exit code %d: %s", code, &out)
	}
	r, err := readResult(file)
	if err != nil {
		t.Fatal(err)
	}
	if one := r.Runs[0].Repeats[0]; one.WritePause <= 0 || one.All.Count == 0 {
		t.Errorf("%d writes, with a pause of %v ms", one.All.Count, one.WritePause)
	}
}

func TestSizesRunTogether(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	args := "--together --nodes 1,2 --only ^put,.unrouted --for 100ms --warmup 0s --keys 10 --clients 1 --shards 1"
	c, err := parseScale(strings.Fields(args), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	c.dir = t.TempDir()
	c.topology = topologySolo // starts faster
	r, err := c.measure(t.Context(), nil, io.Discard)
	if err != nil || len(r.Runs) != 2 || r.find("1 node", "put, unrouted") == nil || r.find("2 nodes", "put, unrouted") == nil {
		t.Errorf("%+v: %v", r.Runs, err)
	}
}
