package redis

import (
	"context"
	"errors"
	"math"
	"os"
	"slices"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// The run functions of these commands never wait, which is their behavior in MULTI and scripts.
func blockingCommands() []command {
	many, two := keySpec{1, -2, 1}, keySpec{1, 2, 1}
	const list, sorted = collection.List, collection.SortedSet
	return []command{
		{name: "blpop", arity: -3, flags: writes, keys: many, awaits: list, run: popAny(list, front)},
		{name: "brpop", arity: -3, flags: writes, keys: many, awaits: list, run: popAny(list, back)},
		{name: "bzpopmin", arity: -3, flags: writes, keys: many, awaits: sorted, run: popAny(sorted, front)},
		{name: "bzpopmax", arity: -3, flags: writes, keys: many, awaits: sorted, run: popAny(sorted, back)},
		{name: "blmove", arity: 6, flags: writes, keys: two, awaits: list, run: blmove},
		{name: "brpoplpush", arity: 4, flags: writes, keys: two, awaits: list, run: blmove},
	}
}

// blocks reports whether a command waits if it finds nothing.
func (c *command) blocks(args arguments) bool {
	if c.awaits == collection.Stream {
		q, _ := parseStreamRead(args)
		return q.blocks
	}
	return c.awaits != 0
}

// timeout returns how long a blocking command waits. 0 means no limit.
func (k *call) timeout() time.Duration {
	if k.readsStreams() {
		q, _ := parseStreamRead(k.args)
		return q.timeout
	}
	timeout, _ := parseTimeout(k.args)
	return timeout
}

// readsStreams distinguishes XREAD from the blocking commands that take an element, and so compete for it.
func (k *call) readsStreams() bool { return k.cmd.awaits == collection.Stream }

// parseTimeout parses the last argument of a blocking pop or move. 0 means no limit.
func parseTimeout(args arguments) (time.Duration, proto.Value) {
	seconds, _, ok := parseScore(args[len(args)-1])
	ms := math.Ceil(seconds * 1000)
	switch {
	case !ok:
		return 0, proto.Error("ERR timeout is not a float or out of range")
	case ms < 0:
		return 0, proto.Error("ERR timeout is negative")
	case ms >= math.MaxInt64:
		return 0, proto.Error("ERR timeout is out of range")
	}
	return time.Duration(min(int64(ms), maxTTL.Milliseconds())) * time.Millisecond, proto.Value{}
}

func popAny(kind collection.Kind, at end) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		if _, refusal := parseTimeout(args); refusal.IsError() {
			return refusal
		}
		for _, primary := range args[1 : len(args)-1] {
			if o := t.open(primary, kind); o.Len() > 0 {
				return proto.Array(slices.Insert(t.pop(o, at, 1), 0, t.keyReply(primary))...)
			}
		}
		return proto.NullArray()
	}
}

func blmove(t *txn, args arguments) proto.Value {
	move := args[:len(args)-1]
	_, _, endsOK := parseEnds(move)
	if _, refusal := parseTimeout(args); endsOK && refusal.IsError() {
		return refusal
	}
	return lmove(t, move)
}

// foundNothing reports whether a blocking command has to wait.
func (k *call) foundNothing() bool {
	return k.reply.Kind == proto.KindNull || k.reply.Kind == proto.KindNullArray
}

// popsAnyKey distinguishes the blocking pops from the moves, whose second key is a destination.
func (k *call) popsAnyKey() bool { return k.cmd.keys.last < 0 }

// sources returns the distinct primaries that a blocking command waits for.
func (k *call) sources() (primaries []string) {
	keys := k.args[1:2]
	if k.popsAnyKey() || k.readsStreams() {
		at := k.cmd.keysIn(k.args)
		keys = k.args[at.first : at.last+1]
	}
	for _, key := range keys {
		if primary := k.db.primary(key); k.db.accepts(key) && storable(cache.K(primary, "")) {
			primaries = append(primaries, primary)
		}
	}
	slices.Sort(primaries)
	return slices.Compact(primaries)
}

// poppedFrom reports whether the reply of a blocking command may hold an element of a source.
func (k *call) poppedFrom(primary string) bool {
	if k.reply.IsError() || k.readsStreams() {
		return false
	}
	return !k.popsAnyKey() || k.foundNothing() || k.db.primary(k.reply.Items[0].Bytes) == primary
}

// runBlocking executes a blocking command outside MULTI. Earlier commands must have been answered.
func (c *conn) runBlocking(cmd *command, args arguments) {
	if c.quit {
		return
	}
	began := time.Now()
	calls := []call{{cmd: cmd, args: args, db: c.db, from: c}}
	k := &calls[0]
	sources := k.sources()
	if !k.readsStreams() {
		c.s.serveBlocked(sources) // those who came earlier go first
	}
	err := c.transact(calls, true)
	shareTime(calls, time.Since(began))
	if err == nil && k.foundNothing() {
		var deadline time.Time
		if timeout := k.timeout(); timeout > 0 {
			deadline = began.Add(timeout)
		}
		k.args = cloneArguments(args)
		k.pinPositions()
		k.reply = c.block(*k, sources, deadline)
	}
	c.finish(k, err)
	c.work.Release()
}

// block waits until the command has been served or has timed out. Otherwise it sets c.quit. It invalidates the arguments
// of all commands, so k must have its own.
func (c *conn) block(k call, sources []string, deadline time.Time) proto.Value {
	c.work.Release()
	c.flush()
	if c.quit {
		return proto.NullArray()
	}
	c.in.Trim()
	c.input.Shrink(max(c.input.Used()-c.in.Size(), 0))
	waiting, stop := untilDeadline(c.s.ctx, deadline)
	defer stop()
	b := &blockedClient{c: c, call: k, sources: sources, positions: k.readPositions(), memory: c.s.opts.Memory.NewClaim(), served: stop, turn: make(chan struct{}, 1)}
	_ = c.nc.SetReadDeadline(deadline) // first, since it would undo an interrupt
	if c.s.addBlocked(b) != nil {
		_ = c.nc.SetReadDeadline(time.Time{})
		return proto.Error("OOM clients are waiting for too many keys on this server")
	}
	connected := c.readWhileBlocked(waiting)
	b.done.Store(true)
	b.turn <- struct{}{} // a pop may be in progress
	reply, served := b.call.reply, !b.call.foundNothing()
	<-b.turn
	c.s.removeBlocked(b)
	_ = c.nc.SetReadDeadline(time.Time{})
	if served {
		return reply
	}
	c.quit = !connected || c.stopping()
	return proto.NullArray()
}

// untilDeadline returns a context that ends at the deadline, unless that is zero.
func untilDeadline(ctx context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	if deadline.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, deadline)
}

// readWhileBlocked buffers input until the read deadline or an interrupt, so that a closed connection is
// noticed at once. It reports whether the connection is still usable.
func (c *conn) readWhileBlocked(waiting context.Context) bool {
	for !c.stopping() && c.in.Buffered() < c.in.Limit {
		if c.reserveInput(waiting) != nil {
			return waiting.Err() != nil
		}
		if err := c.fill(c.holdsInput()); err != nil {
			return errors.Is(err, os.ErrDeadlineExceeded)
		}
	}
	return false
}

// filled notes that the command may have added elements to a key for which clients wait.
func (t *txn) filled(primary []byte) {
	if t.s.blocked.clients.Load() > 0 && len(t.call.filled) < maxGroupingKeys { // the watches cover further keys
		t.call.filled = append(t.call.filled, string(primary))
	}
}

// appended is filled for a stream. Readers take nothing away, so the reply does not wait for them.
func (t *txn) appended(primary []byte) {
	if t.s.blocked.clients.Load() > 0 && len(t.call.appended) < maxGroupingKeys {
		t.call.appended = append(t.call.appended, string(primary))
	}
}

func filledKeys(calls []call) (primaries []string) {
	for i := range calls {
		primaries = append(primaries, calls[i].filled...)
	}
	return primaries
}
