package recovery

import (
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// fee is a transaction with the anchor 0 and a shared add to a key of shard 1.
type fee struct {
	*script
	txn      byte
	add      base.Write
	shards   []base.ShardID
	prepared logentry.Result
}

func (s *script) prepareFee(txn byte, delta int64) *fee {
	return s.prepareAdd(txn, testkit.Add("fees", delta), false)
}

// prepareAdd prepares an add, which the shard shares if the stored item allows it.
func (s *script) prepareAdd(txn byte, add base.Write, concurrent bool) *fee {
	f := &fee{script: s, txn: txn, add: add, shards: []base.ShardID{0, 1}}
	f.prepared = s.acked(s.entry(1, logentry.Command{
		Hot: true, Concurrent: concurrent, Step: txnStep(logentry.StepPrepare, txn, 0, 0), Writes: []base.Write{f.add}, Shared: []logentry.SharedAdd{{Key: f.add.Key}},
	}))
	return f
}

// lose gives the transaction a part on the shard that loses its log.
func (f *fee) lose() *fee {
	f.prepared.Version = f.acked(f.entry(2, logentry.Command{Step: txnStep(logentry.StepPrepare, f.txn, 0, 0), Writes: set(11, opening)})).Version
	f.shards = append(f.shards, 2)
	return f
}

// finish decides the transaction, and commits or aborts it on shard 1.
func (f *fee) finish(want logentry.Status) {
	f.t.Helper()
	f.entry(1, f.decide(want))
}

// decide returns the commit or abort that follows the decision.
func (f *fee) decide(want logentry.Status) logentry.Command {
	f.t.Helper()
	decide := logentry.Command{Hot: true, Step: txnStep(logentry.StepDecide, f.txn, 0, f.prepared.Version, f.shards...), Shared: []logentry.SharedAdd{
		{Key: f.add.Key, Add: *f.add.Add, Number: f.prepared.Sums[0].Number, Version: f.prepared.Versions[0]},
	}}
	if f.prepared.Sums[0].Outcome != logentry.SumNone { // the shard has computed the sum under an exclusive lock
		decide.Shared = nil
	}
	decide.Step.Outcome.Versions = []base.Version{base.PendingVersion}
	res, end := f.entry(0, decide)[0], logentry.Command{Step: txnStep(logentry.StepAbort, f.txn, 0, 0)}
	if res.Status != want {
		f.t.Fatalf("in the cluster: %+v", res)
	}
	if want == logentry.StatusApplied {
		end = logentry.Commit(decide.Step.Owner, res.Version, decide.Verdict(&res))
	}
	return end
}

func (s *script) expectFees(want string, undone int) {
	s.t.Helper()
	fs, report := s.recovered()
	store, err := storage.Open(storage.Config{Dir: "/new", FS: fs, DiskReserveBytes: -1})
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	if rec, err := store.Space(1).Get(base.K("fees", "")); err != nil || string(rec.Value) != want || report.Undone != undone || len(report.Torn) > 0 {
		s.t.Errorf("fees of %s, want %s; undone %d, torn %v; %v", rec.Value, want, report.Undone, report.Torn, err)
	}
}

// The sums of later shared adds include one that is rolled back: through the anchor's record, and through the stored value.
func TestRolledBackSharedAddLeavesLaterSums(t *testing.T) {
	s := newScript(t)
	first, second := s.prepareFee(1, 100).lose(), s.prepareFee(2, 10)
	first.finish(logentry.StatusApplied)
	second.finish(logentry.StatusApplied)
	s.prepareFee(3, 1).finish(logentry.StatusApplied)
	s.expectFees("11", 1)
}

// The logs end before the commits. The commit records have the sums, as they do in a backup.
func TestUncommittedSharedAddsAreFinished(t *testing.T) {
	s := newScript(t)
	first, second := s.prepareFee(1, 100), s.prepareFee(2, 10)
	s.prepareFee(3, 1) // never decided
	second.decide(logentry.StatusApplied)
	first.decide(logentry.StatusApplied)
	s.expectFees("110", 0)
}

// A recovery keeps the records that the cluster has dropped. A decision that was refused for lack of them is refused again.
func TestRefusedSharedAddStaysRefused(t *testing.T) {
	s := newScript(t)
	slow := s.prepareFee(1, 100)
	s.prepareFee(2, 10).finish(logentry.StatusApplied)
	s.entry(0, logentry.Command{Step: logentry.Step{Kind: logentry.StepDropRecords}, DropRecords: []base.RequestID{{2}}})
	slow.finish(logentry.StatusExpired)
	s.prepareFee(3, 1).finish(logentry.StatusApplied)
	s.expectFees("11", 0)
}

// The anchor's data already have a sum that includes an add which is rolled back. It cannot be computed again, so it is reported.
func TestOutdatedSharedAddIsReported(t *testing.T) {
	s := newScript(t)
	at := s.entry(1, logentry.Command{Step: txnStep(logentry.StepPrepare, 1, 2, 0), Writes: []base.Write{testkit.Add("fees", 100)}})[0].Version
	at = s.entry(2, logentry.Command{Step: txnStep(logentry.StepDecide, 1, 2, at, 1, 2)})[0].Version
	s.entry(1, logentry.Command{Step: txnStep(logentry.StepCommit, 1, 2, at)})
	s.prepareFee(2, 10).finish(logentry.StatusApplied)
	s.data[0] = len(s.logs[0])
	if _, report := s.recovered(); report.Undone != 1 || len(report.Torn) != 1 {
		t.Errorf("undone %d, torn %v", report.Undone, report.Torn)
	}
}
