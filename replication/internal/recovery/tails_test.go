package recovery

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// tail writes the logs of a world by hand. The data have nothing of them.
type tail struct{ *world }

func newTail(t *testing.T, layout ...[]base.ShardID) tail {
	if layout == nil {
		layout = [][]base.ShardID{{0}, {1}, {2}}
	}
	return tail{newWorld(t, testkit.NewRand(1), layout...)}
}

func (w tail) send(id base.ShardID, cmd logentry.Command) logentry.Result {
	w.now += 100
	return w.placed([]logentry.Place{{Shard: id}}, cmd)
}

func (w tail) acked(id base.ShardID, cmd logentry.Command) base.Version {
	w.t.Helper()
	res := w.send(id, cmd)
	if res.Status != logentry.StatusApplied {
		w.t.Fatalf("in the cluster: %+v", res)
	}
	return res.Version
}

// decide prepares and decides a transaction, whose anchor is the first shard, and returns its commit. It reads a key on one shard.
func (w tail) decide(on base.ShardID, read base.Key, shards ...base.ShardID) logentry.Command {
	n := len(w.marks)
	w.marks = append(w.marks, shards)
	step := logentry.Step{Kind: logentry.StepPrepare, Owner: logentry.Owner{Txn: base.NewRequestID(), Anchor: shards[0], Deadline: w.now + 1000}}
	for i, shard := range slices.Backward(shards) {
		if i == 0 {
			step.Kind, step.Shards = logentry.StepDecide, shards
		}
		cmd := logentry.Command{Step: step, Writes: []base.Write{{Key: markKey(n), Value: money(n)}}}
		if shard == on {
			cmd.Reads = []logentry.Read{{Key: read, Version: w.seen(on, read)}}
		}
		step.At = w.acked(shard, cmd)
	}
	w.log[len(w.log)-1].txns = []int{n}
	step.Kind = logentry.StepCommit
	return logentry.Command{Step: step}
}

func (w tail) commit(on base.ShardID, read base.Key, shards ...base.ShardID) logentry.Owner {
	commit := w.decide(on, read, shards...)
	for _, id := range shards[1:] {
		w.acked(id, commit)
		w.log[len(w.log)-1].txns = []int{len(w.marks) - 1}
	}
	return commit.Step.Owner
}

// recoverWithout recovers from all logs, but those of some shards end with their first entry.
func (w tail) recoverWithout(lost ...base.ShardID) {
	last := map[base.GroupID]int{}
	for _, g := range w.of {
		last[g.ID()] = len(w.log)
	}
	for _, id := range lost {
		last[w.of[id].ID()] = w.groups
	}
	w.check(nil, last, false)
}

var unread = base.K("unread", "")

func putQuiet(value string) []base.Write {
	return []base.Write{{Key: quietKey(0), Value: []byte(value)}}
}

// The anchor refuses a decision that rests on a transaction which is rolled back, and is sealed before the other shard comes to the commit.
func TestRefusedDecisionOfASealedAnchor(t *testing.T) {
	w := newTail(t)
	w.commit(1, unread, 2, 0, 1)
	first, second := w.decide(1, markKey(0), 0, 1), w.decide(0, markKey(0), 0, 1)
	w.acked(1, first)
	w.acked(1, second)
	w.acked(0, logentry.Command{Step: logentry.Step{Kind: logentry.StepSeal, At: 1}})
	w.recoverWithout(2)
}

// A participant is in the group of the anchor, and its prepare in the same batch as the decision.
func TestPrepareInTheGroupOfTheAnchor(t *testing.T) {
	w := newTail(t, []base.ShardID{2}, []base.ShardID{0, 1})
	w.commit(0, unread, 0, 1, 2)
	w.recoverWithout(2)
}

// A node has met an overdue lock, and asks the anchor after the record was dropped. That uses up a version. No entry is lost.
func TestExpireBehindTheDropOfTheRecord(t *testing.T) {
	for _, next := range []string{"write", "transactions"} {
		t.Run(next, func(t *testing.T) {
			w := newTail(t)
			owner := w.commit(0, unread, 0, 1)
			w.acked(0, logentry.Command{Step: logentry.Step{Kind: logentry.StepDropRecords}, DropRecords: []base.RequestID{owner.Txn}})
			w.now = owner.Deadline + 100
			v := w.placed(make([]logentry.Place, 2), logentry.Command{Step: logentry.Step{Kind: logentry.StepExpire, Owner: owner}}, logentry.Command{Writes: putQuiet("1")}).Version
			if next == "write" {
				w.acked(0, logentry.Command{Reads: []logentry.Read{{Key: quietKey(0), Version: v}}, Writes: putQuiet("2")})
			} else {
				w.commit(0, quietKey(0), 1, 0)
				w.commit(0, unread, 1, 0)
			}
			w.recoverWithout()
		})
	}
}

// A write has found a key in its last microsecond.
func TestSecondPassJudgesExpiryAsBefore(t *testing.T) {
	w := newTail(t)
	w.commit(0, unread, 0, 2)
	v := w.acked(1, logentry.Command{Writes: []base.Write{{Key: quietKey(0), Value: []byte("1"), TTL: 1000}}})
	w.acked(1, logentry.Command{Stamp: v, Reads: []logentry.Read{{Key: quietKey(0), Version: v}}, Writes: putQuiet("2")})
	w.recoverWithout(2)
}

// Refusals are no transactions that were taken back.
func TestUndoneWithoutRefusals(t *testing.T) {
	w := newTail(t, []base.ShardID{0, 1}, []base.ShardID{2})
	w.commit(0, unread, 0, 2)
	for range 3 {
		w.send(0, logentry.Command{Request: base.NewRequestID(), Step: logentry.Step{Kind: logentry.StepRefuse}})
	}
	w.recoverWithout(2)
}

// A transaction was acknowledged with its decision, which is refused now. No log has its commit.
func TestUndoneWithoutACommit(t *testing.T) {
	w := newTail(t)
	w.commit(0, unread, 0, 2)
	w.decide(0, markKey(0), 0, 1)
	w.recoverWithout(2)
}

// A sealed anchor has refused to drop a record, so a late question has found it, and has used up no version. No entry is lost.
func TestExpireBehindARefusedDrop(t *testing.T) {
	w := newTail(t)
	owner := w.commit(0, unread, 0, 1)
	w.giveUp(func() {
		w.send(0, logentry.Command{Step: logentry.Step{Kind: logentry.StepDropRecords}, DropRecords: []base.RequestID{owner.Txn}})
	})
	w.now = owner.Deadline + 100
	v := w.placed(make([]logentry.Place, 2), logentry.Command{Step: logentry.Step{Kind: logentry.StepExpire, Owner: owner}}, logentry.Command{Writes: putQuiet("1")}).Version
	w.acked(0, logentry.Command{Reads: []logentry.Read{{Key: quietKey(0), Version: v}}, Writes: putQuiet("2")})
	w.recoverWithout()
}

// The data of the anchor have dropped the record, and the decision is further back than lookBack reads. A participant has lost its commit.
func TestDecisionBeyondLookBack(t *testing.T) {
	for name, shards := range map[string][]base.ShardID{"the drop tells": {0, 2}, "another commit tells": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			w := newTail(t)
			owner, fs, anchor := w.commit(0, unread, shards...), vfs.NewMem(), w.of[0].ID()
			last := map[base.GroupID]int{w.of[2].ID(): len(w.log) - 1, w.of[1].ID(): len(w.log)}
			w.ended[0] = slices.Repeat([]int{len(w.log) - 1}, len(shards))
			fill := func(entries int) {
				for range entries {
					w.acked(0, logentry.Command{Writes: putQuiet("1")})
				}
			}
			fill(lookBackEntries * (3 - len(shards)))
			w.acked(0, logentry.Command{Step: logentry.Step{Kind: logentry.StepDropRecords}, DropRecords: []base.RequestID{owner.Txn}})
			fill(lookBackEntries * (len(shards) - 2))
			data := map[base.GroupID]int{anchor: len(w.log)}
			fill(1)
			w.leave(fs, "/a", data, map[base.GroupID]int{anchor: len(w.log)})
			w.leave(fs, "/b", nil, last)
			last[anchor] = len(w.log)
			w.checkDirs(fs, []string{"/a", "/b"}, last, true)
		})
	}
}
