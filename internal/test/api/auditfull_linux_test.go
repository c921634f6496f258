package api_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestAuditOnAFullDisk has the audit on a small file system of its own, which something else
// fills: with Strict calls are refused until there is room again, else they go on.
func TestAuditOnAFullDisk(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	for name, strict := range map[string]bool{"strict": true, "not strict": false} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			dir, ctx, key := smallDisk(t), testkit.Context(t), cache.K("p", "s")
			opts := cache.Options{}
			opts.Security.Audit = cache.AuditOptions{Dir: filepath.Join(dir, "audit"), Strict: strict}
			c := cachetest.Open(t, opts)
			mustPut(t, c, key)

			other := filepath.Join(dir, "other")
			alerted := func() bool {
				alerts, err := c.Admin().Alerts(ctx)
				return err == nil && len(alerts) == 1 && alerts[0].Name == "audit_failed"
			}
			fillDisk(t, other)
			refused, version := 0, cache.Version(0)
			testkit.Eventually(t, 10*time.Second, "a full disk", func() bool {
				v, err := c.Put(ctx, key, []byte("v"))
				if err != nil {
					refused++
					if !strict || !errors.Is(err, cache.ErrAuditUnavailable) || !errors.Is(err, syscall.ENOSPC) {
						t.Errorf("put: %v", err)
					}
				} else {
					version = v
				}
				return alerted()
			})
			if _, err := c.Put(ctx, key, nil); (err != nil) != strict {
				t.Errorf("put on a full disk: %v", err)
			}
			if h, err := c.Admin().Health(ctx); err != nil || h.OK == strict || h.Reads == strict || len(h.Problems) == 0 {
				t.Errorf("health while calls are refused (%v): %+v, %v", strict, h, err)
			}
			if strict != (refused > 0) {
				t.Errorf("%d calls refused, the last version is %d", refused, version)
			}

			if err := os.Remove(other); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, 10*time.Second, "room", func() bool { return !alerted() })
			mustPut(t, c, key)
			report, err := c.Admin().AuditVerify(ctx)
			if err != nil || len(report.Problems) > 0 {
				t.Errorf("%+v, %v", report, err)
			}
			if n := len(auditLines(t, opts.Security.Audit.Dir, `"do":"lost","count":`)); n == 0 {
				t.Error("nothing says that records are missing")
			}
		}))
	}
}

// fillDisk makes a file that takes all the room there is.
func fillDisk(t *testing.T, file string) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	_ = f.Close()
}

// TestAuditFailsAfterAnIndependentBatch: such a batch has no error of its own, so its outcome is that of its operations.
func TestAuditFailsAfterAnIndependentBatch(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	applies, fails := cache.PutOp(cache.K("p", "a"), nil), cache.PutOp(cache.K("p", "absent"), nil, cache.IfPresent())
	for want, ops := range map[cache.Outcome][]cache.Op{
		cache.OutcomeApplied: {applies}, cache.OutcomeNotApplied: {fails}, cache.OutcomeUnknown: {applies, fails},
	} {
		t.Run(want.String(), testkit.Bubble(func(t *testing.T) {
			var results []cache.Result
			e := untilTheAuditFails(t, func(c *cache.Cache) (err error) {
				results, err = c.MultiPut(t.Context(), ops, cache.Independent())
				return err
			})
			if e.Outcome != want || len(results) != len(ops) {
				t.Errorf("%v with the outcome %v and %d results", e, e.Outcome, len(results))
			}
		}))
	}
}

func TestAuditFailsAfterABatchWithARange(t *testing.T) {
	if testkit.Simulate(t, TestAuditFailsAfterABatchWithARange) {
		return
	}
	var results []cache.Result
	e := untilTheAuditFails(t, func(c *cache.Cache) (err error) {
		results, err = c.MultiPut(t.Context(), []cache.Op{cache.DeleteRangeOp(cache.Primary("p")), cache.AddOp(cache.K("p", "n"), 5)})
		return err
	})
	if e.Outcome != cache.OutcomeApplied || results[0].Err != nil || results[1].Err != nil || results[1].Sum != 5 {
		t.Errorf("%v with the outcome %v and the results %+v", e, e.Outcome, results)
	}
}

// The error of Outcome speaks of the write that was asked about.
func TestAuditFailsAfterOutcome(t *testing.T) {
	if testkit.Simulate(t, TestAuditFailsAfterOutcome) {
		return
	}
	var outcome cache.Outcome
	e := untilTheAuditFails(t, func(c *cache.Cache) (err error) {
		outcome, _, err = c.Outcome(t.Context(), cache.NewRequestID())
		return err
	})
	if e.Outcome != cache.OutcomeUnknown || outcome != cache.OutcomeUnknown {
		t.Errorf("%v, and %v with the outcome %v", outcome, e, e.Outcome)
	}
}

// untilTheAuditFails repeats a call until a strict audit has no room for its record, and returns that error.
func untilTheAuditFails(t *testing.T, call func(*cache.Cache) error) *cache.Error {
	t.Helper()
	dir, opts := smallDisk(t), cache.Options{}
	opts.Security.Audit = cache.AuditOptions{Dir: filepath.Join(dir, "audit"), Strict: true, Data: cache.AuditAll}
	c := cachetest.Open(t, opts)
	fillDisk(t, filepath.Join(dir, "other"))
	var err error
	for i := 0; i < 1000 && err == nil; i++ { // until the last page of the file is full
		err = call(c)
	}
	e, ok := errors.AsType[*cache.Error](err)
	if !ok || !errors.Is(e, cache.ErrAuditUnavailable) {
		t.Fatalf("%v; want ErrAuditUnavailable", err)
	}
	return e
}

// smallDisk returns the directory of an empty file system of 256 KiB.
func smallDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=256k"); err != nil {
		testkit.Missing(t, "a file system of its own: %v", err) // it takes root
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// Room is made as the manual says, by moving all files but the newest away, and the chain goes on.
func TestAuditGoesOnAfterItsFilesWereMoved(t *testing.T) {
	ctx, dir, archive := testkit.Context(t), filepath.Join(smallDisk(t), "audit"), t.TempDir()
	opts := cache.Options{Dir: t.TempDir(), Shards: 1, Security: cache.SecurityOptions{Audit: cache.AuditOptions{Dir: dir, Strict: true}}}
	c := cachetest.Open(t, opts)
	for err := error(nil); err == nil; {
		_, err = c.Put(ctx, cache.K(strings.Repeat("a", 1000), ""), nil)
	}
	for _, err := c.Put(ctx, cache.K("a", ""), nil); err == nil; {
		_, err = c.Put(ctx, cache.K("a", ""), nil)
	}
	_ = c.Close()
	files, err := filepath.Glob(filepath.Join(dir, "audit-*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files[:len(files)-1] {
		data, err := os.ReadFile(path)
		if err := errors.Join(err, os.WriteFile(filepath.Join(archive, filepath.Base(path)), data, 0o600), os.Remove(path)); err != nil {
			t.Fatal(err)
		}
	}
	if err := cachetest.Open(t, opts).Close(); err != nil {
		t.Fatal(err)
	}
	if report, err := cache.VerifyAudit(ctx, archive, dir); err != nil || len(report.Problems) > 0 {
		t.Errorf("%q, %v", report.Problems, err)
	}
}
