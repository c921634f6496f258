package node

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// deadShare is the file of a backup whose disk answers after an hour.
type deadShare struct{}

func (deadShare) Write(p []byte) (int, error) {
	time.Sleep(time.Hour)
	return len(p), nil
}

// A backup whose disk hangs in the middle of a file keeps no node from closing.
func TestCloseWhileABackupIsWritten(t *testing.T) {
	if testkit.Simulate(t, TestCloseWhileABackupIsWritten) {
		return
	}
	for _, cfg := range []Config{testConfig(testdisk.NewCrashFS(), storage.Synced), memberConfig(t, newNet(t), testdisk.NewCrashFS(), "a:1")} {
		n := openTest(t, cfg)
		mustWrite(t, n, put(base.K("k", ""), "v"))
		from, done, err := n.lendSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		exported := make(chan error)
		go func() {
			_, err := from.Export(t.Context(), 0, deadShare{})
			done()
			exported <- err
		}()
		time.Sleep(time.Second)
		began := time.Now()
		if err := n.Close(); err != nil || time.Since(began) > time.Minute {
			t.Errorf("Close has taken %v: %v", time.Since(began), err)
		}
		if err := <-exported; !errors.Is(err, base.ErrClosed) {
			t.Errorf("the export: %v", err)
		}
	}
}

// A backup that hangs ends for its caller with the context, and leaves nothing once it goes on.
func TestHangingBackupEndsWithItsContext(t *testing.T) {
	if testkit.Simulate(t, TestHangingBackupEndsWithItsContext) {
		return
	}
	n, root := openTest(t, testConfig(testdisk.NewCrashFS(), storage.Synced)), t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	began := time.Now()
	err := n.Backup(ctx, filepath.Join(root, "monday"), false, func(base.Progress) { time.Sleep(time.Minute) })
	if !errors.Is(err, base.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) || !outcomeUnknown(err) || time.Since(began) >= time.Minute {
		t.Errorf("after %v: %v", time.Since(began), err)
	}
	time.Sleep(time.Minute)
	if left, _ := filepath.Glob(filepath.Join(root, "*")); len(left) > 0 || n.backups.Stats().LastUnix != 0 {
		t.Errorf("%v are left, and the last backup is %+v", left, n.backups.Stats())
	}
}
