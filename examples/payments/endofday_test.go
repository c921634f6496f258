package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var savers = flag.Int("savers", 100_000, "how many accounts get interest in TestEndOfDay; a tenth as many messages are sent")

// savings is the balance of a saver. The accounts of the load are too small to get interest, so their balances can be checked as ever.
const savings = 1_000_000

// TestEndOfDay pays interest with two callers and sends an outbox, under payments, while each of three nodes is killed in turn.
func TestEndOfDay(t *testing.T) {
	testkit.RowOnly(t)
	rc := &receiver{received: map[string]int{}}
	var open atomic.Bool
	webhook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !open.Load() {
			http.Error(w, "not yet", http.StatusServiceUnavailable)
			return
		}
		rc.ServeHTTP(w, r)
	}))
	defer webhook.Close()
	nodes := startGrownCluster(t, webhook.URL)
	l := startLoadWith(t, func() []string { return nodes.api }, false)

	var rows atomic.Int64
	l.during("interest", func() {
		open.Store(true)
		var callers sync.WaitGroup
		for caller := range 2 {
			callers.Go(func() { nodes.payInterest(caller, &rows) })
		}
		for i := range nodes.processes {
			testkit.Eventually(t, 20*time.Minute, "progress", func() bool { return rows.Load() >= int64((i+1)**savers/5) })
			nodes.awaitSpare(i)
			t.Logf("killing node %d after %d rows", i, rows.Load())
			nodes.processes[i].Stop(os.Kill)
			nodes.start(i)
		}
		callers.Wait()
	})
	l.finish()
	messages := *savers / 10
	for _, p := range l.payments {
		if p.Status == booked {
			messages++
		}
	}
	testkit.Eventually(t, 10*time.Minute, "all messages", func() bool { payments, _ := rc.counts(); return payments == messages })
	_, sent := rc.counts()
	t.Logf("%d messages were sent %d times", messages, sent)
	nodes.checkSavers()
}

// grownCluster is three processes, the first of which began as a standalone node with the savers.
type grownCluster struct {
	t                    *testing.T
	dir, certs, webhook  string
	api, probes, cluster []string
	processes            [3]*servertest.Process
}

func startGrownCluster(t *testing.T, webhook string) *grownCluster {
	g := &grownCluster{t: t, dir: t.TempDir(), certs: secrets(t)["payments-peers"], webhook: webhook}
	var addresses []string
	for _, port := range testkit.Ports(t, 3*len(g.processes)) {
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", port))
	}
	g.api, g.probes, g.cluster = addresses[:3], addresses[3:6], addresses[6:]
	began := time.Now()
	createSavers(t, filepath.Join(g.dir, "0"))
	t.Logf("the accounts took %v", time.Since(began).Round(time.Second))
	for i := range g.processes {
		g.start(i)
	}
	g.awaitSpare(0)
	t.Logf("the cluster is complete after %v", time.Since(began).Round(time.Second))
	return g
}

func createSavers(t *testing.T, dir string) {
	const perTx = 200
	c, err := cache.Open(cache.Options{Dir: dir, NodeID: "node0"})
	if err != nil {
		t.Fatal(err)
	}
	s, err := newStore(c)
	if err != nil {
		t.Fatal(err)
	}
	var all errgroup.Group
	all.SetLimit(4)
	for first := 0; first < *savers; first += perTx {
		all.Go(func() error {
			_, err := c.Update(t.Context(), func(tx *cache.Tx) (err error) {
				for n := first; n < min(first+perTx, *savers) && err == nil; n++ {
					err = createSaver(tx, s, n)
				}
				return err
			})
			return err
		})
	}
	if err := errors.Join(all.Wait(), c.Close()); err != nil {
		t.Fatal(err)
	}
}

// createSaver opens an account. Every tenth gets a past payment whose message is still in the outbox.
func createSaver(tx *cache.Tx, s *store, n int) error {
	ctx, id := tx.Context(), fmt.Sprintf("saver%08d", n)
	_, err := s.accounts.In(tx).Put(ctx, accountKey(id), accountRow{accountTerms: accountTerms{Customer: "0", IBAN: id, Deposit: savings}})
	if err = errors.Join(err, tx.Add(balanceKey(id), savings)); err != nil || n%10 != 0 {
		return err
	}
	var key cache.RequestID
	binary.BigEndian.PutUint64(key[:], uint64(n+1))
	_, paymentErr := s.payments.In(tx).Put(ctx, paymentKey(key), payment{order: order{From: "x", To: id, Amount: savings}, Status: booked})
	_, messageErr := s.outbox.In(tx).Put(ctx, messageKey(key), task{Payment: key, Due: time.Now()})
	return errors.Join(paymentErr, messageErr)
}

func (g *grownCluster) start(i int) {
	args := []string{
		"--api=" + g.api[i], "--probes=" + g.probes[i], "--cluster=" + g.cluster[i], "--dir=" + strconv.Itoa(i), fmt.Sprint("--node-id=node", i),
		"--webhook=" + g.webhook, "--tls-server-name=payments-peers", "--tls-cert=" + filepath.Join(g.certs, "tls.crt"),
		"--tls-key=" + filepath.Join(g.certs, "tls.key"), "--tls-ca=" + filepath.Join(g.certs, "ca.crt"),
	}
	if founds := i == 0 && g.processes[0] == nil; !founds {
		args = append(args, "--peers="+strings.Join(slices.Delete(slices.Clone(g.cluster), i, i+1), ","))
	}
	g.processes[i] = servertest.Start(g.t, servertest.Binary(g.t, "payments"), g.dir, args...)
	g.await(i, "/readyz")
}

func (g *grownCluster) awaitSpare(i int) { g.await(i, fmt.Sprint("/can-stop/node", i)) }

func (g *grownCluster) await(i int, path string) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	testkit.Eventually(g.t, 10*time.Minute, path, func() bool {
		status, _, _ := get(path).send(client, g.probes[i])
		return status == http.StatusOK
	})
}

// payInterest calls one node after the other until the job is done.
func (g *grownCluster) payInterest(first int, rows *atomic.Int64) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for i := first; backoff.Sleep(g.t.Context(), time.Second); i++ {
		response, err := client.Post("http://"+g.probes[i%len(g.probes)]+"/interest/2026-01-31?pace=1", "", nil)
		if err != nil {
			continue
		}
		var line jobLine
		for lines := json.NewDecoder(response.Body); lines.Decode(&line) == nil; {
			rows.Store(max(rows.Load(), line.Rows))
		}
		_ = response.Body.Close()
		if g.t.Logf("a call on node %d has ended with %+v", i%len(g.probes), line); line.Done {
			return
		}
	}
}

// checkSavers requires that each saver has got its interest once.
func (g *grownCluster) checkSavers() {
	peer, count := joinAsPeer(g.t, g.cluster, g.certs), 0
	for item, err := range peer.RangeScan(g.t.Context(), cache.PrimaryPrefix(accountPrefix+"saver")) {
		if err != nil {
			g.t.Fatal(err)
		}
		if item.Key.Secondary != balanceSecondary {
			continue
		}
		if count++; string(item.Value) != strconv.Itoa(savings+savings/interestDivisor) {
			g.t.Fatalf("%v is %s", item.Key, item.Value)
		}
	}
	if count != *savers {
		g.t.Errorf("%d of %d savers are left", count, *savers)
	}
}
