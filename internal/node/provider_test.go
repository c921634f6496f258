package node

import (
	"context"
	"errors"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// abortingKeys is a key provider that does not return from one of its methods while failing is set.
type abortingKeys struct {
	cryptfs.Provider
	method  string
	abort   func()
	failing atomic.Bool
}

func (k *abortingKeys) Wrap(ctx context.Context, key []byte) ([]byte, error) {
	if k.method == "Wrap" && k.failing.Load() {
		k.abort()
	}
	return k.Provider.Wrap(ctx, key)
}

func (k *abortingKeys) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	if k.method == "Unwrap" && k.failing.Load() {
		k.abort()
	}
	return k.Provider.Unwrap(ctx, wrapped)
}

// A key provider that panics or ends its goroutine fails the call, and leaves neither a lock nor a damaged node.
func TestKeyProviderThatDoesNotReturn(t *testing.T) {
	for text, abort := range map[string]func(){"oops": func() { panic("oops") }, "Goexit": runtime.Goexit} {
		for _, method := range []string{"Wrap", "Unwrap"} {
			t.Run(text+" in "+method, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					testAbortingKeys(t, &abortingKeys{Provider: testkit.Keys(1), method: method, abort: abort}, text)
				})
			})
		}
	}
}

func testAbortingKeys(t *testing.T, keys *abortingKeys, text string) {
	cfg, ctx := testConfig(testdisk.NewCrashFS(), storage.Synced), context.Background()
	cfg.Storage.Keys = keys
	failsOnce := func(name string, call func() error) {
		keys.failing.Store(true)
		if err := call(); !errors.Is(err, base.ErrUnavailable) || !strings.Contains(err.Error(), text) {
			t.Fatalf("%s: %v", name, err)
		}
		keys.failing.Store(false)
		if err := call(); err != nil {
			t.Fatalf("%s, repeated: %v", name, err)
		}
	}
	var n *Node
	failsOnce("open", func() (err error) { n, err = Open(ctx, cfg); return err })
	defer n.Close()
	failsOnce("rotation", func() error { return n.RotateKeys(ctx, nil) })
	if keys.method == "Wrap" {
		dir := filepath.Join(t.TempDir(), "backup")
		failsOnce("backup", func() error { return n.Backup(ctx, dir, false, nil) })
	}
}

// A key provider that hangs in a rotation, and ignores its context, keeps no node from closing.
func TestCloseDuringAHangingRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := &hangingKeys{Provider: testkit.Keys(1), answers: make(chan struct{})}
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Storage.Keys = keys
		n := openTest(t, cfg)
		mustWrite(t, n, put(base.K("k", ""), "v"))
		keys.hang.Store(true)
		rotated := make(chan error, 1)
		go func() { rotated <- n.RotateKeys(context.Background(), nil) }()
		time.Sleep(time.Second)
		answer := time.AfterFunc(time.Minute, func() { close(keys.answers) })
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if !answer.Stop() {
			t.Fatal("Close has waited for the provider")
		}
		if err := <-rotated; err == nil {
			t.Error("the rotation has succeeded")
		}
		close(keys.answers)
		if _, err := openTest(t, cfg).Get(t.Context(), base.K("k", ""), base.ReadOptions{}); err != nil {
			t.Error(err)
		}
	})
}

// A key file on a share that hangs ignores its context, so its probe never fails. The node would not start again all the same.
func TestAlertOfAHangingKeyProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := &hangingKeys{Provider: testkit.Keys(1), answers: make(chan struct{})}
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Storage.Keys = keys
		n := openTest(t, cfg)
		keys.hang.Store(true)
		if time.Sleep(7 * time.Minute); !n.alerted(alertKey) {
			t.Error("no alert")
		}
		close(keys.answers)
		if synctest.Wait(); n.alerted(alertKey) {
			t.Error("the alert outlasts the hang")
		}
	})
}
