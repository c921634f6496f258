package kvfsm

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

func TestAddsOfOneBatchSeeOneAnother(t *testing.T) {
	b := newBench(t)
	var cmds []*logentry.Command
	for i := range 100 {
		cmds = append(cmds, cmd(base.Version(i), testkit.Add("n", 2)))
	}
	for i, res := range b.apply(cmds...) {
		if want := int64(2 * (i + 1)); res.Status != logentry.StatusApplied || res.Sums[0] != (logentry.Sum{Outcome: logentry.SumKnown, Number: want}) || res.Versions[0] != res.Version {
			t.Fatalf("add %d: %+v", i, res)
		}
	}
	if rec := b.record("n"); string(rec.Value) != "200" {
		t.Errorf("%q", rec.Value)
	}
}

func TestRefusedAddChangesNothing(t *testing.T) {
	b := newBench(t)
	b.apply(cmd(1, put("n", "7"), put("text", "seven")))
	for name, c := range map[string]struct {
		w    base.Write
		want error
		end  logentry.Sum
	}{
		"above": {testkit.Within(testkit.Add("n", 2), 0, 8), base.ErrBounds, logentry.Sum{Outcome: logentry.SumOutOfBounds, Number: 7}},
		"below": {testkit.Within(testkit.Add("n", -8), 0, 8), base.ErrBounds, logentry.Sum{Outcome: logentry.SumOutOfBounds, Number: 7}},
		"int64": {testkit.Add("n", math.MaxInt64), base.ErrBounds, logentry.Sum{Outcome: logentry.SumOutOfBounds, Number: 7}},
		"text":  {testkit.Add("text", 1), base.ErrDecode, logentry.Sum{Outcome: logentry.SumNotInteger, Number: 0}},
	} {
		res := b.apply(cmd(2, put("other", "v"), c.w))[0]
		if res.Status != logentry.StatusMismatch || !slices.Equal(res.Failed, []int{1}) || res.Sums[1] != c.end {
			t.Errorf("%s: %+v", name, res)
		}
		if err := res.Refusal(&c.w, 1); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if b.record("other").Exists() || string(b.record("n").Value) != "7" {
		t.Error("a refused command has written")
	}
}

// An answer that was lost is asked for again, and must neither count twice nor, once refused, count later.
func TestRepeatedAddCountsOnce(t *testing.T) {
	b := newBench(t)
	once := func(id byte, w base.Write) *logentry.Command {
		c := cmd(1, w)
		c.Request, c.Digest = base.RequestID{id}, logentry.Digest(c.Writes)
		return c
	}
	first := b.apply(once(1, testkit.Add("n", 5)))[0]
	refused := once(2, testkit.Within(testkit.Add("n", 1), 0, 5))
	b.apply(refused)
	b.apply(cmd(2, testkit.Add("n", -5)))
	b.reopen()
	again := b.apply(once(1, testkit.Add("n", 5)), refused)
	if !again[0].Replayed || again[0].Sums[0] != first.Sums[0] || again[0].Version != first.Version {
		t.Errorf("%+v, first %+v", again[0], first)
	}
	if !again[1].Replayed || again[1].Sums[0] != (logentry.Sum{Outcome: logentry.SumOutOfBounds, Number: 5}) {
		t.Errorf("the refusal: %+v", again[1])
	}
	if string(b.record("n").Value) != "0" {
		t.Errorf("%q", b.record("n").Value)
	}
}

// At each microsecond around the expiry an add either counts up the old number, which expires then, or begins a new one.
func TestAddAtTheExpiry(t *testing.T) {
	const ttl = 10 * time.Microsecond
	for at := base.Version(105); at < 115; at++ {
		b := newBench(t)
		limited := testkit.Add("n", 1)
		limited.TTL = ttl
		b.apply(cmd(100, limited))
		if rec := b.record("n"); rec.ExpiresAt != 110 {
			t.Fatalf("%+v", rec)
		}
		res, want, expires := b.apply(cmd(at, limited))[0], int64(2), uint64(110)
		if at >= 110 {
			want, expires = 1, uint64(at)+10
		}
		if rec := b.record("n"); res.Sums[0].Number != want || rec.ExpiresAt != expires {
			t.Errorf("at %d: sum %d, expires at %d; want %d and %d", at, res.Sums[0].Number, rec.ExpiresAt, want, expires)
		}
	}
}

// The clock of the shard may give a command a version at which the number has expired, though its stamp is older.
func TestAddIsJudgedByItsVersion(t *testing.T) {
	b := newBench(t)
	limited := testkit.Add("n", 1)
	limited.TTL = 10 * time.Microsecond
	b.apply(cmd(100, limited), cmd(109, put("other", "v")))
	if res := b.apply(cmd(50, limited))[0]; res.Version != 110 || res.Sums[0].Number != 1 {
		t.Errorf("%+v", res)
	}
	b.apply(cmd(119, put("other", "v")))
	if res := b.apply(cmd(50, testkit.Touch("n", 0)))[0]; res.Status != logentry.StatusMismatch {
		t.Errorf("a touch revived an expired key: %+v", res)
	}
}

// A transaction that has read a number must not add to a key that has none.
func TestReadAndAddAreJudgedAtOnce(t *testing.T) {
	key := base.K("n", "")
	var digest logentry.RangeDigest
	digest.Add(key, 100)
	for name, read := range map[string]logentry.Command{
		"get":  {Reads: []logentry.Read{{Key: key, Version: 100}}},
		"scan": {Ranges: []logentry.RangeRead{{Range: base.Primary("n"), Digest: digest.Sum()}}},
	} {
		for clock, want := range map[base.Version]logentry.Status{108: logentry.StatusApplied, 109: logentry.StatusConflict} {
			b := newBench(t)
			limited := testkit.Add("n", 1)
			limited.TTL = 10 * time.Microsecond
			b.apply(cmd(100, limited), cmd(clock, put("other", "v")))
			add := cmd(50, limited)
			add.Reads, add.Ranges = read.Reads, read.Ranges
			if res := b.apply(add)[0]; res.Status != want {
				t.Errorf("a %s at %d: %+v", name, clock, res)
			}
		}
	}
}

func TestTouch(t *testing.T) {
	b := newBench(t)
	w := put("k", "v")
	w.TTL = 100 * time.Microsecond
	b.apply(cmd(100, w))
	if res := b.apply(cmd(150, testkit.Touch("k", 100*time.Microsecond)))[0]; res.Versions[0] != 150 {
		t.Errorf("%+v", res)
	}
	if rec := b.record("k"); rec.ExpiresAt != 250 || rec.Version != 150 || string(rec.Value) != "v" {
		t.Errorf("%+v", rec)
	}
	absent := testkit.Touch("k", 0)
	if res := b.apply(cmd(250, absent))[0]; !errors.Is(res.Refusal(&absent, 0), base.ErrNotFound) {
		t.Errorf("after the expiry, before a sweep: %+v", res)
	}
	past := put("k", "w")
	past.ExpiresAt = 7
	b.apply(cmd(300, past))
	if rec := b.record("k"); rec.ExpiresAt != 300 {
		t.Errorf("a time that has passed: %+v", rec)
	}
}

func TestKeepTTL(t *testing.T) {
	b := newBench(t)
	w := put("k", "v")
	w.TTL = 100 * time.Microsecond
	keeps := put("k", "w")
	keeps.KeepTTL = true
	b.apply(cmd(100, w), cmd(150, keeps))
	if rec := b.record("k"); rec.ExpiresAt != 200 || string(rec.Value) != "w" {
		t.Errorf("%+v", rec)
	}
	b.apply(cmd(200, keeps))
	if rec := b.record("k"); rec.ExpiresAt != 0 {
		t.Errorf("a key that had expired: %+v", rec)
	}
}

// What a transaction has prepared is a put, whatever is known of the key when it is committed.
func TestPrepareSettles(t *testing.T) {
	b := newBench(t)
	expiring := put("n", "4")
	expiring.TTL = 900 * time.Microsecond
	b.apply(cmd(100, expiring))
	owner := logentry.Owner{Txn: base.RequestID{1}, Deadline: 5000}
	prepare := cmd(200, testkit.Add("n", 1), testkit.Touch("n2", 0))
	prepare.Writes = prepare.Writes[:1]
	prepare.Step = logentry.Step{Kind: logentry.StepPrepare, Owner: owner}
	res := b.apply(prepare)[0]
	if res.Status != logentry.StatusApplied || res.Sums[0].Number != 5 || res.Until != 1000 {
		t.Fatalf("%+v", res)
	}
	if prepare.Writes[0].Kind != base.WriteAdd {
		t.Error("prepare has changed the command of the caller")
	}
	b.reopen()
	spares := cmd(1001)
	spares.Sweep = logentry.Sweep{Expired: []logentry.Expired{{Key: base.K("n", ""), At: 1000, Version: 100}}, SparesWriters: true}
	b.apply(spares)
	if !b.record("n").Exists() {
		t.Error("a sweep has removed a key that a transaction writes")
	}
	b.apply(&logentry.Command{Step: logentry.Step{Kind: logentry.StepCommit, Owner: owner, At: 900}})
	if rec := b.record("n"); string(rec.Value) != "5" || rec.Version != 900 || rec.ExpiresAt != 1000 {
		t.Errorf("%+v", rec)
	}
	spares.Sweep.SparesWriters = false
	spares.Sweep.Expired[0].Version = 900
	b.apply(spares)
	if b.record("n").Exists() {
		t.Error("a sweep leaves what has expired")
	}
}

// A put that keeps the expiry of a damaged record fails before anything is written: the batch has the writes of other callers too.
func TestKeepTTLOfADamagedRecord(t *testing.T) {
	b := newBench(t)
	batch := b.store.NewBatch()
	batch.Put(1, base.K("k", ""), storage.Record{Value: []byte("x")}) // a record without a version cannot be decoded
	if err := errors.Join(batch.Apply(), batch.Wait()); err != nil {
		t.Fatal(err)
	}
	batch.Release()
	b.reopen()
	keeps := put("k", "w")
	keeps.KeepTTL = true
	batch = b.store.NewBatch()
	defer batch.Release()
	if err := b.m.Apply(batch, cmd(1, put("a", "v"), keeps), new(logentry.Result)); !errors.Is(err, base.ErrCorrupt) || !batch.Empty() {
		t.Errorf("%v, with %d writes in the batch", err, batch.Count())
	}
}
