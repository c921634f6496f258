package recovery

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// A commit that is refused or rolled back has released its claim all the same. The deposit that has waited for the claim is kept.
func TestWriteBehindAClaimIsKept(t *testing.T) {
	const anchor, other, deposit = 0, 1, 7
	for _, fate := range []string{"refused", "rolled back"} {
		b := newBank(t, testkit.Rand(t))
		var data, last [bankShards]int
		for i := range data {
			data[i] = len(b.logs[i])
		}
		step := func(kind logentry.StepKind, txn byte) logentry.Step {
			return logentry.Step{Kind: kind, Owner: logentry.Owner{Txn: base.RequestID{txn}, Anchor: anchor, Deadline: b.now + 1e9}}
		}
		put := func(account, balance int) []base.Write {
			return []base.Write{{Key: accountKey(account), Value: money(balance)}}
		}
		claim, decide := step(logentry.StepLockReads, 1), step(logentry.StepDecide, 2)
		b.propose(anchor, logentry.Command{Step: claim, Writes: []base.Write{{Kind: base.WriteCheck, Key: accountKey(anchor)}}})
		decide.At = b.propose(other, logentry.Command{Step: step(logentry.StepPrepare, 2), Writes: put(other, opening+1)}).Version
		decide.Shards = []base.ShardID{anchor, other}
		transfer := logentry.Command{Step: decide, Writes: put(anchor+bankShards, opening-1)}
		if fate == "refused" {
			b.propose(anchor, logentry.Command{Claim: claim.Txn, Reads: []logentry.Read{{Key: accountKey(anchor)}}, Writes: put(anchor, 0)})
		} else {
			transfer.Claim = claim.Txn
		}
		b.propose(anchor, transfer)
		if res := b.propose(anchor, logentry.Command{Writes: put(anchor, opening+deposit)}); res.Status != logentry.StatusApplied {
			t.Fatalf("%s: the deposit: %+v", fate, res)
		}
		last = data // the prepare is lost
		last[anchor] = len(b.logs[anchor])
		fs := vfs.NewMem()
		b.leave(fs, "/left", data, last)
		_ = b.store.Close()
		report, err := Run(testkit.Context(t), Config{
			Store: storage.Config{Dir: "/new", FS: fs, DiskReserveBytes: -1, MemTableBytes: 1 << 20}, From: []string{"/left"}, RaftDir: "raft",
		})
		if err != nil {
			t.Fatal(err)
		}
		if sum := total(t, fs, "/new"); sum != accounts*opening+deposit || report.Undone != 1 {
			t.Errorf("%s: %d instead of %d; %+v", fate, sum, accounts*opening+deposit, report)
		}
	}
}
