package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache"
)

// The encrypted directory of a cluster, here of one server, becomes a new one with a key that is made for it; the report
// is JSON.
func TestRecoverData(t *testing.T) {
	old, dir := filepath.Join(t.TempDir(), "old"), filepath.Join(t.TempDir(), "new")
	oldKey, newKey := old+".key", dir+".key"
	if err := cache.NewKeyFile(oldKey); err != nil {
		t.Fatal(err)
	}
	opts := cache.Options{Dir: old, Shards: 2, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}}
	opts.Security.Encryption.Keys = cache.KeyFile(oldKey)
	c, err := cache.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(t.Context(), cache.K("a", ""), []byte("1")); err != nil {
		t.Error(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	cfg, err := parseConfig([]string{"--recover", old, "--data-dir", dir, "--accept-lost", "0,1", "--key-file", newKey + "," + oldKey}, environment())
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := recoverData(t.Context(), cfg, slog.New(slog.DiscardHandler), &out); err != nil {
		t.Fatal(err)
	}
	var report cache.RecoverReport
	if err := json.Unmarshal(out.Bytes(), &report); err != nil || !report.Complete || len(report.Shards) != 2 {
		t.Errorf("%v, %s", err, &out)
	}
	if err := recoverData(t.Context(), cfg, slog.New(slog.DiscardHandler), &out); err == nil {
		t.Error("recovered into a directory that is not empty")
	}
	opts = cache.Options{Dir: dir}
	if _, err := cache.Open(opts); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("what was recovered opens without a key: %v", err)
	}
	opts.Security.Encryption.Keys = cache.KeyFile(newKey)
	if c, err = cache.Open(opts); err != nil {
		t.Fatal(err)
	}
	if item, err := c.Get(t.Context(), cache.K("a", "")); err != nil || string(item.Value) != "1" {
		t.Errorf("%q, %v", item.Value, err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
