package redis

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
)

// Unconditional SETs read nothing, so they need no transaction. Those of a pipeline are one batch. Single SETs of different connections
// share a batch: they wait in hotKeys, with their caller and Raft group in place of a key. The first of a group commits the batch, and
// each connection sends its own reply. A connection runs its commands in the ordinary way if the batch is refused, or would have to wait
// for one of its keys.

const (
	// maxBatchWait is how long a batch keeps the next one waiting. Slower commits overlap, so a slow disk or network is not paid twice.
	maxBatchWait = time.Millisecond
	// maxBatchedValue bounds the values of a batch. With larger ones it saves little, and 128 could exceed the limit of a batch.
	maxBatchedValue = 16 << 10
)

// errNotBatched tells a connection that nothing was applied, and that it has to run its commands itself.
var errNotBatched = errors.New("the commands were not part of the batch")

// runBatched commits calls in a batch if they are all unconditional SETs on one Raft group. If handled is false, nothing was applied.
func (c *conn) runBatched(calls []call) (handled bool, err error) {
	lane, ok := c.laneOf(calls)
	if !ok {
		return false, nil
	}
	bytes := inputBytes(calls)
	if c.work.Add(writeCopies*bytes) != nil {
		return false, nil
	}
	if len(calls) > 1 {
		err = c.putPipeline(calls)
	} else {
		err = c.putShared(calls, bytes, lane)
	}
	if errors.Is(err, errNotBatched) {
		c.work.Release()
		return false, nil
	}
	return true, err
}

// putPipeline commits the SETs of a pipeline. They fill a batch well enough, so waiting for other connections would gain nothing.
func (c *conn) putPipeline(calls []call) error {
	b := c.s.newBatch()
	defer c.s.recycleBatch(b)
	for i := range calls {
		b.add(calls[i].put)
	}
	return c.commitBatch(b)
}

// putCounts has the number of single SETs in progress, by the hash of their key. After a collision, a SET only misses its batch.
type putCounts [4096]atomic.Int32

// putShared commits one SET together with those that wait in the same lane. It goes alone while another SET of its key is in progress,
// because a batch has one value for each key, and watches must see both.
func (c *conn) putShared(calls []call, bytes int, l lane) error {
	inProgress := &c.s.putting[hashOf(calls[0].put.key.Primary)%keyHash(len(c.s.putting))]
	defer inProgress.Add(-1)
	if inProgress.Add(1) > 1 {
		return c.putAlone(calls[0].put)
	}
	w := &waiter{calls: calls, bytes: bytes}
	if c.s.hotKeys.join(w, l, []keyHash{0}) {
		<-w.wake
	} else {
		w.group = []*waiter{w}
	}
	if w.group != nil {
		c.leadBatch(w)
	}
	return w.err
}

// laneOf prepares calls for a batch, and returns the lane in which they wait. It reports false if they cannot be part of one.
func (c *conn) laneOf(calls []call) (l lane, ok bool) {
	if c.s.opts.Audit { // a record of a batch would not show which keys came together
		return l, false
	}
	l = lane{identity: c.identity, caller: c.caller, batch: true}
	for i := range calls {
		k := &calls[i]
		if !k.parsePut() || !c.mayBatch(k.put) {
			return l, false
		}
		group := c.s.cache.GroupOf(k.put.key)
		if i > 0 && group != l.raftGroup {
			return l, false
		}
		l.raftGroup = group
	}
	return l, true
}

// mayBatch checks the connection's own session, because the batch uses that of another connection with the same credential.
func (c *conn) mayBatch(p blindPut) bool {
	if len(p.value) > maxBatchedValue || !storable(p.key) || hasMarker(p.key, p.value) {
		return false
	}
	return c.session == nil || c.session.Allows(cache.MayWrite, cache.OneKey(p.key))
}

// leadBatch commits the SETs of the group that leader is the first of, and sets the error of each member.
func (c *conn) leadBatch(leader *waiter) {
	h := &c.s.hotKeys
	overdue := time.AfterFunc(maxBatchWait, func() { h.yield(leader) })
	members := leader.group
	err := cache.ErrIndeterminate // if the commit panics
	defer func() {
		overdue.Stop()
		h.leave(leader.group)
		leader.err = err
		for _, other := range members[1:] {
			other.end(err)
		}
	}()
	if len(members) == 1 {
		err = c.putAlone(leader.calls[0].put)
		return
	}
	b := c.s.newBatch()
	defer c.s.recycleBatch(b)
	for _, member := range members {
		b.add(member.calls[0].put)
	}
	err = c.commitBatch(b)
}

// commitBatch returns errNotBatched for a refusal that may concern only some of the operations.
func (c *conn) commitBatch(b *batch) error {
	_, err := c.store.MultiPut(base.WithoutWaiting(c.deadline.context(c.s)), b.ops)
	concernsAll := mayBeApplied(err) || unavailable(err) || errors.Is(err, cache.ErrOverloaded)
	if err != nil && !concernsAll {
		return errNotBatched
	}
	return err
}

// batch collects the operations of one commit.
type batch struct {
	ops    []cache.Op
	places map[string]int // in ops, by primary
}

func (s *Server) newBatch() *batch {
	if b, ok := s.batches.Get().(*batch); ok {
		return b
	}
	return &batch{places: map[string]int{}}
}

func (s *Server) recycleBatch(b *batch) {
	clear(b.ops)
	clear(b.places)
	b.ops = b.ops[:0]
	s.batches.Put(b)
}

// add appends a put. Within one pipeline the last value of a key counts, as it does in a transaction.
func (b *batch) add(p blindPut) {
	op := cache.PutOp(p.key, p.value, p.options()...)
	if at, taken := b.places[p.key.Primary]; taken {
		b.ops[at] = op
		return
	}
	b.places[p.key.Primary] = len(b.ops)
	b.ops = append(b.ops, op)
}
