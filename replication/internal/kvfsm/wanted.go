package kvfsm

import (
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// manyWrites is the number of keys from which a command is unlikely to find all of them unlocked at the same time.
const manyWrites = 8

// wanted is the access to a key range on one shard that a refused command needs. Commands with equal values count as one waiter.
type wanted struct {
	shard  base.ShardID
	keys   base.Range
	access access
	// between means that keys spans from the first key of a large command to its last. It is used only while claims block the
	// command. Claims last so long that one of its keys could always be claimed. And the command meets a claim on any single key
	// so rarely that a waiter for just that key would be forgotten in between.
	between bool
	by      commandClass
}

// access is a way to use a key. Reads are compatible with each other, and so are shared adds.
type access uint8

const (
	toRead access = iota
	toAdd
	toWrite
)

// commandClass distinguishes small transactions, large batches, Views, claims and commands within one group.
type commandClass struct {
	step         logentry.StepKind
	writes, many bool
}

// wants yields the accesses for which a command may have to wait. size is the result of sizeOf. The reads of a committing
// transaction are left out, because those keys will usually have changed by the time their locks are released.
func wants(shard base.ShardID, cmd *logentry.Command, size int) iter.Seq[wanted] {
	class := commandClass{cmd.Step.Kind, len(cmd.Writes) > 0, len(cmd.Writes) >= manyWrites}
	want := func(keys base.Range, a access) wanted { return wanted{shard: shard, keys: keys, access: a, by: class} }
	return func(yield func(wanted) bool) {
		for i := range preparedWrites(cmd) {
			if w := &cmd.Writes[i]; !yield(want(base.OneKey(w.Key), accessOf(cmd, w))) {
				return
			}
		}
		locksReads := cmd.Step.Kind == logentry.StepLockReads
		for i := 0; locksReads && i < len(cmd.Reads); i++ {
			if !yield(want(base.OneKey(cmd.Reads[i].Key), toRead)) {
				return
			}
		}
		waitsForRanges := locksReads || cmd.Step.Deadline == 0 || cmd.Guards != nil
		if waitsForRanges {
			for r := range cmd.LockedRanges() {
				if !yield(want(r, toRead)) {
					return
				}
			}
		}
		if cmd.Step.Kind.DeletesRange() {
			yield(want(cmd.Range, toWrite))
		} else if span, many := spanOf(cmd, size); many {
			yield(wanted{shard: shard, keys: span, between: true, by: class})
		}
	}
}

func accessOf(cmd *logentry.Command, w *base.Write) access {
	switch {
	case cmd.ChecksOnly(w):
		return toRead
	case cmd.Shares(w.Key):
		return toAdd
	}
	return toWrite
}

// spanOf returns the range from the first key of a command to its last, if it needs many keys; size counts those of other shards too.
func spanOf(cmd *logentry.Command, size int) (span base.Range, many bool) {
	if max(size, len(cmd.Reads), len(cmd.Writes)) < manyWrites {
		return span, false
	}
	keys := make([]base.Key, 0, len(cmd.Reads)+len(cmd.Writes))
	for i := range cmd.Reads {
		keys = append(keys, cmd.Reads[i].Key)
	}
	for i := range cmd.Writes {
		keys = append(keys, cmd.Writes[i].Key)
	}
	if len(keys) == 0 {
		return span, false
	}
	span = base.OneKey(slices.MaxFunc(keys, base.Key.Compare))
	span.Start = slices.MinFunc(keys, base.Key.Compare)
	return span, true
}

// sizeOf returns how many keys a command needs unlocked at the same moment, given the number of writes in its transaction. It
// returns 0 for a step of a two-phase commit.
func sizeOf(cmd *logentry.Command, writes int) int {
	if cmd.Step.Deadline != 0 {
		return 0
	}
	return max(writes, 1)
}

// conflictsWith reports whether the locks of a command would block the wanted access.
func (w wanted) conflictsWith(cmd *logentry.Command) bool {
	switch {
	case w.access == toRead:
		return slices.ContainsFunc(cmd.Writes, func(write base.Write) bool { return w.keys.Contains(write.Key) && !cmd.ChecksOnly(&write) })
	case w.access == toAdd && cmd.Shares(w.keys.Start):
		return false
	}
	return (&txnLocks{cmd: cmd}).touches(w.keys)
}

// denies reports whether existing locks block the wanted access. An add is not blocked by shared adds with another anchor,
// because it will adopt that anchor.
func (l *lockTable) denies(w wanted) bool {
	if key := w.keys.Start; w.keys == base.OneKey(key) {
		added, read := w.access != toAdd && len(l.sharers[key]) > 0, w.access != toRead && l.reads(key)
		return l.writers[key] != nil || added || read
	}
	for _, t := range l.byTxn {
		if w.conflictsWith(t.cmd) {
			return true
		}
	}
	return false
}

// hasPreparedWriter reports whether a prepare holds the exclusive lock of a key.
func (l *lockTable) hasPreparedWriter(key base.Key) bool {
	writer := l.writers[key]
	return writer != nil && !writer.isClaim()
}
