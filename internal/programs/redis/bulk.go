package redis

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A script or an EXEC can remove the whole backlog of a job queue. Once its run shows that it is that large, it starts again as a bulk
// call. That has more time and higher limits. Other writers of its keys wait for it, because each of them would make it start over.
const (
	// maxOrdinarySteps bounds the commands, keys, reads and deletes of an ordinary run. They take about 10 ms.
	maxOrdinarySteps = 4096
	// minSlowSteps is how many steps a run must have taken for its slowness to be blamed on its size.
	minSlowSteps = 256
	// bulkTime replaces a shorter request timeout. It is ample for the largest call, since one that times out is only sent again.
	bulkTime = 5 * time.Minute
	// stepMemory is what the cache's transaction keeps for each step of a bulk run.
	stepMemory = 128
)

var errNeedsBulk = errors.New("the commands need the limits of a bulk call")

// compound reports whether a call consists of other commands.
func (k *call) compound() bool {
	isScript := k.cmd != nil && strings.HasPrefix(k.cmd.name, "eval")
	return k.multi != nil || isScript
}

// mayBecomeBulk reports whether the running call would get higher limits if it started again.
func (t *txn) mayBecomeBulk() bool { return t.call != nil && !t.call.bulk && t.call.compound() }

// step counts work of the running call.
func (t *txn) step(n int) {
	t.steps += n
	switch {
	case t.call != nil && t.call.bulk:
		t.hold(n * stepMemory)
	case t.steps <= minSlowSteps || !t.mayBecomeBulk():
	case t.steps > maxOrdinarySteps || t.halfTimeOver():
		t.fail(errNeedsBulk)
	}
}

// halfTimeOver reports whether less than half of the request timeout is left, as after many reads from a distant node.
func (t *txn) halfTimeOver() bool {
	deadline, limited := t.ctx.Deadline()
	return limited && time.Until(deadline) < t.s.opts.RequestTimeout/2
}

// bulkCalls has the keys of the bulk calls that are running. Like hotKeys, it only saves work, and only among connections with the same
// roles: the keys of a script are not checked, so they must not let it delay other users.
type bulkCalls struct {
	running atomic.Int32 // spares the other calls the mutex

	mu    sync.Mutex
	ended map[hotKey]chan struct{}
}

// await waits for the bulk call that has one of the keys, if there is any. It does not wait for the next one, so it cannot starve.
func (b *bulkCalls) await(l lane, keys []keyHash) {
	if b.running.Load() == 0 {
		return
	}
	b.mu.Lock()
	ended := b.find(l, keys)
	b.mu.Unlock()
	if ended != nil {
		<-ended
	}
}

// find REQUIRES: b.mu is held.
func (b *bulkCalls) find(l lane, keys []keyHash) (ended chan struct{}) {
	for _, key := range keys {
		if ended := b.ended[hotKey{l, key}]; ended != nil {
			return ended
		}
	}
	return nil
}

// begin takes the keys of a bulk call once no other has any of them. The caller must call end.
func (b *bulkCalls) begin(l lane, keys []keyHash) (end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for other := b.find(l, keys); other != nil; other = b.find(l, keys) {
		b.mu.Unlock()
		<-other
		b.mu.Lock()
	}
	if b.ended == nil {
		b.ended = map[hotKey]chan struct{}{}
	}
	ended := make(chan struct{})
	for _, key := range keys {
		b.ended[hotKey{l, key}] = ended
	}
	b.running.Add(1)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, key := range keys {
			delete(b.ended, hotKey{l, key})
		}
		b.running.Add(-1)
		close(ended)
	}
}
