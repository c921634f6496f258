package server

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var tableRows = flag.Int("tablerows", 2000, "rows of the table in TestTablesAreGuardedThroughEveryInterface")

type orderRow struct {
	Ref    string
	Status string
}

var (
	ordersByRef = cache.UniqueIndex[orderRow]{Name: "ref", Values: func(o orderRow) []string { return []string{o.Ref} }}

	ordersByStatus = cache.OrderedIndex[orderRow]{Name: "status", Keys: func(o orderRow) []cache.Key { return []cache.Key{cache.K(o.Status, "")} }}
)

func orderKey(n int) cache.Key { return cache.K(fmt.Sprintf("order-%08d", n), "") }

func someOrder(n int) orderRow {
	return orderRow{Ref: fmt.Sprint("R", n), Status: fmt.Sprint("status-", n%16)}
}

// tableDrill is servers with an archive, and a peer in the test's process that writes an indexed table.
type tableDrill struct {
	*upgradeDrill
	peer   *cache.Cache
	orders *cache.IndexedTable[orderRow]
	rows   atomic.Int64 // their numbers start at 0
}

// startTableDrill starts some servers of the release that -earlier names, or else of this one. It reserves the port of one more.
func startTableDrill(t *testing.T, servers int) *tableDrill {
	d := &tableDrill{upgradeDrill: &upgradeDrill{servers: newServers(t, servers), cachectl: servertest.Binary(t, "cachectl"), archive: "file://" + t.TempDir()}}
	d.Add()
	d.current = d.Binary
	if *earlier != "" && servers > 1 {
		d.Binary = *earlier
	}
	d.Flags = append(d.Flags, "--cluster-port=0", "--redis-port=0", "--archive", d.archive)
	for i := range servers {
		d.running[i] = d.Start(i, fmt.Sprint("--expect=", servers))
	}
	d.replicated(0, servers)
	var urls, peers []string
	_, body := d.read(0, "/api/cluster/nodes")
	var list struct{ Nodes []cache.NodeInfo }
	d.check(json.Unmarshal([]byte(body), &list))
	for i, node := range list.Nodes {
		urls = append(urls, d.URL(i))
		peers = append(peers, node.Addr)
	}
	d.payer = newClient(t, client.Options{}, urls...)
	d.peer, d.orders = d.open(cache.Options{Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Peers: peers, NoReplicas: true, Insecure: true}})
	return d
}

func (d *tableDrill) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *tableDrill) open(opts cache.Options) (*cache.Cache, *cache.IndexedTable[orderRow]) {
	d.t.Helper()
	c, err := cache.OpenContext(d.t.Context(), opts)
	d.check(err)
	d.t.Cleanup(func() { d.check(c.Close()) })
	d.check(c.Ready(d.t.Context()))
	orders, err := cache.NewIndexedTable(c, cache.Schema[orderRow]{
		Name: "orders", PrimaryPrefix: "order-", Codec: cache.StrictJSON[orderRow](), Indexes: []cache.Index[orderRow]{ordersByRef, ordersByStatus},
	})
	d.check(err)
	return c, orders
}

// insert adds some rows in one transaction, which it retries until it is acknowledged.
func (d *tableDrill) insert(count int) error {
	ctx, cancel := context.WithTimeout(d.t.Context(), testTimeout)
	defer cancel()
	first, id := int(d.rows.Add(int64(count)))-count, cache.NewRequestID()
	for {
		_, err := d.peer.Update(ctx, func(tx *cache.Tx) error {
			for n := first; n < first+count; n++ {
				if _, err := d.orders.In(tx).Put(ctx, orderKey(n), someOrder(n), cache.IfAbsent()); err != nil {
					return err
				}
			}
			return nil
		}, cache.WithRequestID(id))
		if err == nil || errors.Is(err, cache.ErrInvalid) || ctx.Err() != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (d *tableDrill) fill(rows int) {
	const step = 100
	var writers errgroup.Group
	writers.SetLimit(16)
	for range rows / step {
		writers.Go(func() error { return d.insert(step) })
	}
	d.check(writers.Wait())
}

// keepInserting adds rows in the background until stop is called.
func (d *tableDrill) keepInserting() (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var writers sync.WaitGroup
	for range 24 {
		writers.Go(func() {
			for ctx.Err() == nil {
				if err := d.insert(1); err != nil {
					d.t.Error(err)
					return
				}
				time.Sleep(250 * time.Millisecond)
			}
		})
	}
	d.t.Cleanup(writers.Wait)
	return func() {
		cancel()
		writers.Wait()
	}
}

// ctlAt runs cachectl against a server, and requires an outcome and some texts.
func (d *tableDrill) ctlAt(url string, succeeds bool, args []string, texts ...string) {
	d.t.Helper()
	out, err := exec.CommandContext(d.t.Context(), d.cachectl, append(args, "--server", url)...).CombinedOutput()
	for _, text := range append(texts, "") {
		if (err == nil) != succeeds || !strings.Contains(string(out), text) {
			d.t.Fatalf("cachectl %s: %v, want the text %q\n%s", args, err, text, out)
		}
	}
}

// importFile returns a file with another key, then a row that has the reference of row number ref, and then another key.
func (d *tableDrill) importFile(ref int) string {
	path := filepath.Join(d.t.TempDir(), "rows.csv")
	row := fmt.Sprintf(`order-imported,"{""Ref"":""R%d"",""Status"":""open""}"`, ref)
	d.check(os.WriteFile(path, []byte("primary,value\nbefore,1\n"+row+"\nafter,1\n"), 0o600))
	return path
}

// wantGuarded tries to write rows of many shards through each interface of a server.
func (d *tableDrill) wantGuarded(what string, p *servertest.Process) {
	d.t.Helper()
	ctx, c := d.t.Context(), newClient(d.t, client.Options{Timeout: testTimeout}, p.API())
	redis, other := servertest.DialRedis(d.t, p.Redis()), cache.K("beside-the-table", "")
	for n := range 12 {
		key := orderKey(n)
		_, putErr := c.Put(ctx, key, []byte("{}"))
		_, touchErr := c.Touch(ctx, key, cache.TTL(time.Hour))
		_, batchErr := c.MultiPut(ctx, []cache.Op{cache.PutOp(other, nil), cache.AddOp(cache.K(key.Primary, "new"), 1)})
		for _, err := range []error{putErr, touchErr, batchErr} {
			if !errors.Is(err, client.ErrSchemaMismatch) || !strings.Contains(err.Error(), `table "orders"`) {
				d.t.Fatalf("%s: a write of %v returns %v", what, key, err)
			}
		}
		for _, args := range [][]string{
			{"SET", key.Primary, "x"}, {"EXPIRE", key.Primary, "60"}, {"APPEND", key.Primary, "x"}, {"MSET", other.Primary, "x", key.Primary, "x"},
			{"INCR", key.Primary + "-new"}, {"HSET", key.Primary + "-new", "field", "x"}, {"RPUSH", key.Primary + "-new", "x"},
			{"EVAL", "return redis.call('SET', KEYS[1], 'x')", "1", key.Primary},
		} {
			if reply := redis.Do(args...); !strings.HasPrefix(reply, "-") || !strings.Contains(reply, `table "orders"`) {
				d.t.Fatalf("%s: %s replies %s", what, args, reply)
			}
		}
	}
	if _, err := c.Get(ctx, other); !errors.Is(err, cache.ErrNotFound) {
		d.t.Errorf("%s: a refused batch has written %v: %v", what, other, err)
	}
	status, body := fetch(d.t, d.client, http.MethodPut, p.API()+"/api/kv/order-new/x", "{}")
	if status != http.StatusBadRequest || !strings.Contains(body, `"schema_mismatch"`) {
		d.t.Errorf("%s: PUT returns %d %s", what, status, body)
	}
	d.ctlAt(p.API(), false, []string{"import", d.importFile(0)}, "line 3", `table "orders"`, "--suspend-indexes", "1 row written")
	if _, err := c.Get(ctx, cache.K("after", "")); !errors.Is(err, cache.ErrNotFound) {
		d.t.Errorf("%s: the import has passed the guarded row: %v", what, err)
	}
}

// wantComplete requires that the indexes of a table match its rows, and that it has all rows.
func (d *tableDrill) wantComplete(orders *cache.IndexedTable[orderRow]) {
	d.t.Helper()
	report, err := orders.Repair(d.t.Context(), cache.CheckOnly(), cache.Pace(1))
	if err != nil || report.Rows != d.rows.Load() || report.Added != 0 || report.Removed != 0 {
		d.t.Fatalf("the check of %d rows returns %+v, %v", d.rows.Load(), report, err)
	}
	if _, err := orders.Put(d.t.Context(), cache.K("order-duplicate", ""), someOrder(1)); !errors.Is(err, cache.ErrDuplicate) {
		d.t.Errorf("a duplicate returns %v", err)
	}
}

// upgradeAndFinalize follows the upgrade notes of 0.7.0.
func (d *tableDrill) upgradeAndFinalize() {
	for i := range 3 {
		d.replace(i, d.current)
	}
	d.wantCtl(true, "format 9, finalized", "upgrade", "finalize")
	d.wantCtl(true, "ready, unverified", "tables")
	d.wantGuarded("right after the finalization", d.running[0])
	d.check(d.orders.Build(d.t.Context(), cache.Pace(1)))
	if out, _ := d.ctl("tables"); strings.Contains(out, "unverified") {
		d.t.Errorf("after the build:\n%s", out)
	}
}

// startSite starts a standalone server in dir, and waits until it is ready.
func (d *tableDrill) startSite(dir string, args ...string) *servertest.Process {
	p := servertest.Standalone(d.t, d.current, dir, append(args, "--redis-port=0")...)
	testkit.Eventually(d.t, 10*testTimeout, "a standalone server to open", func() bool {
		return request(d.t.Context(), d.client, http.MethodGet, p.API()+"/api/cluster/standby", "") == http.StatusOK
	})
	return p
}

// exportAndImport copies all keys into an empty cache, and builds the indexes there.
func (d *tableDrill) exportAndImport() {
	dir := d.t.TempDir()
	target := d.startSite(dir)
	script := `"$0" export --server "$1" >"$3" && "$0" import --server "$2" "$3"`
	if out, err := exec.CommandContext(d.t.Context(), "sh", "-c", script, d.cachectl, d.URL(0), target.API(), filepath.Join(dir, "all.jsonl")).CombinedOutput(); err != nil {
		d.t.Fatalf("%v\n%s", err, out)
	}
	target.Stop(syscall.SIGTERM)
	_, orders := d.open(cache.Options{Dir: filepath.Join(dir, "data")})
	if _, err := orders.Put(d.t.Context(), cache.K("order-duplicate", ""), someOrder(1)); !errors.Is(err, cache.ErrIndexNotReady) {
		d.t.Errorf("before the build, a duplicate returns %v", err)
	}
	d.check(orders.Build(d.t.Context(), cache.Pace(1)))
	d.wantComplete(orders)
}

// No interface of any server writes a row, also after a restore and after a promotion. With -earlier, the servers are first
// upgraded from 0.6.0 under load.
func TestTablesAreGuardedThroughEveryInterface(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	d, began := startTableDrill(t, 3), time.Now()
	passed := func(step string) {
		t.Logf("%s after %v, with %d rows", step, time.Since(began).Round(time.Second), d.rows.Load())
	}
	d.fill(*tableRows)
	passed("filled")
	stopPayments, stopInserts := d.pay(), d.keepInserting()
	if *earlier != "" {
		d.upgradeAndFinalize()
		passed("upgraded")
	}
	d.running[3] = d.Start(3, "--no-replicas")
	d.await(3, "/readyz", "the gateway to be ready", always)
	for i, p := range d.running {
		d.wantGuarded("server "+strconv.Itoa(i), p)
	}
	if _, err := d.peer.Put(t.Context(), orderKey(0), nil); !errors.Is(err, cache.ErrSchemaMismatch) {
		t.Errorf("the peer's put returns %v", err)
	}
	stopInserts()
	d.awaitPayments(10)
	stopPayments()
	d.checkBalances("beside the refused writes")
	d.wantComplete(d.orders)
	passed("checked")

	d.exportAndImport()
	passed("imported")

	d.awaitArchive()
	restored := d.startSite(t.TempDir(), "--restore", d.archive)
	d.wantGuarded("after a restore", restored)
	restored.Stop(syscall.SIGTERM)
	passed("restored")

	dir := t.TempDir()
	standby := d.startSite(dir, "--standby", "--archive", d.archive)
	d.wantCtl(true, "", "standby", "demote")
	d.ctlAt(standby.API(), true, []string{"standby", "promote"})
	d.wantGuarded("after a promotion", standby)
	passed("promoted")
}

func TestImportSuspendsIndexes(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ctx, d := t.Context(), startTableDrill(t, 1)
	d.fill(100)
	ctl := func(succeeds bool, text string, args ...string) {
		t.Helper()
		d.ctlAt(d.URL(0), succeeds, args, text)
	}
	duplicate, missing := d.importFile(7), filepath.Join(t.TempDir(), "missing.csv")
	ctl(false, "line 3", "import", "--if-absent", duplicate)
	ctl(true, "would import 3 rows", "import", "--suspend-indexes=orders", "--dry-run", duplicate)
	ctl(false, "missing.csv", "import", "--suspend-indexes=orders", missing)
	ctl(false, `no indexed table "order"`, "import", "--suspend-indexes=order", duplicate)
	d.check(d.orders.Ready(ctx))

	ctl(true, "until its program calls Build", "import", "--suspend-indexes=orders", duplicate)
	ctl(true, "suspended", "tables")
	if _, err := d.orders.Lookup(ctx, ordersByRef, "R7"); !errors.Is(err, cache.ErrIndexNotReady) {
		t.Errorf("a lookup in a suspended index returns %v", err)
	}
	if err := d.orders.Build(ctx, cache.Pace(1)); !errors.Is(err, cache.ErrDuplicate) {
		t.Fatalf("the build of a duplicate returns %v", err)
	}
	ctl(true, "done", "tables", "suspend", "orders")
	ctl(true, "imported 3 rows", "import", d.importFile(100))
	d.rows.Add(1)
	d.check(d.orders.Build(ctx, cache.Pace(1)))
	d.wantComplete(d.orders)

	ctl(false, `no index "nothing"`, "tables", "drop", "orders", "nothing")
	ctl(false, "empty", "tables", "drop", "orders", "")
	ctl(true, "done", "tables", "drop", "orders", "status")
	ctl(false, `table "orders"`, "put", "order-1", "", "{}")
	ctl(true, "done", "tables", "drop", "orders")
	ctl(true, "", "put", "order-1", "", "{}")
	ctl(true, "no indexed tables", "tables")
}
