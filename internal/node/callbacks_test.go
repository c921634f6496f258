package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// breakDisk opens a node, and has its disk fail.
func breakDisk(t *testing.T, clustered bool, configure func(*Config, func() *Node)) *Node {
	var broken atomic.Bool
	disk := failingDisk(testdisk.NewCrashFS(), &broken, errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo)
	cfg := testConfig(disk, storage.Synced)
	if clustered {
		cfg = memberConfig(t, newNet(t), disk, "a:1")
	}
	var opened atomic.Pointer[Node]
	configure(&cfg, opened.Load)
	n, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	opened.Store(n)
	mustWrite(t, n, put(base.K("k", ""), "v"))
	broken.Store(true)
	_, _ = n.Write(t.Context(), put(base.K("k", ""), "v"), base.RequestID{})
	<-n.Done()
	return n
}

// Programs close a failed cache in the callback that tells them of the failure. Close must not wait for that callback for ever.
func TestCloseInACallback(t *testing.T) {
	if testkit.Simulate(t, TestCloseInACallback) {
		return
	}
	for _, clustered := range []bool{false, true} {
		for _, callback := range []string{"OnFatal", "OnAlert"} {
			closed := make(chan struct{})
			breakDisk(t, clustered, func(cfg *Config, n func() *Node) {
				closeNode := sync.OnceFunc(func() { _ = n().Close(); close(closed) })
				if callback == "OnFatal" {
					cfg.OnFatal = func(error) { closeNode() }
					return
				}
				cfg.OnAlert = func(a base.Alert) {
					if a.Name == alertFenced {
						closeNode()
					}
				}
			})
			select {
			case <-closed:
			case <-time.After(time.Minute):
				t.Fatalf("Close in %s hangs; in a cluster: %v", callback, clustered)
			}
		}
	}
}

// Close waits for a callback that takes a moment.
func TestCloseWaitsForACallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told atomic.Bool
		n := breakDisk(t, false, func(cfg *Config, _ func() *Node) {
			cfg.OnFatal = func(error) { time.Sleep(outside.Grace / 2); told.Store(true) }
		})
		if _ = n.Close(); !told.Load() {
			t.Error("OnFatal has outlived Close")
		}
	})
}

// OnAlert gets one call at a time, also if Close has given up waiting for a call.
func TestCloseBesideAHangingOnAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		release := make(chan struct{})
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.OnAlert = func(base.Alert) { calls.Add(1); <-release }
		n := openTest(t, cfg)
		n.workers.Go(func() { n.metrics.Raise(alertKey, "the end of this alert comes with Close") })
		time.Sleep(time.Second)
		answer := time.AfterFunc(time.Minute, func() { close(release) })
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if !answer.Stop() {
			t.Fatal("Close has waited for OnAlert")
		}
		if close(release); calls.Load() != 1 {
			t.Errorf("%d calls", calls.Load())
		}
	})
}

// A receiver of alerts that hangs stops neither the part of the node that raises one, nor the watcher. It gets all alerts later.
func TestOnAlertHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		received := make(chan base.Alert)
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.OnAlert = func(a base.Alert) { received <- a }
		n := openTest(t, cfg)
		n.metrics.Raise(alertKey, "the receiver hangs in this alert")
		n.metrics.Clear(alertKey)
		if time.Sleep(2 * callbackAlarm); !n.alerted(alertCallback) {
			t.Error("no alert tells of the hang")
		}
		for _, want := range []base.Alert{{Name: alertKey, Active: true}, {Name: alertKey}, {Name: alertCallback, Active: true}, {Name: alertCallback}} {
			if got := <-received; got.Name != want.Name || got.Active != want.Active {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	})
}

// Lines that find no room behind a logger that hangs are counted in the log.
func TestLoggerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 5000
		var log bytes.Buffer
		hang := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == "hang" {
				time.Sleep(time.Minute)
			}
			return a
		}
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{ReplaceAttr: hang}))
		n := openTest(t, cfg)
		n.cfg.Logger.Info("the first", "hang", true)
		if time.Sleep(2 * callbackAlarm); !n.alerted(alertCallback) {
			t.Error("no alert tells of the hang")
		}
		for range lines {
			n.cfg.Logger.Info("one more")
		}
		if time.Sleep(time.Minute); n.alerted(alertCallback) {
			t.Error("the alert outlasts the hang")
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if kept := strings.Count(log.String(), "one more"); kept == 0 || !strings.Contains(log.String(), fmt.Sprintf(" lines=%d ", lines-kept)) {
			t.Errorf("%d lines were kept, and the log does not count the others", kept)
		}
	})
}
