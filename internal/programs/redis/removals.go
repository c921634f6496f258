package redis

import (
	"errors"
	"slices"
	"strconv"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// A removal of at least minRebuilt elements copies the remaining ones instead, if they are rebuildRatio times fewer.
	minRebuilt   = 1000
	rebuildRatio = 4
	// maxPartElements is the most that one part of a removal takes. Each element of a sorted set can change a page.
	maxPartElements = 4096
)

// span is the ranks in [from, to).
type span struct{ from, to int }

// removeRange deletes the ranks in [from, to), or the first of them that fit the current part. It returns how many.
func (t *txn) removeRange(o *opened, from, to int) (removed int) {
	if t.rebuild(o, span{0, from}, span{to, o.Len()}) {
		return to - from
	}
	removed = t.limitPart(to - from)
	o.RemoveRange(from, from+removed)
	return removed
}

// rebuild replaces a collection with the given ranks if those are few, and reports whether it did. That
// reads none of the other pages, and leaves them to the sweeper.
func (t *txn) rebuild(o *opened, kept ...span) bool {
	remaining := 0
	for _, s := range kept {
		remaining += s.to - s.from
	}
	removed := o.Len() - remaining
	cheaper := removed >= max(minRebuilt, rebuildRatio*remaining) && t.part == nil
	if removed == 0 || o.Err() != nil {
		return false
	}
	if remaining > 0 && !cheaper {
		return false
	}
	rest := t.newCollection(o.Kind())
	if o.Kind() == collection.Stream {
		rest.SetStream(o.Stream())
	}
	for _, s := range kept {
		for e := range o.Range(s.from, s.to, false) {
			if t.holdPages(2 * (len(e.Value) + itemOverhead)); t.err != nil {
				return true
			}
			if o.Kind() == collection.List {
				rest.Insert(rest.Len(), e.Value)
			} else {
				rest.Add(e)
			}
		}
	}
	if o.Err() == nil { // otherwise closing it reports the error
		o.Collection = rest
	}
	return true
}

// removalPart is the state of a removal that takes several transactions.
type removalPart struct {
	limit int // of elements

	// These are the result of the latest run.
	more    bool      // the limit has cut it short
	removed int       // elements
	numbers arguments // replace those after the key for the next part, if not nil
	command arguments // the next part without its key, if it is another command
}

// limitPart returns how many of n elements the command may remove now.
func (t *txn) limitPart(n int) int {
	p := t.part
	if p == nil {
		return n
	}
	allowed := min(n, p.limit-p.removed)
	p.removed += allowed
	p.more = p.more || allowed < n
	return allowed
}

// continueWith sets the arguments after the key with which the next part removes the rest.
func (t *txn) continueWith(numbers ...int64) {
	if t.part == nil {
		return
	}
	for _, n := range numbers {
		t.part.numbers = append(t.part.numbers, strconv.AppendInt(nil, n, 10))
	}
}

// continueAs sets the command with which the next part removes the rest. The words leave out the key.
func (t *txn) continueAs(words ...string) {
	for _, word := range words {
		t.part.command = append(t.part.command, []byte(word))
	}
}

// afterRemoval returns an index that points where it did, once elements on one side of it have been removed.
func afterRemoval(index int64, before, after int) int64 {
	if index < 0 {
		return index + int64(after)
	}
	return index - int64(before)
}

// removeInParts executes a removal that is too large for one transaction. Each part is a command of the same kind,
// except that an XADD continues as XTRIM.
func (c *conn) removeInParts(k *call) error {
	cmd, args, removed := k.cmd, slices.Clone(k.args), 0
	var first proto.Value // the reply of the first part
	for limit := maxPartElements; ; {
		part := &removalPart{limit: limit}
		calls := []call{{cmd: cmd, db: k.db, args: args, from: c, part: part}}
		c.work.Release()
		err := c.transact(calls, true)
		if tooMuch(err) && part.removed > 1 {
			limit = part.removed / 2
			continue
		}
		if err != nil && cmd != k.cmd {
			k.reply = proto.Errorf("APPLIED the entry %s was added, so do not retry it; the stream is trimmed only in part: %s", first.Text, c.s.errorReply(err).Text)
			return nil
		}
		if err != nil {
			return c.failedInParts(k, err, "elements", removed)
		}
		if removed == 0 {
			first = calls[0].reply
		}
		removed += max(part.removed, int(calls[0].reply.Int))
		copy(args[2:], part.numbers)
		if part.command != nil {
			cmd, args = lookup(c.s.commands, part.command[0]), slices.Insert(part.command, 1, args[1])
		}
		if !part.more {
			k.reply = calls[0].reply
			if cmd != k.cmd {
				k.reply = first
			}
			if k.reply.Kind == proto.KindInt {
				k.reply = proto.Int(removed)
			}
			return nil
		}
	}
}

// tooMuch reports whether a smaller command might succeed where one has failed with err.
func tooMuch(err error) bool { return errors.Is(err, cache.ErrTooLarge) || errors.Is(err, errTooSlow) }

// failedInParts returns err, unless that would claim that nothing was applied. Then it sets the reply.
func (c *conn) failedInParts(k *call, err error, what string, deleted int) error {
	if deleted == 0 || mayBeApplied(err) {
		return err
	}
	k.reply = proto.Errorf("ERR deleted %d %s and then failed: %s", deleted, what, c.s.errorReply(err).Text)
	return nil
}
