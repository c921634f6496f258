package kvfsm

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// bench is one machine on a store of its own.
type bench struct {
	t     *testing.T
	fs    storage.FS
	store *storage.Store
	m     *Machine
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, fs: vfs.NewMem()}
	b.open()
	t.Cleanup(func() { _ = b.store.Close() })
	return b
}

func (b *bench) open() {
	var err error
	if b.store, err = storage.Open(storage.Config{Dir: "/db", FS: b.fs, Shards: 2, DiskReserveBytes: -1}); err != nil {
		b.t.Fatal(err)
	}
	if b.m, err = Open(b.store, 1, 0); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) reopen() {
	if err := b.store.Close(); err != nil {
		b.t.Fatal(err)
	}
	b.open()
}

// apply runs commands in one batch, like a replica that catches up.
func (b *bench) apply(cmds ...*logentry.Command) []logentry.Result {
	b.t.Helper()
	batch := b.store.NewBatch()
	results := make([]logentry.Result, len(cmds))
	for i, cmd := range cmds {
		if err := b.m.Apply(batch, cmd, &results[i]); err != nil {
			b.t.Fatal(err)
		}
	}
	b.m.saveHead(batch)
	if err := errors.Join(batch.Apply(), batch.Wait()); err != nil {
		b.t.Fatal(err)
	}
	batch.Release()
	return results
}

func (b *bench) space() storage.Space { return b.store.Space(1) }

func (b *bench) record(key string) storage.Record {
	b.t.Helper()
	rec, err := b.space().Get(base.K(key, ""))
	if err != nil {
		b.t.Fatal(err)
	}
	return rec
}

func cmd(stamp base.Version, writes ...base.Write) *logentry.Command {
	return &logentry.Command{Stamp: stamp, Writes: writes}
}

func put(key, value string) base.Write {
	return base.Write{Key: base.K(key, ""), Value: []byte(value)}
}

func TestVersionsRise(t *testing.T) {
	b := newBench(t)
	for _, c := range []struct{ stamp, want base.Version }{
		{100, 100}, {100, 101}, {50, 102}, {200, 200}, {0, 201},
	} {
		if got := b.apply(cmd(c.stamp, put("k", "v")))[0].Version; got != c.want {
			t.Errorf("stamp %d: version %d, want %d", c.stamp, got, c.want)
		}
	}
	b.reopen()
	if b.m.Clock() != 201 || b.m.Applied() != 5 {
		t.Errorf("after a reopen: clock %d, applied %d", b.m.Clock(), b.m.Applied())
	}
	floored, err := Open(b.store, 1, 1000)
	if err != nil || floored.Clock() != 1000 {
		t.Errorf("with a floor: %v, %v", floored.Clock(), err)
	}
}

func TestConditionsSeeTheBatchBeforeThem(t *testing.T) {
	b := newBench(t)
	create := put("k", "v")
	create.Cond = base.Cond{Kind: base.CondVersion}
	results := b.apply(cmd(1, create), cmd(2, create),
		cmd(3, base.Write{Kind: base.WriteDelete, Key: base.K("k", "")}), cmd(4, create))
	for i, want := range []logentry.Status{logentry.StatusApplied, logentry.StatusMismatch, logentry.StatusApplied, logentry.StatusApplied} {
		if results[i].Status != want {
			t.Errorf("command %d: %+v, want status %d", i, results[i], want)
		}
	}
	if rec := b.record("k"); rec.Version != 4 {
		t.Errorf("version %d", rec.Version)
	}
}

func TestReadsAreValidated(t *testing.T) {
	b := newBench(t)
	b.apply(cmd(10, put("k", "v")))
	read := func(key string, v base.Version) *logentry.Command {
		c := cmd(20, put("out", "x"))
		c.Reads = []logentry.Read{{Key: base.K(key, ""), Version: v}}
		return c
	}
	results := b.apply(read("k", 9), read("none", 5), read("k", 10), read("none", 0))
	for i, want := range []logentry.Status{logentry.StatusConflict, logentry.StatusConflict, logentry.StatusApplied, logentry.StatusApplied} {
		if results[i].Status != want {
			t.Errorf("command %d: status %d, want %d", i, results[i].Status, want)
		}
	}
}

func TestExpiredIsAbsentToCommands(t *testing.T) {
	b := newBench(t)
	short := put("k", "v")
	short.TTL = 10 * time.Microsecond
	b.apply(cmd(100, short))
	present := put("k", "w")
	present.Cond = base.Cond{Kind: base.CondPresent}
	results := b.apply(cmd(109, base.Write{Kind: base.WriteCheck, Key: base.K("k", ""), Cond: base.Cond{Kind: base.CondPresent}}),
		cmd(110, present), cmd(110, base.Write{Kind: base.WriteDelete, Key: base.K("k", "")}))
	if results[0].Status != logentry.StatusApplied || results[1].Status != logentry.StatusMismatch || results[2].Versions[0] != 0 {
		t.Errorf("%+v", results)
	}
}

// TestSweep expires some keys and overwrites others meanwhile: only what has
// really run out may go.
func TestSweep(t *testing.T) {
	b := newBench(t)
	short := func(key string) base.Write {
		w := put(key, "v")
		w.TTL = 10 * time.Microsecond
		return w
	}
	b.apply(cmd(100, short("gone")), cmd(100, short("kept")), cmd(100, short("again")))
	b.apply(cmd(105, put("kept", "w")), cmd(105, short("again")))
	sweep := func(now base.Version) *logentry.Command {
		expired, err := b.space().Expired(0, base.Key{}, uint64(now), 100)
		if err != nil {
			t.Fatal(err)
		}
		c := cmd(now)
		for _, e := range expired {
			c.Sweep.Expired = append(c.Sweep.Expired, logentry.Expired(e))
		}
		return c
	}
	c := sweep(113)
	if len(c.Sweep.Expired) != 2 { // gone, and kept's first entry; that of again has taken the place of its first
		t.Fatalf("expired: %+v", c.Sweep.Expired)
	}
	late := *c
	late.Stamp = 100 // a proposer whose clock is behind removes nothing
	b.apply(&late)
	if b.record("gone").Version == 0 {
		t.Error("removed before its time")
	}
	b.apply(c)
	for key, want := range map[string]bool{"gone": false, "kept": true, "again": true} {
		if got := b.record(key).Version != 0; got != want {
			t.Errorf("%s exists: %v, want %v", key, got, want)
		}
	}
	if b.m.Removed() == 0 {
		t.Error("a sweep that removes is not noted as a removal")
	}
	b.apply(sweep(1000))
	if left, _ := b.space().Expired(0, base.Key{}, ^uint64(0), 100); len(left) != 0 {
		t.Errorf("left in the index: %+v", left)
	}
}

func requestCmd(id byte, stamp base.Version) *logentry.Command {
	c := cmd(stamp, put(fmt.Sprint("k", id), "v"))
	c.Request, c.Digest = base.RequestID{id}, uint64(id)
	return c
}

func TestRequestsAreForgottenFromTheOldest(t *testing.T) {
	b := newBench(t)
	for i := range 10 {
		b.apply(requestCmd(byte(i+1), base.Version(100*(i+1))))
	}
	b.reopen()
	if b.m.Requests() != 10 {
		t.Fatalf("%d remembered after a reopen", b.m.Requests())
	}
	for _, c := range []struct {
		keep   int
		before base.Version
		last   uint64
		limit  int
		want   uint64
	}{
		{10, 0, 99, 100, 0}, {7, 0, 99, 100, 3}, {10, 401, 99, 100, 4}, {7, 401, 99, 100, 4}, {0, 0, 99, 5, 5}, {0, 9999, 99, 100, 10},
		{0, 9999, 6, 100, 6}, {0, 9999, 0, 100, 0},
	} {
		to, err := b.m.requests.indexes[logentry.CallerRequests].expiring(b.space(), c.keep, c.before, c.last, c.limit)
		if err != nil || to != c.want {
			t.Errorf("keep %d before %d limit %d: %d, %v, want %d", c.keep, c.before, c.limit, to, err, c.want)
		}
	}
	b.apply(&logentry.Command{Stamp: 2000, Sweep: logentry.Sweep{RequestsTo: 4}})
	if b.m.Requests() != 6 {
		t.Errorf("%d remembered, want 6", b.m.Requests())
	}
	b.reopen()
	if b.m.Requests() != 6 {
		t.Errorf("%d remembered after a reopen, want 6", b.m.Requests())
	}
	if res := b.apply(requestCmd(4, 3000))[0]; res.Replayed {
		t.Error("a forgotten request was replayed")
	}
	if res := b.apply(requestCmd(5, 3000))[0]; !res.Replayed || res.Version != 500 {
		t.Errorf("a remembered request: %+v", res)
	}
	b.apply(&logentry.Command{Stamp: 4000, Sweep: logentry.Sweep{RequestsTo: 1 << 60}})
	if b.m.Requests() != 0 {
		t.Errorf("%d remembered after all were forgotten", b.m.Requests())
	}
	if res := b.apply(requestCmd(5, 5000))[0]; res.Replayed {
		t.Error("a forgotten request was replayed")
	}
}

// A replica that starts when all requests are forgotten must number the next as those do
// that have gone on, or it forgets others than they.
func TestNumbersOfRequestsGoOn(t *testing.T) {
	on, again := newBench(t), newBench(t)
	both := func(c func() *logentry.Command) (a, b logentry.Result) { return on.apply(c())[0], again.apply(c())[0] }
	for i := range 3 {
		both(func() *logentry.Command { return requestCmd(byte(i+1), base.Version(100*(i+1))) })
	}
	both(func() *logentry.Command { return &logentry.Command{Stamp: 1000, Sweep: logentry.Sweep{RequestsTo: 3}} })
	again.reopen()
	for i := range 2 {
		both(func() *logentry.Command { return requestCmd(byte(i+10), base.Version(2000+i)) })
	}
	oldest, err := on.m.requests.indexes[logentry.CallerRequests].expiring(on.space(), 1, 0, 99, 100)
	if err != nil || oldest == 0 {
		t.Fatal(oldest, err)
	}
	both(func() *logentry.Command {
		return &logentry.Command{Stamp: 3000, Sweep: logentry.Sweep{RequestsTo: oldest}}
	})
	a, b := both(func() *logentry.Command { return requestCmd(11, 4000) })
	if !a.Replayed || !b.Replayed || a.Version != b.Version {
		t.Errorf("the newest request is %+v on one replica and %+v on the other", a, b)
	}
}

// TestDeterminism runs random commands on two replicas, one command in each
// batch here and all in one there, through their bytes: results and storage
// must be the same.
func TestDeterminism(t *testing.T) {
	rng := testkit.Rand(t)
	one, other := newBench(t), newBench(t)
	var all []*logentry.Command
	for i := range 500 {
		key := base.K(string(rune('a'+rng.IntN(6))), "")
		w := base.Write{Kind: base.WriteKind(rng.IntN(3)), Key: key}
		if w.Kind == base.WritePut {
			w.Value, w.TTL = testkit.Bytes(rng, rng.IntN(20)), time.Duration(rng.IntN(3))*20*time.Microsecond
		}
		if rng.IntN(2) == 0 {
			w.Cond = base.Cond{Kind: base.CondVersion, Version: base.Version(rng.IntN(3)) * one.record(key.Primary).Version}
		}
		c := cmd(base.Version(1000+2*i+rng.IntN(5)), w)
		if rng.IntN(4) == 0 {
			c.Request, c.Digest = base.RequestID{byte(rng.IntN(50) + 1)}, 1
		}
		if rng.IntN(10) == 0 {
			expired, err := one.space().Expired(0, base.Key{}, uint64(c.Stamp), 10)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range expired {
				c.Sweep.Expired = append(c.Sweep.Expired, logentry.Expired(e))
			}
		}
		one.apply(c)
		decoded, err := logentry.DecodeCommand(c.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, decoded)
	}
	other.apply(all...)
	if a, b := one.m.Clock(), other.m.Clock(); a != b {
		t.Errorf("clocks %d and %d", a, b)
	}
	for c := range 6 {
		key := string(rune('a' + c))
		if a, b := one.record(key), other.record(key); !reflect.DeepEqual(a, b) {
			t.Errorf("%s: %+v and %+v", key, a, b)
		}
	}
	for _, kind := range []storage.Kind{storage.KindMeta, storage.KindRequest} {
		if a, b := dump(t, one, kind), dump(t, other, kind); !reflect.DeepEqual(a, b) {
			t.Errorf("space %v differs:\n%v\n%v", kind, a, b)
		}
	}
}

func dump(t *testing.T, b *bench, kind storage.Kind) (all []string) {
	for kv, err := range b.space().Values(kind, nil, 0) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, fmt.Sprintf("%x=%x", kv.Key, kv.Value))
	}
	return all
}

// The mark of a view tells what was removed that is newer than the view, and nothing else.
func TestMarks(t *testing.T) {
	b := newBench(t)
	b.does(cmd(10, put("old", "v")), cmd(20, put("older", "v")))
	b.do(logentry.StatusApplied, prepareCmd(30, 1, put("slow", "v")))
	seen := func(what string, want bool) {
		t.Helper()
		mark := b.m.DeleteWatermark()
		if newer := b.m.NewestDeleted() > mark; newer {
			t.Errorf("%s: the view itself is in doubt", what)
		}
		switch what {
		case "an old key":
			b.does(cmd(0, remove("old")))
		case "one that has expired":
			b.does(cmd(0, base.Write{Key: base.K("short", ""), TTL: time.Microsecond}))
			mark = b.m.DeleteWatermark()
			b.does(&logentry.Command{Stamp: 5000, Sweep: logentry.Sweep{Expired: []logentry.Expired{b.expired("short")}}})
		case "a new key":
			b.does(cmd(0, put("new", "v")))
			b.does(cmd(0, remove("new")))
		case "one that was decided before":
			b.does(cmd(0, put("other", "v")))
			mark = b.m.DeleteWatermark()
			b.do(logentry.StatusApplied, commitCmd(0, 1, 31))
			b.does(cmd(0, remove("slow")))
		case "after a start":
			b.does(cmd(0, put("new", "v")))
			b.does(cmd(0, remove("new")))
			b.reopen()
		}
		if newer := b.m.NewestDeleted() > mark; newer != want {
			t.Errorf("%s: %v, removed %d, mark %d", what, newer, b.m.NewestDeleted(), mark)
		}
	}
	seen("an old key", false)
	seen("one that has expired", false)
	seen("a new key", true)
	seen("one that was decided before", true)
	seen("after a start", true)
	seen("nothing", false)
}

// What a transaction has read stays, though it has expired, until that ends.
func TestSweepsLeaveWhatIsRead(t *testing.T) {
	b := newBench(t)
	b.apply(cmd(10, base.Write{Key: base.K("k", ""), TTL: time.Microsecond}))
	sweep := &logentry.Command{Stamp: 5000, Sweep: logentry.Sweep{Expired: []logentry.Expired{b.expired("k")}}}
	hold := prepareCmd(20, 1)
	hold.Step.Kind, hold.Ranges = logentry.StepLockReads, []logentry.RangeRead{{Range: base.All()}}
	b.do(logentry.StatusApplied, hold)
	b.apply(sweep)
	if b.record("k").Version == 0 {
		t.Error("it was swept away under a transaction")
	}
	b.do(logentry.StatusApplied, step(30, logentry.StepAbort, 1))
	b.apply(sweep)
	if b.record("k").Version != 0 {
		t.Error("it is still there")
	}
}

// expired is what a sweep names for a key.
func (b *bench) expired(key string) logentry.Expired {
	rec := b.record(key)
	return logentry.Expired{Key: base.K(key, ""), At: rec.ExpiresAt, Version: rec.Version}
}

// does applies commands one after the other, as a log does.
func (b *bench) does(cmds ...*logentry.Command) {
	b.t.Helper()
	for _, c := range cmds {
		b.do(logentry.StatusApplied, c)
	}
}

// A counter is added to between the search for expired keys and their removal. The next sweep removes it.
func TestSweepAfterAWriteThatKeepsTheExpiry(t *testing.T) {
	b := newBench(t)
	b.does(cmd(100, base.Write{Key: base.K("n", ""), Value: []byte("4"), TTL: 900 * time.Microsecond}))
	found := b.expired("n")
	b.does(cmd(999, testkit.Add("n", 1)), &logentry.Command{Stamp: 1001, Sweep: logentry.Sweep{Expired: []logentry.Expired{found}}})
	left, err := b.space().Expired(0, base.Key{}, 2000, 10)
	if err != nil || len(left) != 1 {
		t.Fatalf("the expiry index has %+v, %v", left, err)
	}
	b.does(&logentry.Command{Stamp: 2000, Sweep: logentry.Sweep{Expired: []logentry.Expired{logentry.Expired(left[0])}}})
	if b.record("n").Version != 0 {
		t.Error("it is still there")
	}
}

// A write is applied after a search, and has expired before it. The next search finds it.
func TestWriteThatExpiresOnItsWay(t *testing.T) {
	b, finder := newBench(t), ExpiredFinder{}
	find := func(now uint64, resolved base.Version) int {
		_, expired, err := finder.Find(b.space(), b.m, now, resolved, Retention{Limit: 10})
		if err != nil {
			t.Fatal(err)
		}
		return len(expired)
	}
	before := find(1000, 99)
	b.does(cmd(100, base.Write{Key: base.K("lease", ""), TTL: 10 * time.Microsecond}))
	if after := find(2000, 100); before != 0 || after != 1 {
		t.Errorf("%d entries before the write, %d after it", before, after)
	}
}

// The claim of a transaction with write marks has version 6. Its writes are only locked, so they have no results to settle.
func TestClaimsWithWriteMarks(t *testing.T) {
	for name, mark := range map[string]func(*logentry.Command){
		"transient": func(c *logentry.Command) { c.Transient = true },
		"unwritten": func(c *logentry.Command) { c.Ranges = []logentry.RangeRead{{Range: base.Primary("k"), Since: 1}} },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			claim := stepNow(logentry.StepLockReads, 1, put("k", ""))
			mark(claim)
			b.do(logentry.StatusApplied, claim)
			b.do(logentry.StatusLocked, stepNow(logentry.StepPrepare, 2, put("k", "v")))
		})
	}
}
