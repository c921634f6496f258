package redis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// maxGroup bounds the commands that share a transaction.
	maxGroup = 128
	// maxGroupBytes and maxGroupTime bound what a group reads and how long it computes. Beyond
	// them grouping gains nothing, and the commands run one by one.
	maxGroupBytes = 8 << 20
	maxGroupTime  = 250 * time.Millisecond
)

// call is a command that waits for its transaction, or a reply that waits for its turn.
type call struct {
	cmd   *command // nil if reply is final
	args  arguments
	db    database
	multi *multi // of an EXEC
	from  *conn
	reply proto.Value
	put   blindPut // see parsePut

	filled    []string        // see txn.filled
	appended  []string        // see txn.appended
	positions []collection.ID // of an XREAD that has found nothing

	// These are set in the first call of a transaction during runGrouped.
	mayRegroup bool
	groupedBy  []keyHash

	// These are for a call that is too large for one transaction.
	oversized string                // the collection that has made the latest run exceed the limit of writes
	staged    map[string]*stagedKey // by primary
	part      *removalPart
	bulk      bool // see errNeedsBulk
}

// large reports whether a call gets more time, and shares its transaction with no other.
func (k *call) large() bool { return k.staged != nil || k.part != nil || k.bulk }

func (k *call) flags() flags {
	switch {
	case k.multi != nil:
		return k.multi.flags
	case k.cmd != nil:
		return k.cmd.flags
	}
	return 0
}

// dispatch handles one command. Data commands are collected in c.pending and executed by drain.
func (c *conn) dispatch(args arguments) {
	cmd := lookup(c.table(), args[0])
	if cmd == nil && isHTTP(args[0]) {
		c.s.log.Warn("closing a Redis connection that sent an HTTP request", "client", c.nc.RemoteAddr())
		c.quit = true // drain drops the pending commands
		return
	}
	if refusal := c.refuse(cmd, args); refusal.IsError() {
		if c.multi != nil {
			c.multi.failed = true
		}
		c.noteRefusal(cmd, args)
		c.answer(refusal)
		return
	}
	cmd.stats.calls.Add(1)
	c.caughtUp = c.caughtUp && cmd.is(subscribed)
	switch {
	case c.multi != nil && !cmd.is(controls):
		c.answer(c.queue(cmd, args))
	case cmd.name == "ping" && c.subscribedRESP2():
		c.answer(c.ping(args))
	case cmd.name == "select": // pending commands keep their database
		c.answer(cmd.stats.countFailure(c.s.selectDatabase(&c.db, args)))
	case cmd.blocks(args):
		c.drain()
		c.runBlocking(cmd, args)
	case cmd.is(alone):
		c.drain()
		c.enqueue(cmd, args, nil)
		c.drain()
	case cmd.run != nil:
		c.enqueue(cmd, args, nil)
	case cmd.name == "multi": // it joins the pipeline, like the rest of its transaction
		c.answer(cmd.local(c, args))
	case cmd.name == "exec":
		cmd.local(c, args)
	default:
		if c.drain(); c.quit {
			return
		}
		began := time.Now()
		reply := cmd.stats.countFailure(cmd.local(c, args))
		cmd.stats.nanoseconds.Add(int64(time.Since(began)))
		if !cmd.is(replies) || reply.IsError() {
			c.emit(reply)
		}
		c.work.Release()
	}
}

// refuse returns an error reply if the command cannot run in the connection's state.
func (c *conn) refuse(cmd *command, args arguments) proto.Value {
	switch {
	case cmd == nil:
		return unknownCommand(args)
	case !cmd.accepts(args):
		return wrongArity(cmd.name)
	case c.store == nil && !cmd.is(anonymous):
		return proto.Error(errNoAuth)
	case c.multi != nil && cmd.is(noMulti):
		return proto.Error("ERR Command not allowed inside a transaction")
	case c.subscribedRESP2() && !cmd.is(subscribed):
		return proto.Errorf("ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context", cmd.name)
	}
	if refusal := c.s.checkDatabase(c.db); refusal != "" && cmd.needsDatabase() && c.multi == nil {
		return proto.Error(refusal)
	}
	return proto.Value{}
}

// noteRefusal records that a command, which is nil if unknown, was not executed.
func (c *conn) noteRefusal(cmd *command, args arguments) {
	if cmd == nil {
		return
	}
	cmd.stats.rejected.Add(1)
	if cmd.name == "select" {
		c.db.refuseSelect(args)
	}
}

// answer sends a reply after those of the pending commands.
func (c *conn) answer(reply proto.Value) {
	if len(c.pending) == 0 {
		c.emit(reply)
	} else {
		c.addCall().reply = reply
		c.drainIfFull()
	}
}

// enqueue adds a command to the pending ones. Only an EXEC has m.
func (c *conn) enqueue(cmd *command, args arguments, m *multi) {
	k := c.addCall()
	k.cmd, k.args, k.multi = cmd, args, m
	c.drainIfFull()
}

// addCall appends a call to be filled in place, because it is large. drain has left the spare capacity empty.
func (c *conn) addCall() *call {
	n := len(c.pending)
	c.pending = slices.Grow(c.pending, 1)[:n+1]
	k := &c.pending[n]
	k.db, k.from = c.db, c
	return k
}

func (c *conn) drainIfFull() {
	if len(c.pending) >= maxGroup {
		c.drain()
	}
}

// drain executes the pending commands and encodes their replies.
func (c *conn) drain() {
	calls := c.pending
	if len(calls) == 0 {
		return
	}
	began := time.Since(c.s.started) // cheaper than time.Now
	var err error
	if !c.quit {
		calls, err = c.execute(calls)
	}
	// After a refusal the commands run one by one. After a timeout they would only wait again.
	retry := err != nil && len(c.pending) > 1 && !mayBeApplied(err) && !unavailable(err)
	for i := range calls {
		k := &calls[i]
		if retry && k.cmd != nil && !c.quit {
			c.work.Release()
			err = c.runAlone(calls[i:i+1], false)
			if retry = !unavailable(err); mayBeApplied(err) {
				c.finish(k, err)
				retry, err = false, errSkipped
				continue
			}
		}
		c.finish(k, err)
	}
	c.work.Release()
	shareTime(c.pending, time.Since(c.s.started)-began)
	if clear(c.pending); cap(c.pending) > maxGroup/4 && len(c.pending) == 1 {
		c.pending = nil // the burst is over
	}
	c.pending = c.pending[:0]
}

// execute runs calls in the cheapest way that suits all of them. It returns those whose replies have yet to be encoded.
func (c *conn) execute(calls []call) ([]call, error) {
	if handled, err := c.runBatched(calls); handled {
		return calls, err
	}
	switch {
	case len(calls) == 1:
		return calls, c.runAlone(calls, true)
	case allPlainGets(calls):
		return c.runGets(calls)
	}
	return calls, c.transact(calls, true)
}

func allPlainGets(calls []call) bool {
	for i := range calls {
		if !calls[i].isPlainGet() {
			return false
		}
	}
	return true
}

// finish encodes the reply of a call whose transaction ended with err.
func (c *conn) finish(k *call, err error) {
	if k.cmd != nil && err != nil {
		k.reply = c.s.errorReply(err)
	}
	if k.cmd != nil && err != nil && overLimit(err) {
		k.reply.Text += k.remedy(err)
		c.noteOverLimit(k)
	}
	if k.multi != nil {
		defer k.multi.release()
		c.finishExec(k)
	}
	if k.cmd != nil {
		k.cmd.stats.countFailure(k.reply)
	}
	c.emit(k.reply)
	k.reply = proto.Value{}
}

func (k *call) isPlainGet() bool {
	return k.cmd != nil && k.cmd.name == "get" && k.db.accepts(k.args[1]) && len(k.args[1]) <= cache.MaxPrimaryBytes-maxPrefixBytes
}

// stringKey returns the item of the call's first key, which its database must accept.
func (k *call) stringKey() cache.Key { return cache.K(k.db.primary(k.args[1]), "") }

// stringKeys returns the stringKey of each call. Those of database 0 share one allocation.
func stringKeys(calls []call) []cache.Key {
	var all strings.Builder
	all.Grow(inputBytes(calls))
	keys := make([]cache.Key, len(calls))
	for i := range calls {
		k := &calls[i]
		if k.db != 0 {
			keys[i] = k.stringKey()
			continue
		}
		start := all.Len()
		all.Write(k.args[1])
		keys[i].Primary = all.String()[start:]
	}
	return keys
}

// runGets answers a pipeline of GETs. After an error it returns those that are left.
func (c *conn) runGets(calls []call) ([]call, error) {
	ctx := c.deadline.context(c.s)
	for items, err := range memory.Chunks(stringKeys(calls), direct{ctx, c.store}.MultiGet) {
		if err == nil {
			err = c.work.Set(valueBytes(items))
		}
		if err != nil || c.quit {
			return calls, err
		}
		hits := 0
		for i := range items {
			switch value := items[i].Value; {
			case items[i].Version == 0:
				c.emit(proto.Null())
				continue
			case collection.IsHeader(value):
				c.emit(calls[0].cmd.stats.countFailure(proto.Error(errWrongType)))
			default:
				c.emit(proto.Bulk(value))
			}
			hits++
		}
		c.s.stats.countLookups(hits, len(items)-hits)
		calls = calls[len(items):]
	}
	return nil, nil
}

func valueBytes(items []cache.Item) (sum int) {
	for i := range items {
		sum += len(items[i].Value)
	}
	return sum
}

// runAlone executes the only call in calls. With share it may join the calls of other connections.
func (c *conn) runAlone(calls []call, share bool) error {
	k := &calls[0]
	if k.multi == nil {
		if handled, err := c.runBlind(k); handled {
			return err
		}
	}
	err := c.transact(calls, share)
	if errors.Is(err, errNeedsBulk) {
		k.bulk = true
		c.work.Release()
		err = c.transact(calls, true)
	}
	if k.oversized != "" {
		err = c.runStaged(calls, err)
	}
	switch {
	case k.cmd.is(splits) && errors.Is(err, cache.ErrTooLarge):
		return c.runInParts(k)
	case k.cmd.is(trims) && tooMuch(err):
		return c.removeInParts(k)
	}
	return err
}

// transact is commitSharing that also serves the clients who wait for what the calls have added.
func (c *conn) transact(calls []call, share bool) error {
	err := c.commitSharing(calls, share)
	if err == nil {
		for i := range calls {
			c.s.blocked.wake(calls[i].appended)
		}
		c.s.serveBlocked(filledKeys(calls))
	}
	return err
}

// commitSharing executes calls atomically. With share they may join the calls of other connections.
func (c *conn) commitSharing(calls []call, share bool) error {
	if calls[0].bulk && combinedFlags(calls)&writes != 0 {
		defer c.s.bulkCalls.begin(lane{identity: c.identity}, groupingKeys(calls))()
	}
	return c.withMemory(func() error { return c.attemptSharing(calls, share) })
}

// attemptSharing is one attempt of commitSharing.
func (c *conn) attemptSharing(calls []call, share bool) error {
	var keys []keyHash
	if combinedFlags(calls)&writes != 0 {
		keys = groupingKeys(calls)
		if !calls[0].bulk {
			c.s.bulkCalls.await(lane{identity: c.identity}, keys)
		}
		// Most of what a large write needs is known. If that is not available, it must not begin, and fail the others of its group.
		if err := c.work.Add(writeCopies * inputBytes(calls)); err != nil {
			return err
		}
		c.work.Rewind()
	}
	if share {
		grouped, err := c.runGrouped(keys, calls)
		if !grouped || err == nil || mayBeApplied(err) || unavailable(err) {
			return err
		}
	}
	return c.commitOwn(calls)
}

// commitOwn executes calls that share their transaction with no other connection's.
func (c *conn) commitOwn(calls []call) error {
	if !calls[0].large() {
		return c.commit(c.deadline.context(c.s), calls)
	}
	timeout := c.s.largeTimeout()
	if calls[0].bulk && calls[0].staged == nil { // the leases of staged pages are shorter
		timeout = max(timeout, bulkTime)
	}
	ctx, cancel := context.WithTimeout(c.s.ctx, timeout)
	defer cancel()
	return c.commit(ctx, calls)
}

func combinedFlags(calls []call) (all flags) {
	for i := range calls {
		all |= calls[i].flags()
	}
	return all
}

// commit executes lists of calls in one transaction of the cheapest kind, and sets their replies.
func (c *conn) commit(ctx context.Context, lists ...[]call) error {
	var needs flags
	for _, calls := range lists {
		needs |= combinedFlags(calls)
	}
	grouped := len(lists) > 1 || len(lists[0]) > 1
	t, order := new(txn), publisher{order: &c.s.order}
	defer order.end()
	run := func(r reader, tx *cache.Tx) error {
		*t = txn{s: c.s, ctx: ctx, actor: c, session: c.session, r: r, tx: tx, internals: t.internals, budget: maxReplyBytes, pageMemory: &c.work}
		t.begin(lists)
		if err := t.runAll(lists, grouped); err != nil {
			return err
		}
		if err := order.secure(t); err != nil {
			return err
		}
		return t.storeStaged(c.store)
	}
	if needs&reads != 0 && grouped {
		needs |= readsMany
	}
	var err error
	for again := true; again; again = errors.Is(err, errOutOfOrder) {
		if err = order.begin(ctx); err == nil {
			err = c.runAs(ctx, needs, t, run)
		}
		if errors.Is(err, errOutOfOrder) {
			err = cmp.Or(regroup(lists, &order), err)
		}
	}
	lists[0][0].oversized = ""
	if t.overflowed && !grouped && errors.Is(err, cache.ErrTooLarge) {
		lists[0][0].oversized = t.largest.key
	}
	if err != nil {
		dropReplies(lists)
		return t.blameSize(err)
	}
	if err := c.s.shareCursors(ctx, t.cursors); err != nil {
		if needs&writes == 0 {
			return err
		}
		c.s.log.Warn("a Redis cursor was not stored after its transaction committed", "error", err)
	}
	c.s.stats.countLookups(t.hits, t.misses)
	t.sendMessages()
	return nil
}

// runAs calls run in the cheapest kind of transaction that commands with some flags can use. It sets t.internals first.
func (c *conn) runAs(ctx context.Context, needs flags, t *txn, run func(reader, *cache.Tx) error) error {
	if needs&writes != 0 {
		_, err := c.store.Update(ctx, func(tx *cache.Tx) error { return run(tx, tx) }, callopt.Internals(&t.internals))
		return err
	}
	if needs&readsMany == 0 {
		t.internals = nil
		if err := run(direct{ctx, c.store}, nil); !errors.Is(err, errNeedsSnapshot) {
			return err
		}
	}
	return c.store.View(ctx, func(tx *cache.Tx) error { return run(tx, nil) }, callopt.Internals(&t.internals))
}

// dropReplies frees the replies of a transaction that has failed, since its connections may now wait for memory.
func dropReplies(lists [][]call) {
	for _, calls := range lists {
		for i := range calls {
			if calls[i].cmd != nil {
				calls[i].reply = proto.Value{}
			}
		}
	}
}

// begin forgets what an earlier run of the calls has left.
func (t *txn) begin(lists [][]call) {
	for _, calls := range lists {
		for i := range calls {
			calls[i].from.work.Rewind()
		}
	}
	first := &lists[0][0]
	t.staged, t.part = first.staged, first.part
	if first.bulk {
		t.internals.AllowBulk()
	}
	for _, s := range t.staged {
		clear(s.pages)
	}
	if t.part != nil {
		*t.part = removalPart{limit: t.part.limit}
	}
}

func (t *txn) runAll(lists [][]call, grouped bool) error {
	var began time.Time
	if grouped {
		began, t.budget, t.grouped = time.Now(), maxGroupBytes, true
	}
	for _, calls := range lists {
		for i := range calls {
			k := &calls[i]
			t.call, t.db, t.now, t.steps = k, k.db, time.Time{}, 0
			keys, published := len(t.publisherKeys), len(t.published)
			t.actFor(k.from)
			k.filled, k.appended = nil, nil
			switch {
			case k.cmd == nil:
			case grouped && time.Since(began) > maxGroupTime:
				return errSlowGroup
			case k.multi != nil:
				k.reply = k.multi.run(t)
			default:
				k.reply = t.execute(k.cmd, k.args)
			}
			if t.err != nil {
				return t.err
			}
			if len(t.published) == published {
				t.publisherKeys = t.publisherKeys[:keys]
			}
		}
	}
	t.closeCollections()
	if t.err != nil {
		return t.err
	}
	return t.s.recordPaged(t.ctx, t.paged)
}

// runInParts executes a DEL, UNLINK, EXISTS or MGET that is too large for one transaction. It holds no replies while it waits for
// memory: a DEL has none, and a read starts again.
func (c *conn) runInParts(k *call) error {
	c.work.Release()
	if k.cmd.is(writes) {
		return c.eachPart(k, func(part []call) error {
			c.work.Release()
			return c.transact(part, false)
		})
	}
	return c.withMemory(func() error {
		return c.eachPart(k, func(part []call) error {
			err := c.commitOwn(part)
			if err == nil {
				c.work.Keep()
			}
			return err
		})
	})
}

// eachPart calls commit with parts of a call that are small enough, and joins their replies.
func (c *conn) eachPart(k *call, commit func(part []call) error) error {
	var total proto.Value
	keys, size, bytes := k.args[1:], min(len(k.args)/2, cache.HardMaxBatchOps/4), 0
	for len(keys) > 0 {
		size = max(min(size, len(keys)), 1)
		part := []call{{cmd: k.cmd, db: k.db, from: c, args: append(arguments{k.args[0]}, keys[:size]...)}}
		err := commit(part)
		if errors.Is(err, cache.ErrTooLarge) && size > 1 {
			size /= 2
			continue
		}
		if errors.Is(err, cache.ErrTooLarge) && k.cmd.is(writes) { // one large hash
			ctx, cancel := c.s.timeout()
			part[0].reply, err = proto.Int(1), c.store.DeleteRange(ctx, cache.Primary(k.db.primary(keys[0])))
			cancel()
		}
		reply := part[0].reply
		for i := range reply.Items {
			if bytes += len(reply.Items[i].Bytes) + itemOverhead; bytes > maxReplyBytes {
				return errReplyTooLarge
			}
		}
		if err != nil && k.cmd.is(writes) {
			return c.failedInParts(k, err, "keys", int(total.Int))
		} else if err != nil {
			return err
		}
		total.Kind, total.Int, total.Items = reply.Kind, total.Int+reply.Int, append(total.Items, reply.Items...)
		keys, size = keys[size:], size+size/4+1
	}
	k.reply = total
	return nil
}
