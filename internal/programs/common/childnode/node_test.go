package childnode

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestMain makes the test binary a node, or runs the tests.
func TestMain(m *testing.M) {
	readers().Main()
	testkit.VerifyNoLeaks(m)
}

// readers are nodes that write a value and read it again.
func readers() Nodes[string, string] {
	return Nodes[string, string]{Answer: func(ctx context.Context, c *cache.Cache, value string) (string, error) {
		if _, err := c.Put(ctx, cache.K("k", ""), []byte(value)); err != nil {
			return "", err
		}
		item, err := c.Get(ctx, cache.K("k", ""))
		return string(item.Value), err
	}}
}

// A node answers the same here and in another process.
func TestNodes(t *testing.T) {
	ctx := testkit.Context(t)
	dir := t.TempDir()
	here, err := readers().Open(ctx, Node{ID: "here", Dir: filepath.Join(dir, "here"), Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	there, err := readers().Start(ctx, Node{ID: "there", Dir: filepath.Join(dir, "there"), Shards: 1}, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []*Peer[string, string]{here, there} {
		if got, err := p.Ask(ctx, "x"); got != "x" || err != nil {
			t.Errorf("%s answers %q, %v", p.ID, got, err)
		}
		if own := p.PID == os.Getpid(); own != (p == here) {
			t.Errorf("%s is in process %d", p.ID, p.PID)
		}
		if err := p.Close(); err != nil {
			t.Errorf("%s: %v", p.ID, err)
		}
		if _, err := p.Ask(ctx, "x"); err == nil {
			t.Errorf("%s answers after its end", p.ID)
		}
	}
}

// A node that cannot start says why.
func TestNodeFails(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := readers().Start(testkit.Context(t), Node{ID: "node-9", Dir: file, Shards: 1}, os.Stderr)
	if err == nil || !strings.Contains(err.Error(), "node-9") || !strings.Contains(err.Error(), file) {
		t.Errorf("a file for a directory: %v", err)
	}
}
