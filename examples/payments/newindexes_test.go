package main

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/podtest"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var oldPayments = flag.Int("payments", 1_000_000, "how many payments exist before TestNewVersionBuildsIndexes adds the indexes")

// TestNewVersionBuildsIndexes follows README.md under load. The machine of the pod that builds the indexes crashes halfway.
func TestNewVersionBuildsIndexes(t *testing.T) {
	testkit.RowOnly(t)
	text, certs := manifest(t, onVolumes), secrets(t)
	k := podtest.Start(t, text, versionWithoutIndexes(t), certs)
	importer := joinAsPeer(t, k.Endpoints("payments-peers", "cluster"), certs["payments-peers"])
	importPayments(t, importer)
	l := startLoad(t, func() []string { return k.Endpoints("payments", "api") })
	askBeforeDeletions(k, l)
	l.during("rollout", func() { k.RollOut(text, servertest.Binary(t, "payments")) })
	k.AwaitTermination()

	l.during("build until the crash", func() {
		halfway := func(line jobLine) bool { return line.Rows >= int64(*oldPayments/2) }
		crash := sync.OnceFunc(func() { k.CrashMachine("payments-data") })
		first, last := runJob(t, k.Endpoints("payments-peers", "probes")[0], "build", func(line jobLine) {
			if halfway(line) {
				crash()
			}
		})
		if !halfway(last) || last.Done {
			t.Fatalf("the build went from %+v to %+v, but should have been interrupted", first, last)
		}
	})
	l.during("rest of the build", func() {
		first, last := runJob(t, k.Endpoints("payments", "probes")[0], "build", nil) // on a peer without replicas
		if first.Rows < int64(*oldPayments/4) || !last.Done {
			t.Fatalf("the build went from %+v to %+v, but should have resumed and finished", first, last)
		}
	})
	l.finish()

	total := int64(*oldPayments + len(l.payments))
	s, err := newStore(importer) // it has followed the pods to their new addresses
	if err != nil {
		t.Fatal(err)
	}
	compareIndexesWithAScan(t, s.payments, int(total))
	_, last := runJob(t, k.Endpoints("payments-peers", "probes")[0], "repair", nil)
	if want := (jobLine{Rows: total, Entries: 2 * total, Done: true}); last != want {
		t.Errorf("the repair ends with %+v, want %+v", last, want)
	}
}

// versionWithoutIndexes builds the service without the indexes of its payments.
func versionWithoutIndexes(t *testing.T) string {
	source, err := os.ReadFile("schema.go")
	before, after, declared := strings.Cut(string(source), "{paymentsByReference(), paymentsByStatus()}")
	if err != nil || !declared {
		t.Fatalf("schema.go does not declare the indexes as expected: %v", err)
	}
	dir := t.TempDir()
	replacement, overlay := filepath.Join(dir, "schema.go"), filepath.Join(dir, "overlay.json")
	files := fmt.Sprintf(`{"Replace": {"schema.go": %q}}`, replacement)
	if err := errors.Join(os.WriteFile(replacement, []byte(before+"{}"+after), 0o600), os.WriteFile(overlay, []byte(files), 0o600)); err != nil {
		t.Fatal(err)
	}
	return servertest.Binary(t, "payments", "-overlay", overlay)
}

// joinAsPeer makes the test's process a peer without replicas.
func joinAsPeer(t *testing.T, peers []string, certs string) *cache.Cache {
	opts := cache.Options{Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", NoReplicas: true, Peers: peers}}
	tls := &opts.Security.TLS
	tls.CertFile, tls.KeyFile, tls.CAFile = filepath.Join(certs, "tls.crt"), filepath.Join(certs, "tls.key"), filepath.Join(certs, "ca.crt")
	tls.ServerName = "payments-peers"
	peer, err := cache.OpenContext(testkit.Context(t), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := peer.Close(); err != nil {
			t.Error(err)
		}
	})
	return peer
}

// importPayments stores payments of closed accounts. A plain table may do that while the payments have no indexes.
func importPayments(t *testing.T, c *cache.Cache) {
	const batchSize = 1000
	table, rng := cache.NewTable(c, paymentSchema().Codec), testkit.Rand(t)
	var batches errgroup.Group
	batches.SetLimit(4)
	for first := 0; first < *oldPayments; first += batchSize {
		var ops []cache.Op
		for n := first; n < min(first+batchSize, *oldPayments); n++ {
			var id cache.RequestID
			binary.BigEndian.PutUint64(id[:], rng.Uint64())
			binary.BigEndian.PutUint64(id[8:], uint64(n))
			p := payment{order: order{From: "x", To: "y", Amount: 1, Reference: fmt.Sprint("old ", n)}, Status: booked}
			p.Date = time.Unix(rng.Int64N(1e9), 0).UTC()
			if n%10 == 0 {
				p.Status = rejected
			}
			ops = append(ops, table.PutOp(paymentKey(id), p))
		}
		batches.Go(func() error {
			_, err := c.MultiPut(t.Context(), ops)
			return err
		})
	}
	if err := batches.Wait(); err != nil {
		t.Fatal(err)
	}
}

// runJob runs a job for the payments at full speed, and returns the first and the last line that arrived. each may be nil.
func runJob(t *testing.T, address, job string, each func(jobLine)) (first, last jobLine) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	began := time.Now()
	response, err := client.Post("http://"+address+"/tables/payments/"+job+"?pace=1", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	for lines := json.NewDecoder(response.Body); ; {
		var line jobLine
		if err := lines.Decode(&line); err != nil {
			t.Logf("%s: %+v after %v: %v", job, last, time.Since(began).Round(time.Second), err)
			return first, last
		}
		first, last = cmp.Or(first, line), line
		if each != nil {
			each(line)
		}
	}
}

// compareIndexesWithAScan checks the whole ordered index, and every hundredth value of the unique one.
func compareIndexesWithAScan(t *testing.T, table *cache.IndexedTable[payment], total int) {
	ctx, scanned := t.Context(), map[status][]cache.Entry[payment]{}
	for row, err := range table.RangeScan(ctx, cache.All()) {
		if err != nil {
			t.Fatal(err)
		}
		scanned[row.Value.Status] = append(scanned[row.Value.Status], row)
	}
	if count := len(scanned[booked]) + len(scanned[rejected]); count != total {
		t.Errorf("a scan finds %d payments, want %d", count, total)
	}
	for wanted, rows := range scanned {
		slices.SortStableFunc(rows, func(a, b cache.Entry[payment]) int { return a.Value.Date.Compare(b.Value.Date) })
		next := 0
		for match, err := range table.Find(ctx, paymentsByStatus(), cache.Primary(string(wanted))) {
			if err != nil || next == len(rows) || match.Entry != rows[next] {
				t.Fatalf("match %d of the %d %s payments is %+v: %v", next, len(rows), wanted, match.Entry, err)
			}
			if next%100 == 0 {
				if row, err := table.Lookup(ctx, paymentsByReference(), match.Value.Reference); err != nil || row != match.Entry {
					t.Fatalf("the reference of %+v finds %+v: %v", match.Entry, row, err)
				}
			}
			next++
		}
		if next != len(rows) {
			t.Errorf("the index has %d %s payments, and a scan %d", next, wanted, len(rows))
		}
	}
}
