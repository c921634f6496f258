package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/podtest"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// archiveLag is far more than the archive trails the payments, also on a loaded machine. Only later payments may be lost.
const archiveLag = 15 * time.Second

// withArguments adds arguments to the containers of a manifest that have an argument.
func withArguments(manifest, after string, args ...string) string {
	const item = "            - "
	return strings.ReplaceAll(manifest, item+after+"\n", item+after+"\n"+item+strings.Join(args, "\n"+item)+"\n")
}

// The storage is lost in the middle of the payments, and an operator follows README.md. The pods of the application are left alone.
func TestPaymentsThroughARestore(t *testing.T) {
	testkit.RowOnly(t)
	dir, binary := t.TempDir(), servertest.Binary(t, "payments")
	key, audit, archive := filepath.Join(dir, "master.key"), filepath.Join(dir, "audit"), filepath.Join(dir, "archive")
	if err := cache.NewKeyFile(key); err != nil {
		t.Fatal(err)
	}
	text := withArguments(manifest(t, onVolumes), "--api=:8080", "--audit-dir="+audit)
	text = withArguments(text, "--expect=3", "--key-file="+key, "--archive=file://"+archive)
	k := podtest.Start(t, text, binary, secrets(t))
	l := startLoad(t, func() []string { return k.Endpoints("payments", "api") })
	l.during("before the loss", func() { time.Sleep(archiveLag + 5*time.Second) })

	k.RestartOnExit("payments")
	lost := l.expectLoss()
	k.Recreate("payments-data", withArguments(text, "--expect=3", "--restore=payments-data-0"), binary)
	restored := l.expectLoss() // also for the payments that began just before the last pod died
	testkit.Eventually(t, longestOutage, "a payment after the restore", func() bool { return l.paidSince(restored) })
	t.Logf("the first payment came %v after the restored node was ready", time.Since(restored).Round(100*time.Millisecond))
	testkit.Eventually(t, longestOutage, "the restart of all peers", func() bool { return k.Restarts("payments") >= 3 })
	l.during("after the restore", func() {
		k.AwaitAvailable()
		time.Sleep(5 * time.Second)
	})
	l.repeatSince(lost.Add(-archiveLag))
	l.finish()
	awaitNormal(k, l, 3)
	if restarts := k.Restarts("payments"); restarts != 3 {
		t.Errorf("three peers have restarted %d times", restarts)
	}

	checkAudited(t, audit, l)
	store, err := cache.DirStore(archive)
	if err != nil {
		t.Fatal(err)
	}
	lineages, err := cache.InspectArchive(t.Context(), store)
	if err != nil || len(lineages) != 2 {
		t.Fatalf("the archive has the lineages %+v, %v", lineages, err)
	}
	for _, lineage := range lineages {
		_, err := cache.RestoreArchive(t.Context(), store, cache.Options{Dir: t.TempDir()}, cache.ArchiveRestoreOptions{Lineage: lineage.ID})
		if !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), "key") {
			t.Errorf("a restore of lineage %s without the key: %v", lineage.ID, err)
		}
	}
}

// checkAudited requires an intact audit log that has the request ID of every payment. The transaction of a rejected
// payment fails its bounds, and so is recorded as not applied.
func checkAudited(t *testing.T, dir string, l *load) {
	if report, err := cache.VerifyAudit(t.Context(), dir); err != nil || len(report.Problems) > 0 {
		t.Errorf("the audit log has the problems %q, %v", report.Problems, err)
	}
	type record struct{ outcome, request string }
	pattern, recorded := regexp.MustCompile(`"outcome":"([a-z ]+)".*"request":"(\w+)"`), map[record]bool{}
	files, _ := filepath.Glob(filepath.Join(dir, "*.jsonl")) // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range pattern.FindAllSubmatch(text, -1) {
			recorded[record{string(match[1]), string(match[2])}] = true
		}
	}
	for key, p := range l.payments {
		want := record{"applied", key}
		if p.Status == rejected {
			want.outcome = "not applied"
		}
		if !recorded[want] {
			t.Fatalf("the %s payment %s is not among the %d records of the audit log", p.Status, key, len(recorded))
		}
	}
}

// expectLoss notes that the latest payments may be lost, and returns the time.
func (l *load) expectLoss() time.Time {
	l.losses.Add(1)
	return time.Now()
}

// paidSince reports whether a payment was acknowledged after a time.
func (l *load) paidSince(since time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastPaid.After(since)
}

// repeatSince stops the callers, and sends all payments again, as clients do after a restore. Only those that were acknowledged after a
// time may have been lost, and so may get another result.
func (l *load) repeatSince(since time.Time) {
	l.stop()
	l.running.Wait()
	lost := 0
	for key, first := range l.payments {
		var again payment
		if !l.do(post(key, order{From: first.From, To: first.To, Amount: first.Amount, Reference: fmt.Sprint("order ", key)}), &again) {
			return
		}
		if again != first && l.paidAt[key].Before(since) {
			l.t.Errorf("payment %s was %+v long before the loss, and its retry is %+v", key, first, again)
		} else if again != first {
			lost++
		}
		l.payments[key] = again
	}
	l.t.Logf("%d of %d payments were not yet in the archive, and were made again", lost, len(l.payments))
}
