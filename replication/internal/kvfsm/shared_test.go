package kvfsm

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const sharedKey = "fees"

func sharedPrepare(txn byte, add base.Addition) *logentry.Command {
	c := prepareCmd(1, txn, base.Write{Kind: base.WriteAdd, Key: base.K(sharedKey, ""), Add: &add})
	c.Hot, c.Shared = true, []logentry.SharedAdd{{Key: base.K(sharedKey, "")}}
	return c
}

func sharedDecide(txn byte, add base.Addition, prepared logentry.Result) *logentry.Command {
	c := decideCmd(1, txn, prepared.Version)
	c.Hot, c.Step.Outcome.Versions = true, []base.Version{base.PendingVersion}
	c.Shared = []logentry.SharedAdd{{Key: base.K(sharedKey, ""), Add: add, Number: prepared.Sums[0].Number, Version: prepared.Versions[0]}}
	return c
}

func verdictCommit(decide *logentry.Command, res logentry.Result) *logentry.Command {
	c := logentry.Commit(decide.Step.Owner, res.Version, decide.Verdict(&res))
	return &c
}

// sharedWorld has the shard of a key, an anchor, and the value that the decided transactions have left in the key.
type sharedWorld struct {
	shard, anchor *bench
	rng           *rand.Rand
	value         int64
	stale         int // decisions that were refused because a record had been dropped
}

// add returns the steps of a transaction with a shared add. Each call runs one, and reports whether more follow.
func (w *sharedWorld) add(txn byte) func() bool {
	add := base.Addition{Delta: w.rng.Int64N(21) - 10, Min: 0, Max: 25}
	var prepared logentry.Result
	next, phase := sharedPrepare(txn, add), 0
	return func() bool {
		switch phase++; phase {
		case 1:
			prepared = w.shard.do(logentry.StatusApplied, next)
		case 2:
			next = w.decide(sharedDecide(txn, add, prepared))
		case 3:
			w.shard.do(logentry.StatusApplied, next)
		default:
			w.anchor.do(logentry.StatusApplied, forgetCmd(1, txn))
		}
		return phase < 4
	}
}

// decide compares a decision with the model, and returns the commit or abort that follows.
func (w *sharedWorld) decide(cmd *logentry.Command) *logentry.Command {
	res := w.anchor.apply(cmd)[0]
	sum, fits := cmd.Shared[0].Add.To(w.value)
	switch {
	case res.Status == logentry.StatusExpired:
		w.stale++
	case fits && res.Status == logentry.StatusApplied && res.Sums[0].Number == sum:
		w.value = sum
		return verdictCommit(cmd, res)
	case fits || res.Status != logentry.StatusMismatch || res.Sums[0] != logentry.Sum{Outcome: logentry.SumOutOfBounds, Number: w.value}:
		w.anchor.t.Fatalf("%+v on %d: %+v", cmd.Shared[0].Add, w.value, res)
	}
	return step(1, logentry.StepAbort, cmd.Step.Txn[0])
}

// overwrite tries to put or delete the key, which works only while nothing is prepared.
func (w *sharedWorld) overwrite() {
	value, write := int64(0), remove(sharedKey)
	if w.rng.IntN(2) == 0 {
		value = w.rng.Int64N(20)
		write = base.Write{Key: write.Key, Value: strconv.AppendInt(nil, value, 10)}
	}
	cmd := &logentry.Command{Stamp: 1, Writes: []base.Write{write}}
	if len(w.shard.m.Prepared()) > 0 {
		w.shard.do(logentry.StatusLocked, cmd)
		return
	}
	w.shard.do(logentry.StatusApplied, cmd)
	w.value = value
}

// The steps of shared adds are interleaved at random, with plain writes and restarts between them. Every sum and every refusal must be that
// of the order in which the anchor has decided.
func TestSharedAddsAreSerial(t *testing.T) {
	rng, stale := testkit.Rand(t), 0
	for range 10 {
		w := &sharedWorld{shard: newBench(t), anchor: newBench(t), rng: rng}
		var running []func() bool
		for txn := byte(1); txn < 150 || len(running) > 0; {
			switch n := rng.IntN(100); {
			case n == 0:
				b := []*bench{w.shard, w.anchor}[rng.IntN(2)]
				b.m.reload(t)
			case n < 8:
				w.overwrite()
			case n < 25 && txn < 150:
				running, txn = append(running, w.add(txn)), txn+1
			case len(running) > 0:
				if i := rng.IntN(len(running)); !running[i]() {
					running = slices.Delete(running, i, i+1)
				}
			}
		}
		if got, _ := strconv.ParseInt(string(w.shard.record(sharedKey).Value), 10, 64); got != w.value {
			t.Fatalf("the key has %d, want %d", got, w.value)
		}
		if n := len(w.anchor.m.records.sums) + len(w.anchor.m.records.ids) + len(w.shard.m.locks.sharers) + len(w.shard.m.locks.visible.sharers); n > 0 {
			t.Errorf("%d entries are left in memory", n)
		}
		stale += w.stale
	}
	if stale == 0 {
		t.Error("no decision came after a record that it needed was dropped")
	}
}

// reload has a machine read its state from storage, as a replica does that starts or gets a snapshot.
func (m *Machine) reload(t *testing.T) {
	if err := m.load(); err != nil {
		t.Fatal(err)
	}
}

func TestSharedLocksKeepOthersOut(t *testing.T) {
	b := newBench(t)
	b.do(logentry.StatusApplied, sharedPrepare(1, base.Unbounded(1)))
	b.do(logentry.StatusApplied, sharedPrepare(2, base.Unbounded(1)))
	elsewhere, scan := sharedPrepare(3, base.Unbounded(1)), prepareCmd(1, 3)
	elsewhere.Step.Anchor = 0
	scan.Ranges = []logentry.RangeRead{{Range: base.All()}}
	for _, cmd := range []*logentry.Command{
		elsewhere, scan, prepareCmd(1, 3, testkit.Add(sharedKey, 1)), reading(prepareCmd(1, 3), sharedKey, 0),
		decideCmd(1, 3, 0, testkit.Add(sharedKey, 1)), {Writes: []base.Write{testkit.Add(sharedKey, 1)}},
	} {
		if res := b.do(logentry.StatusLocked, cmd); !res.SharedLock() {
			t.Errorf("%+v: %+v does not tell that the lock is shared", cmd, res)
		}
	}
	if _, locked := b.m.LockOwner(base.K(sharedKey, "")); !locked {
		t.Error("readers see no lock")
	}
}

func TestKeyThatExpiresIsNotShared(t *testing.T) {
	b := newBench(t)
	b.do(logentry.StatusApplied, &logentry.Command{Stamp: 1, Writes: []base.Write{{Key: base.K(sharedKey, ""), Value: []byte("4"), ExpiresAt: 500}}})
	if res := b.do(logentry.StatusApplied, sharedPrepare(1, base.Unbounded(1))); res.Until != 500 || res.Sums[0] != (logentry.Sum{Outcome: logentry.SumKnown, Number: 5}) {
		t.Errorf("got %+v", res)
	}
	b.do(logentry.StatusLocked, sharedPrepare(2, base.Unbounded(1)))
}

// Between its prepare and its commit, a request that another shard decides may be applied already. Nothing else may use its id then.
func TestPreparedRequestIsLocked(t *testing.T) {
	b := newBench(t)
	prepare := withRequest(sharedPrepare(1, base.Unbounded(2)), 9)
	decide := sharedDecide(1, base.Unbounded(2), b.do(logentry.StatusApplied, prepare))
	commit := verdictCommit(decide, newBench(t).do(logentry.StatusApplied, decide))
	retries := []*logentry.Command{
		withRequest(&logentry.Command{Writes: []base.Write{remove("other")}}, 9), withRequest(prepareCmd(1, 2), 9),
		withRequest(decideCmd(1, 2, 0), 9), withRequest(refuseCmd(1, 2), 9),
	}
	b.reopen()
	for _, cmd := range retries {
		if res := b.do(logentry.StatusLocked, cmd); res.Owner != owner(1) {
			t.Errorf("step %d: %+v", cmd.Step.Kind, res)
		}
	}
	if by, digest, locked := b.m.RequestOwner(txnID(9)); !locked || by != owner(1) || digest != prepare.Digest {
		t.Errorf("readers see %+v, %d, %t", by, digest, locked)
	}
	b.do(logentry.StatusApplied, commit)
	want := commit.Step.Outcome
	want.Replayed = true
	for _, cmd := range retries {
		if res := b.do(logentry.StatusApplied, cmd); !reflect.DeepEqual(res, want) {
			t.Errorf("step %d: got %+v, want %+v", cmd.Step.Kind, res, want)
		}
	}
}

func TestRefusalIgnoresItsOwnRequestLock(t *testing.T) {
	b := newBench(t)
	b.do(logentry.StatusApplied, withRequest(sharedPrepare(1, base.Unbounded(2)), 9))
	b.do(logentry.StatusMismatch, withRequest(refuseCmd(1, 1), 9))
	b.do(logentry.StatusApplied, step(1, logentry.StepAbort, 1))
	if res := b.do(logentry.StatusMismatch, withRequest(prepareCmd(1, 2), 9)); !res.Replayed {
		t.Errorf("got %+v", res)
	}
}

func recordWithVerdict() []byte {
	decide := sharedDecide(1, base.Unbounded(2), logentry.Result{Version: 5, Versions: []base.Version{4}, Sums: []logentry.Sum{{Number: 1}}})
	res := &logentry.Result{Version: 7, Versions: []base.Version{6}, Sums: []logentry.Sum{{Outcome: logentry.SumKnown, Number: 8}}}
	return (&CommitRecord{At: 7, Shards: []base.ShardID{0, 700}, Verdict: decide.Verdict(res)}).append(nil)
}

func TestVerdictGolden(t *testing.T) { testkit.Golden(t, "commit_v2", recordWithVerdict()) }

func FuzzCommitRecord(f *testing.F) {
	f.Add(recordWithVerdict())
	f.Fuzz(func(t *testing.T, buf []byte) {
		d, err := decodeCommitRecord(base.RequestID{}, buf)
		if err == nil && !bytes.Equal(d.append(nil), buf) || err != nil && !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%x: %+v, %v", buf, d, err)
		}
	})
}

// A single item of a large primary is evicted without a range condition, so only the sweep can notice a shared add on it.
func TestEvictionSparesSharedAdds(t *testing.T) {
	b := newBench(t)
	b.does(cmd(1, put(sharedKey, "100")))
	victim := logentry.Expired{Key: base.K(sharedKey, ""), Version: b.record(sharedKey).Version}
	evict := &logentry.Command{Stamp: 1, Sweep: logentry.Sweep{Expired: []logentry.Expired{victim}, SparesWriters: true}}
	b.does(sharedPrepare(1, base.Unbounded(1)), evict)
	if got := b.do(logentry.StatusApplied, sharedPrepare(2, base.Unbounded(1))).Sums[0].Number; got != 100 {
		t.Errorf("two concurrent adds start from 100 and %d", got)
	}
	b.does(step(1, logentry.StepAbort, 1), step(1, logentry.StepAbort, 2), evict)
	if b.record(sharedKey).Version != 0 {
		t.Error("the key was not evicted after its locks were released")
	}
}
