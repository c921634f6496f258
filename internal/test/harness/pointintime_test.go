package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// TestBankIsRestoredToRandomVersions archives a bank with hot accounts, TTLs and range deletions on four raft groups, while
// faults hit the nodes and the object store. It compares each restore with a history built from what the clients were told,
// which does not depend on watches.
func TestBankIsRestoredToRandomVersions(t *testing.T) {
	testkit.RowOnly(t)
	if !testkit.Simulate(t, TestBankIsRestoredToRandomVersions) {
		pointInTimeRound(t, 150*time.Second, 50)
	}
}

func TestBankIsRestoredToAFewVersions(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestBankIsRestoredToAFewVersions) {
		pointInTimeRound(t, 20*time.Second, 12)
	}
}

func pointInTimeRound(t *testing.T, duration time.Duration, restores int) {
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	dir, err := archiver.Dir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	store := &unreliableStore{ObjectStore: dir, rng: testkit.Fork(rng)}
	c := NewCluster(t, ClusterConfig{Nodes: 4, Shards: hotShards, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.History = node.HistoryConfig{Retention: time.Hour, MaxBytes: 1 << 30}
		cfg.Archive = archiver.Options{Store: store, Interval: time.Second, BaseEvery: 7 * time.Second, Retention: time.Hour}
	}})
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 5*time.Minute, "one group for each shard", func() bool { return c.node(0).Regroup(ctx, hotShards) == nil })
	b := &Bank{
		Cluster: c, Accounts: hotAccounts, Balance: 100, Tellers: 16, Auditors: 1, Hot: hotAccountsOf(2),
		Duration: duration, AtLeast: 10 * int(duration.Seconds()), Timeout: 2 * time.Second, Think: 400 * time.Millisecond, Rand: testkit.Fork(rng),
	}
	if err := b.Open(ctx); err != nil {
		t.Fatal(err)
	}
	history := openingBalances(t, c, b)
	awaitRestorable(t, dir, history[0].version)

	store.failing.Store(true)
	c.Net.SetLatency(10 * time.Millisecond) // so that most bases are cut while transactions are prepared
	underFaults(t, c, rng, nil, func(enough func() bool) {
		var done atomic.Bool
		var clerk sync.WaitGroup
		clerkRand := testkit.Fork(rng)
		clerk.Go(func() { history = append(history, keepNotes(ctx, b, clerkRand, &done)...) })
		b.Enough = func() bool { return enough() && store.manifests.Load() >= 2 }
		b.Run(ctx)
		done.Store(true)
		clerk.Wait()
	})
	store.failing.Store(false)
	if err := b.Check(ctx); err != nil {
		t.Fatal(err)
	}
	history = append(history, appliedTransfers(t, c, b)...)
	slices.SortStableFunc(history, func(x, y commit) int { return cmp.Compare(x.version, y.version) })
	lineage := awaitRestorable(t, dir, history[len(history)-1].version)
	c.close()

	about := lineage.Describe()
	if len(about.Intervals) != 1 || len(about.Missing) > 0 {
		t.Fatalf("the archive is not continuous: %+v", about)
	}
	bases := map[string]bool{}
	for _, to := range pickTargets(rng, history, lineage, restores) {
		got, result := restoreItems(t, c, dir, to)
		if diff := testkit.DiffItems(got, history.at(to)); diff != "" {
			t.Fatalf("version %d, restored from %s: %s", to, result.Base, diff)
		}
		bases[result.Base] = true
	}
	t.Logf("%v; %d commits, %d segments; %d restores from %d of %d bases", b.Stats(), len(history), about.Segments, restores, len(bases), about.Bases)
	if !b.shown() || len(bases) < 2 {
		t.Error("too little happened")
	}
}

// unreliableStore delays uploads, rejects some, and loses the response to others.
type unreliableStore struct {
	base.ObjectStore
	failing   atomic.Bool
	manifests atomic.Int64 // of bases, uploaded while failing was set

	mu  sync.Mutex
	rng *rand.Rand
}

func (s *unreliableStore) Put(ctx context.Context, name string, data []byte) error {
	if !s.failing.Load() {
		return s.ObjectStore.Put(ctx, name, data)
	}
	s.mu.Lock()
	draw, delay := s.rng.IntN(10), upTo(s.rng, time.Second)
	s.mu.Unlock()
	time.Sleep(delay)
	if draw == 0 {
		return errors.New("slow down")
	}
	err := s.ObjectStore.Put(context.WithoutCancel(ctx), name, data) // a request may arrive after its node has died
	if err == nil && draw == 1 {
		return errors.New("connection reset")
	}
	if err == nil && strings.Contains(name, "/bases/") {
		s.manifests.Add(1)
	}
	return err
}

// commit is a transaction as its client knows it.
type commit struct {
	version base.Version
	deltas  map[int]int // by account
	puts    []base.Write
	deletes base.Range // empty if it deletes nothing
}

// commits is a history in version order.
type commits []commit

// at returns the items that exist at a version.
func (h commits) at(v base.Version) []base.Item {
	items, balances := map[base.Key]base.Item{}, map[int]int{}
	for _, c := range h {
		if c.version > v {
			break
		}
		for account, delta := range c.deltas {
			balances[account] += delta
			items[bankAccount(account)] = base.Item{Key: bankAccount(account), Value: []byte(strconv.Itoa(balances[account])), Version: c.version}
		}
		for _, w := range c.puts {
			item := base.Item{Key: w.Key, Value: w.Value, Version: c.version}
			if w.TTL > 0 {
				item.ExpiresAt = c.version.Time().Add(w.TTL)
			}
			items[w.Key] = item
		}
		if !c.deletes.Start.IsZero() {
			maps.DeleteFunc(items, func(key base.Key, _ base.Item) bool { return c.deletes.Contains(key) })
		}
	}
	maps.DeleteFunc(items, func(_ base.Key, it base.Item) bool { return !it.ExpiresAt.IsZero() && !it.ExpiresAt.After(v.Time()) })
	return slices.SortedFunc(maps.Values(items), func(x, y base.Item) int { return x.Key.Compare(y.Key) })
}

func openingBalances(t *testing.T, c *Cluster, b *Bank) commits {
	t.Helper()
	first, err := c.node(0).Get(testkit.Context(t), bankAccount(0), base.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	opening := commit{version: first.Version, deltas: map[int]int{}}
	for i := range b.Accounts {
		opening.deltas[i] = b.Balance
	}
	return commits{opening}
}

// appliedTransfers returns the transfers that have a row. Bank.Check has compared the rows with what the clients know.
func appliedTransfers(t *testing.T, c *Cluster, b *Bank) (applied commits) {
	t.Helper()
	rows := map[base.Key]base.Item{}
	for row, err := range c.node(0).RangeScan(testkit.Context(t), rowsIn(), base.ReadOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		rows[row.Key] = row
	}
	for _, tr := range b.mu.transfers {
		row, found := rows[tr.row()]
		if !found {
			continue
		}
		made := commit{version: row.Version, puts: []base.Write{{Key: row.Key, Value: row.Value}}}
		if string(row.Value) != declined {
			made.deltas = tr.deltas()
		}
		applied = append(applied, made)
	}
	return applied
}

// keepNotes writes and deletes keys, some with TTLs, and deletes ranges of them. It retries each request until it succeeds.
func keepNotes(ctx context.Context, b *Bank, rng *rand.Rand, done *atomic.Bool) (made commits) {
	note := func(primary, i int) base.Key { return base.K(fmt.Sprint("note/", primary%6), fmt.Sprintf("%02d", i)) }
	retry := func(request func(context.Context, *node.Node, base.RequestID) error) {
		id, began := base.NewRequestID(), time.Now()
		for ; ; time.Sleep(upTo(rng, 200*time.Millisecond)) {
			err := b.call(ctx, rng, func(ctx context.Context, n *node.Node) error { return request(ctx, n, id) })
			if err == nil {
				return
			}
			if time.Since(began) > 5*time.Minute {
				b.fault("a note cannot be written: %v", err)
				return
			}
		}
	}
	write := func(c commit, deletes ...base.Write) base.Version {
		retry(func(ctx context.Context, n *node.Node, id base.RequestID) error {
			results, err := n.MultiWrite(ctx, slices.Concat(c.puts, deletes), base.TxOptions{RequestID: id})
			if err == nil {
				c.version = results[0].Version
			}
			return err
		})
		made = append(made, c)
		return c.version
	}
	for ; !done.Load(); time.Sleep(upTo(rng, 200*time.Millisecond)) {
		primary, i := rng.IntN(6), rng.IntN(12)
		marker := []base.Write{{Key: note(primary, 99), Value: []byte("x")}}
		switch rng.IntN(8) {
		case 0: // two puts on its shard enclose a range deletion, which checks the version in its event
			after := write(commit{puts: marker})
			c := commit{deletes: base.Range{Start: note(primary, i/2), End: note(primary, i+3)}}
			retry(func(ctx context.Context, n *node.Node, id base.RequestID) (err error) {
				c.version, err = deleteRangeAfter(ctx, n, c.deletes, id, after)
				return err
			})
			made = append(made, c)
			if before := write(commit{puts: marker}); c.version >= before {
				b.fault("the deletion of %v has version %d, and the next put %d", c.deletes, c.version, before)
			}
		case 1:
			write(commit{puts: marker, deletes: base.OneKey(note(primary+1, i))}, base.Write{Kind: base.WriteDelete, Key: note(primary+1, i)})
		default:
			var c commit
			for j := range 1 + rng.IntN(3) {
				ttl := time.Duration(rng.IntN(2)*(1+rng.IntN(8000))) * time.Millisecond
				c.puts = append(c.puts, base.Write{Key: note(primary+j, i), Value: testkit.Bytes(rng, 8), TTL: ttl})
			}
			write(c)
		}
	}
	return made
}

// deleteRangeAfter deletes a range and returns the version of the deletion, which only the event log has. Earlier deletions
// of the range have versions up to after.
func deleteRangeAfter(ctx context.Context, n *node.Node, r base.Range, id base.RequestID, after base.Version) (base.Version, error) {
	if err := n.DeleteRange(ctx, r, id); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond) // only this node has to respond
	defer cancel()
	events, err := n.Events(ctx, 1000)
	if err != nil {
		return 0, err
	}
	for _, e := range events {
		if e.RestoreTo >= after && strings.HasSuffix(e.Message, fmt.Sprint(": ", r)) {
			return e.RestoreTo + 1, nil
		}
	}
	return 0, fmt.Errorf("no event has a deletion of %v after version %d", r, after)
}

// awaitRestorable waits until a version or a later one can be restored.
func awaitRestorable(t *testing.T, store base.ObjectStore, v base.Version) *archiver.Lineage {
	t.Helper()
	for range 300 {
		all, err := archiver.List(testkit.Context(t), store, "")
		if err != nil || len(all) > 1 {
			t.Fatalf("%d lineages: %v", len(all), err)
		}
		for _, l := range all {
			if in := l.Describe().Intervals; len(in) > 0 && in[len(in)-1].To >= v {
				return l
			}
		}
		time.Sleep(time.Second)
	}
	t.Fatalf("version %d is not archived after five minutes", v)
	return nil
}

// pickTargets returns random versions: those of commits, the ones just before, and the first that a base can restore.
func pickTargets(rng *rand.Rand, history commits, l *archiver.Lineage, n int) (targets []base.Version) {
	first := l.Describe().Intervals[0].From
	for _, i := range rng.Perm(len(l.Bases))[:min(len(l.Bases), n/3)] {
		targets = append(targets, l.Bases[i].Newest)
	}
	for len(targets) < n {
		v := history[rng.IntN(len(history))].version - base.Version(rng.IntN(2))
		if v >= first && !slices.Contains(targets, v) {
			targets = append(targets, v)
		}
	}
	return targets
}

// restoreItems restores a version and returns the items that exist at its time. The bank's receipts and seats are
// left out, because its clients do not record them.
func restoreItems(t *testing.T, c *Cluster, store base.ObjectStore, to base.Version) (items []base.Item, _ archiver.Restored) {
	t.Helper()
	ctx := testkit.Context(t)
	cfg := storage.Config{Dir: "/restored", FS: vfs.NewMem(), Keys: c.keys, DiskReserveBytes: -1, MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: -1}
	result, err := node.RestoreArchive(ctx, store, archiver.Target{To: to}, false, node.Config{Dir: cfg.Dir, Storage: cfg})
	if err != nil {
		t.Fatalf("version %d: %v", to, err)
	}
	defer wantLaterVersions(t, cfg, to)
	restored, err := storage.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer restored.Close()
	snap, err := restored.NewSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	scan := snap.Scan()
	defer scan.Close()
	for shard := range base.ShardID(hotShards) {
		var more bool
		if items, more, err = scan.Page(ctx, items, storage.PageRequest{Shard: shard, Range: base.All(), Now: uint64(to), MaxBytes: 1 << 30}); err != nil || more {
			t.Fatalf("shard %d: more %v, error %v", shard, more, err)
		}
	}
	items = slices.DeleteFunc(items, func(it base.Item) bool {
		return it.Version <= to && (strings.HasPrefix(it.Key.Primary, "receipt/") || strings.Contains(it.Key.Primary, "/seat/"))
	})
	slices.SortFunc(items, func(x, y base.Item) int { return x.Key.Compare(y.Key) })
	return items, result
}

// wantLaterVersions opens a restored directory under a clock that is behind, and writes to every shard.
func wantLaterVersions(t *testing.T, cfg storage.Config, restored base.Version) {
	t.Helper()
	ctx := testkit.Context(t)
	n, err := node.Open(ctx, node.Config{Dir: cfg.Dir, Storage: cfg, Limits: base.DefaultLimits(), Clock: func() time.Time { return time.Now().Add(-time.Hour) }})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for _, account := range hotAccountsOf(hotShards) {
		if v, err := n.Write(ctx, putInt(bankAccount(account), 0), base.RequestID{}); err != nil || v <= restored {
			t.Errorf("a put after version %d got %d: %v", restored, v, err)
		}
	}
}
