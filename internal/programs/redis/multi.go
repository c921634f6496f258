package redis

import (
	"bytes"
	"strings"

	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// multi is a transaction from MULTI until its EXEC has been answered.
type multi struct {
	queued  []call
	flags   flags        // of all queued commands
	memory  memory.Claim // of the queued commands
	failed  bool         // a command was refused, so EXEC will be too
	starved bool         // it was refused for lack of memory
	watched watchSet

	publishes bool // a PUBLISH is queued

	lastSelect arguments // nil if no SELECT is queued
	endDB      database  // after the queued commands have run
}

func (c *conn) beginMulti(arguments) proto.Value {
	if c.multi != nil {
		return proto.Error("ERR MULTI calls can not be nested")
	}
	c.multi = &multi{flags: readsMany, memory: c.account.NewClaim()}
	return proto.OK()
}

func (c *conn) queue(cmd *command, args arguments) proto.Value {
	const callOverhead, argOverhead = 256, 32
	m, size := c.multi, callOverhead
	for _, arg := range args {
		size += len(arg) + argOverhead
	}
	if m.starved { // so that the rest of its commands do not wait too
		return c.s.errorReply(memory.ErrTimeout)
	}
	if refusal := c.hold(&m.memory, size); refusal.IsError() {
		m.failed = true
		m.starved = strings.HasPrefix(refusal.Text, "OOM")
		if m.starved { // others wait for this memory
			m.queued = nil
			m.memory.Release()
		}
		return refusal
	}
	copied := cloneArguments(args)
	if cmd.name == "select" {
		m.lastSelect = copied
	}
	m.publishes = m.publishes || cmd.name == "publish"
	m.queued, m.flags = append(m.queued, call{cmd: cmd, args: copied, db: c.db}), m.flags|cmd.flags
	return proto.Status("QUEUED")
}

func cloneArguments(args arguments) arguments {
	copied := make(arguments, len(args))
	for i, arg := range args {
		copied[i] = bytes.Clone(arg)
	}
	return copied
}

// exec adds the transaction to the pipeline.
func (c *conn) exec(args arguments) (none proto.Value) {
	switch m := c.multi; {
	case m == nil:
		c.answer(proto.Error("ERR EXEC without MULTI"))
	case m.failed:
		c.db.refuseSelect(m.lastSelect)
		c.endMulti()
		c.answer(proto.Error("EXECABORT Transaction discarded because of previous errors."))
	default:
		c.multi, m.watched, c.watched = nil, c.watched, watchSet{memory: c.account.NewClaim()}
		c.enqueue(c.s.commands["exec"], args, m)
		if m.lastSelect != nil { // the result decides the database of the next command
			c.drain()
		}
	}
	return none
}

// run executes the queued data commands, unless a watched key has changed.
func (m *multi) run(t *txn) proto.Value {
	if m.watched.changed(t) {
		return proto.NullArray()
	}
	results := make([]proto.Value, len(m.queued))
	for i, k := range m.queued {
		if i%maxPrefetched == 0 {
			t.prefetchQueued(m.queued[i:min(i+maxPrefetched, len(m.queued))])
		}
		if k.cmd.run != nil && t.err == nil {
			results[i] = t.execute(k.cmd, k.args)
		}
	}
	m.endDB = t.db
	return proto.Array(results...)
}

// finishExec executes the queued commands that touch no data, once the others have committed.
func (c *conn) finishExec(k *call) {
	if k.reply.IsError() {
		c.db.refuseSelect(k.multi.lastSelect)
	} else if k.multi.lastSelect != nil && len(k.reply.Items) > 0 {
		c.db = k.multi.endDB
	}
	t := txn{budget: maxReplyBytes}
	for i := range k.reply.Items {
		switch queued := k.multi.queued[i]; {
		case queued.cmd.local == nil:
		case queued.cmd.name == "unwatch": // EXEC has done that
			k.reply.Items[i] = proto.OK()
		case t.err != nil:
			k.reply.Items[i] = c.s.errorReply(t.err)
		default:
			k.reply.Items[i] = queued.cmd.local(c, queued.args)
			t.charge(len(k.reply.Items[i].Text) + 16*itemOverhead*len(k.reply.Items[i].Items))
		}
	}
}

func (m *multi) release() {
	m.memory.Release()
	m.watched.memory.Release()
}

// endMulti drops the open transaction and the watches.
func (c *conn) endMulti() {
	if c.multi != nil {
		c.multi.release()
	}
	c.watched.memory.Release()
	c.multi, c.watched = nil, watchSet{memory: c.account.NewClaim()}
}

func (c *conn) discard(arguments) proto.Value {
	if c.multi == nil {
		return proto.Error("ERR DISCARD without MULTI")
	}
	c.endMulti()
	return proto.OK()
}
