package redis

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// maxGroupingKeys bounds the keys of one transaction that hotKeys tracks, and with them the time
// for which it holds its mutex.
const maxGroupingKeys = 256

// maxGroupInput bounds the arguments of the connections that share a transaction. A larger group would be refused, and its
// members would then run separately and conflict.
const maxGroupInput = 4 << 20

// hotKeys lets transactions with a common key commit together. Separately they would
// conflict, and the key would take one transaction per disk sync.
//
// A transaction picks the one of its keys that the most others in progress use. If a group holds that
// key, the transaction waits in the key's queue. When the group is done, the first in the queue
// executes the calls of the next ones along with its own. A waiting transaction holds no key, so
// there is no deadlock. Grouping only saves work: isolation comes from the cache's transactions.
type hotKeys struct {
	mu   sync.Mutex
	keys map[hotKey]*keyState // has an entry while a transaction with the key waits or runs
}

type hotKey struct {
	lane lane
	key  keyHash
}

// lane is what connections must have in common to commit together.
type lane struct {
	identity string

	// These are set for a batch of SETs, see runBatched.
	batch     bool
	caller    string
	raftGroup int
}

type keyState struct {
	id     hotKey
	users  int
	holder *waiter   // executes the running group
	queue  []*waiter // empty without a holder; a connection waits at most once
}

type waiter struct {
	calls   []call
	bytes   int // of their arguments
	keys    []*keyState
	arrived time.Time
	wake    chan struct{}

	// Set before wake is closed.
	group []*waiter // non-nil if this waiter is to execute them
	err   error
}

// end wakes a waiter whose calls another connection has dealt with.
func (w *waiter) end(err error) {
	w.err = err
	close(w.wake)
}

// groupingKeys returns the keys by which calls can be grouped with those of other connections, in order.
func groupingKeys(calls []call) []keyHash {
	keys := appendGroupingKeys(nil, calls, false)
	slices.Sort(keys)
	return slices.Compact(keys)
}

// appendGroupingKeys takes every key with all. A transaction that publishes would otherwise wait for each by itself, see publishOrder.
func appendGroupingKeys(keys []keyHash, calls []call, all bool) []keyHash {
	for i := range calls {
		switch k := &calls[i]; {
		case k.multi != nil:
			keys = appendGroupingKeys(keys, k.multi.queued, k.multi.publishes)
		case k.cmd == nil:
		case all || len(keys) == 0 || k.readsAndWrites():
			at := k.keyPositions()
			for j := at.first; j > 0 && j <= at.last && len(keys) < maxGroupingKeys; j += at.step {
				key := k.args[j]
				keys = append(keys, hashOf(k.db.primary(key[:min(len(key), cache.MaxPrimaryBytes)])))
			}
		}
	}
	return keys
}

// readsAndWrites reports whether two such calls on one key usually conflict. Long pipelines of GET
// and SET often overlap by chance, and would only lose time by waiting for each other.
func (k *call) readsAndWrites() bool {
	switch k.cmd.name {
	case "set", "setex", "psetex", "mset":
		return false
	}
	return k.cmd.is(writes)
}

// keyPositions returns the indexes of the call's keys in its arguments. first is 0 if it has none.
func (k *call) keyPositions() keySpec {
	if k.cmd.name == "eval" || k.cmd.name == "evalsha" {
		if n, ok := proto.ParseInt(k.args[2]); ok && n > 0 && n <= int64(len(k.args)-3) {
			return keySpec{3, 2 + int(n), 1}
		}
	}
	return k.cmd.keysIn(k.args)
}

// regrouping ends a transaction that publishes, and would have to wait for keys by which it was not grouped. Only a run shows
// which keys a script uses, and whether it publishes.
type regrouping struct{ keys []keyHash }

// Error implements error.
func (*regrouping) Error() string { return errOutOfOrder.Error() }

// regroup returns a regrouping if lists of calls are to join the group of a key that they wait for, and otherwise nil.
func regroup(lists [][]call, order *publisher) error {
	if slices.ContainsFunc(lists, func(calls []call) bool { return !calls[0].mayRegroup }) {
		return nil
	}
	keys := order.awaited()
	for _, calls := range lists {
		known := calls[0].groupedBy
		keys = slices.DeleteFunc(keys, func(key keyHash) bool { return slices.Contains(known, key) })
	}
	if len(keys) == 0 {
		return nil
	}
	slices.Sort(keys) // so that all pick the same of two keys that are equally hot
	return &regrouping{keys[:min(len(keys), maxGroupingKeys)]}
}

// runGrouped executes calls together with others that use one of keys, if there are any. They are regrouped at most once.
func (c *conn) runGrouped(keys []keyHash, calls []call) (grouped bool, err error) {
	first := &calls[0]
	first.mayRegroup, first.groupedBy = !first.large(), keys
	if len(keys) > 0 {
		grouped, err = c.runOnHotKey(keys, calls)
	} else {
		err = c.commitOwn(calls)
	}
	first.mayRegroup, first.groupedBy = false, nil
	if other, found := errors.AsType[*regrouping](err); found {
		return c.runOnHotKey(other.keys, calls)
	}
	return grouped, err
}

// runOnHotKey executes calls after or together with others that use one of keys. If grouped is
// true, err may be the fault of another connection's call.
func (c *conn) runOnHotKey(keys []keyHash, calls []call) (grouped bool, err error) {
	h := &c.s.hotKeys
	w := &waiter{calls: calls, bytes: inputBytes(calls), arrived: time.Now()}
	if !h.join(w, lane{identity: c.identity}, keys) {
		defer h.leave([]*waiter{w})
		return false, c.commitOwn(calls)
	}
	<-w.wake
	if w.group == nil {
		return true, w.err
	}
	err = cache.ErrIndeterminate // if commit panics
	defer func() {
		h.leave(w.group)
		for _, other := range w.group[1:] {
			other.end(err)
		}
	}()
	if calls[0].large() {
		return false, c.commitOwn(calls)
	}
	lists := make([][]call, len(w.group))
	for i, member := range w.group {
		lists[i] = member.calls
	}
	ctx, cancel := context.WithDeadline(c.s.ctx, w.group[len(w.group)-1].arrived.Add(c.s.opts.RequestTimeout))
	defer cancel()
	return len(w.group) > 1, c.commit(ctx, lists...)
}

// join queues w and reports true if a group holds its most used key. Otherwise w's own group starts.
func (h *hotKeys) join(w *waiter, l lane, keys []keyHash) (queued bool) {
	w.keys = make([]*keyState, len(keys))
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, key := range keys {
		w.keys[i] = h.use(hotKey{l, key})
	}
	hottest := slices.MaxFunc(w.keys, func(a, b *keyState) int { return a.users - b.users })
	if hottest.holder != nil {
		w.wake = make(chan struct{})
		hottest.queue = append(hottest.queue, w)
		return true
	}
	for _, key := range w.keys { // any of them may turn out to be hot
		if key.holder == nil {
			key.holder = w
		}
	}
	return false
}

func (h *hotKeys) use(id hotKey) *keyState {
	if h.keys == nil {
		h.keys = map[hotKey]*keyState{}
	}
	key := h.keys[id]
	if key == nil {
		key = &keyState{id: id}
		h.keys[id] = key
	}
	key.users++
	return key
}

// leave releases the keys of a group that is done.
func (h *hotKeys) leave(group []*waiter) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range group {
		for _, key := range w.keys {
			if key.holder == w {
				key.promote()
			}
			key.users--
			if key.users == 0 {
				delete(h.keys, key.id)
			}
		}
	}
}

// yield lets the next groups start although that of w may still be running.
func (h *hotKeys) yield(w *waiter) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, key := range w.keys {
		if key.holder == w {
			key.promote()
		}
	}
}

// promote starts the next group of the key, if anyone waits.
func (key *keyState) promote() {
	queue := key.queue
	if len(queue) == 0 {
		key.holder = nil
		return
	}
	n, calls, bytes := 1, len(queue[0].calls), queue[0].bytes
	for ; n < len(queue); n++ {
		calls += len(queue[n].calls)
		bytes += queue[n].bytes
		alone := queue[0].calls[0].large() || queue[n].calls[0].large()
		if alone || calls > maxGroup || bytes > maxGroupInput {
			break
		}
	}
	key.holder = queue[0]
	key.holder.group = slices.Clip(queue[:n])
	key.queue = queue[n:]
	close(key.holder.wake)
}
