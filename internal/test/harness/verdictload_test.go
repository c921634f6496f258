package harness

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/shard"
)

// verdictCallTimeout outlasts an election.
const verdictCallTimeout = 3 * time.Second

// callRecord is how the calls on one node have gone.
type callRecord struct {
	succeeded  time.Time // when a read or a write did last
	readFailed time.Time
}

// callLog records the calls on all nodes. It is safe for concurrent use.
type callLog struct {
	mu    sync.Mutex
	nodes map[int]callRecord
}

func (l *callLog) note(at int, read bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	record := l.nodes[at]
	if err == nil {
		record.succeeded = time.Now()
	} else if read {
		record.readFailed = time.Now()
	}
	l.nodes[at] = record
}

func (l *callLog) of(at int) callRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nodes[at]
}

// keyOfShard returns a key in a shard.
func (v *verdicts) keyOfShard(id int) base.Key {
	for i := 0; ; i++ {
		if primary := fmt.Sprint("verdict-", i); int(shard.Of(primary, v.cfg.Shards)) == id {
			return base.K(primary, "")
		}
	}
}

// up returns a node, or nil if it is not running.
func (v *verdicts) up(at int) *node.Node {
	if l := v.members[at].instance.Load(); l != nil {
		return l.Node
	}
	return nil
}

func (v *verdicts) read(n *node.Node, shard int) error {
	ctx, cancel := context.WithTimeout(v.t.Context(), verdictCallTimeout)
	defer cancel()
	_, err := n.Get(ctx, v.keyOfShard(shard), base.ReadOptions{})
	if errors.Is(err, base.ErrNotFound) {
		return nil
	}
	return err
}

func (v *verdicts) write(n *node.Node, shard, bytes int) error {
	ctx, cancel := context.WithTimeout(v.t.Context(), verdictCallTimeout)
	defer cancel()
	_, err := n.Write(ctx, base.Write{Key: v.keyOfShard(shard), Value: v.noise[:bytes]}, base.RequestID{})
	return err
}

// startCallers has a caller on each running node read and write all shards in turn. Every tenth value needs a large packet.
func (v *verdicts) startCallers(pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(v.t.Context())
	var callers sync.WaitGroup
	for at := range v.Nodes() {
		callers.Go(func() {
			for i := at; ctx.Err() == nil; i++ {
				time.Sleep(pause)
				n, bytes := v.up(at), 100
				if i%10 == 0 {
					bytes = len(v.noise)
				}
				if n != nil {
					v.calls.note(at, true, v.read(n, i%v.cfg.Shards))
					v.calls.note(at, false, v.write(n, i%v.cfg.Shards, bytes))
				}
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// writableShards returns the shards that take a write through some node within a few attempts.
func (v *verdicts) writableShards(attempts int) map[int]bool {
	var (
		mu       sync.Mutex
		writable = map[int]bool{}
	)
	for attempt := 0; attempt < attempts && len(writable) < v.cfg.Shards; attempt++ {
		var writers sync.WaitGroup
		for _, at := range v.running() {
			for id := range v.cfg.Shards {
				writers.Go(func() {
					if n := v.up(at); n != nil && v.write(n, id, 100) == nil {
						mu.Lock()
						defer mu.Unlock()
						writable[id] = true
					}
				})
			}
		}
		writers.Wait()
		time.Sleep(time.Second)
	}
	return writable
}

// offer starts large writes at a rate, on all nodes in turn and without waiting for their results. It returns how many succeeded per second.
func (v *verdicts) offer(perSecond int, duration time.Duration) int {
	var (
		writers sync.WaitGroup
		done    atomic.Int64
	)
	end := time.Now().Add(duration)
	for i := 0; time.Now().Before(end); i++ {
		writers.Go(func() {
			if v.write(v.up(i%v.cfg.Nodes), i/v.cfg.Nodes%v.cfg.Shards, len(v.noise)) == nil && time.Now().Before(end) {
				done.Add(1)
			}
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	writers.Wait()
	return int(done.Load()) / int(duration.Seconds())
}
