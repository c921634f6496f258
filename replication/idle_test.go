package replication

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// steppedClock runs with the time, can be set, and counts how often it is read.
type steppedClock struct{ offset, reads atomic.Int64 }

func (c *steppedClock) now() time.Time {
	c.reads.Add(1)
	return time.Now().Round(0).Add(time.Duration(c.offset.Load()))
}

func (c *steppedClock) step(d time.Duration) { c.offset.Add(int64(d)) }

// idleNode is a standalone node that can be restarted.
type idleNode struct {
	*Host
	t     *testing.T
	fs    vfs.FS
	clock steppedClock
}

const idleShards, idleRetention = 8, time.Hour

func newIdleNode(t *testing.T) *idleNode {
	n := &idleNode{t: t, fs: vfs.NewMem()}
	n.open()
	t.Cleanup(n.close)
	return n
}

func (n *idleNode) open() {
	store, err := storage.Open(storage.Config{Dir: "/db", FS: n.fs, Shards: idleShards, DiskReserveBytes: -1})
	if err != nil {
		n.t.Fatal(err)
	}
	n.Host, err = OpenSolo(Config{Store: store, Clock: n.clock.now, Synced: true, MaxInFlight: 100, RequestRetention: idleRetention, MaxRequests: 2})
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *idleNode) close() {
	n.Close()
	if err := n.Store.Close(); err != nil {
		n.t.Error(err)
	}
}

// put writes a key of shard 0.
func (n *idleNode) put(i int, ttl time.Duration, id base.RequestID) base.Key {
	key := keyOn(n.Host, 0, i)
	if _, err := n.Write(n.t.Context(), &base.Write{Key: key, TTL: ttl}, id); err != nil {
		n.t.Fatal(err)
	}
	return key
}

// isStored reports whether the store has a key's record, expired or not.
func isStored(t *testing.T, h *Host, key base.Key) bool {
	head, err := h.Shard(h.ShardOf(key)).Space.Head(key)
	if err != nil {
		t.Fatal(err)
	}
	return head.Exists()
}

// Each round of the sweeper, and each search of a shard, reads the clock.
func TestIdleNodeSleeps(t *testing.T) {
	if testkit.Simulate(t, TestIdleNodeSleeps) {
		return
	}
	n := newIdleNode(t)
	n.put(1, 8*time.Hour, base.NewRequestID())
	time.Sleep(5 * time.Minute)
	const idle = 30 * time.Minute
	before := n.clock.reads.Load()
	time.Sleep(idle)
	if reads, ticks := (n.clock.reads.Load()-before)/idleShards, int64(idle/sweepInterval); reads > ticks/5 {
		t.Errorf("%d reads of the clock per shard in %d idle sweep intervals", reads, ticks)
	}
}

func TestIdleNodeRemovesKeysOnTime(t *testing.T) {
	const life = 17*time.Minute + 100*time.Millisecond
	// Each function gets a key with a TTL of life. It returns a key, and how soon that expires.
	for name, prepare := range map[string]func(n *idleNode, key base.Key) (base.Key, time.Duration){
		"a long TTL": func(_ *idleNode, key base.Key) (base.Key, time.Duration) { return key, life },
		"a short TTL after a long one": func(n *idleNode, _ base.Key) (base.Key, time.Duration) {
			time.Sleep(6*time.Minute + time.Second)
			return n.put(2, time.Second, base.RequestID{}), time.Second
		},
		"a shortened TTL": func(n *idleNode, _ base.Key) (base.Key, time.Duration) {
			time.Sleep(6 * time.Minute)
			return n.put(1, 45*time.Second, base.RequestID{}), 45 * time.Second
		},
		"a restart": func(n *idleNode, key base.Key) (base.Key, time.Duration) {
			time.Sleep(life - 3*time.Second)
			n.close()
			n.open()
			return key, 3 * time.Second
		},
		"a clock that is set forward": func(n *idleNode, key base.Key) (base.Key, time.Duration) {
			time.Sleep(6 * time.Minute)
			n.clock.step(life - 7*time.Minute)
			return key, time.Minute
		},
		"a clock that is set back": func(n *idleNode, _ base.Key) (base.Key, time.Duration) {
			time.Sleep(6 * time.Minute)
			n.clock.step(-time.Hour)
			return n.put(2, 5*time.Second, base.RequestID{}), 5*time.Second + 60*time.Millisecond // the steady clock runs 1 % slower
		},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			n := newIdleNode(t)
			key, left := prepare(n, n.put(1, life, base.RequestID{}))
			time.Sleep(left - sweepInterval)
			if !isStored(t, n.Host, key) {
				t.Fatal("the key was removed before it expired")
			}
			time.Sleep(2*sweepInterval + time.Millisecond)
			if isStored(t, n.Host, key) {
				t.Error("the key is stored one sweep interval after it expired")
			}
		}))
	}
}

// No timer fires when the clock is set. A watch gets the expiry as promptly as on a busy node.
func TestIdleNodeNoticesAClockStep(t *testing.T) {
	for name, watched := range map[string]bool{"watched": true, "not watched": false} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			n, delay := newIdleNode(t), maxIdleSleep+sweepInterval
			if watched {
				delay = sweepInterval
				if err := n.keepFunc(logentry.StepKeep)(t.Context(), 0, base.All(), base.VersionAt(time.Now().Add(24*time.Hour))); err != nil {
					t.Fatal(err)
				}
			}
			for i := range 5 {
				key := n.put(i, time.Hour, base.RequestID{})
				time.Sleep(time.Minute + time.Duration(i)*2*time.Second)
				n.clock.step(time.Hour)
				time.Sleep(delay + time.Millisecond)
				if isStored(t, n.Host, key) {
					t.Fatalf("the key is stored %v after the clock has passed its expiry", delay)
				}
			}
		}))
	}
}

func TestIdleNodeForgetsRequests(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestIdleNodeForgetsRequests) {
		return
	}
	n := newIdleNode(t)
	n.KeepRequests(base.RequestLimits{PerShard: 3})
	for i := range 4 {
		n.put(i, 0, base.NewRequestID())
	}
	began := time.Now()
	expect := func(age time.Duration, want int) {
		t.Helper()
		time.Sleep(age - time.Since(began))
		if got := n.Shard(0).Replica().Machine.Requests(); got != want {
			t.Fatalf("%d requests after %v, want %d", got, age, want)
		}
	}
	expect(standaloneMinRequestAge-time.Second, 4)
	expect(2*standaloneMinRequestAge+time.Second, 3)
	expect(20*time.Minute, 3)
	n.KeepRequests(base.RequestLimits{})
	expect(20*time.Minute+maxIdleSleep+time.Second, 2)
	expect(idleRetention-time.Second, 2)
	expect(idleRetention+time.Second, 0)
}

// leadCounter counts how often the background work visits a shard.
type leadCounter struct {
	log
	visits atomic.Int64
}

func (l *leadCounter) Leads(shard base.ShardID) bool {
	l.visits.Add(1)
	return l.log.Leads(shard)
}

func TestIdleResolverSleeps(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestIdleResolverSleeps) {
		return
	}
	h := onThree(t, 3).hostOf(0)
	counter := &leadCounter{log: h.log}
	second := &Host{log: counter, raft: h.raft}
	second.Shards = h.Shards
	const idle = 20 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), idle)
	defer cancel()
	second.runResolver(ctx)
	if rounds := counter.visits.Load() / testShards; rounds > int64(idle/sweepInterval)/5 {
		t.Errorf("%d rounds in %v without a transaction", rounds, idle)
	}
}

// idleCluster has a key that expires and an abandoned transaction on shard 0. The node heir has searched that shard before they were there.
type idleCluster struct {
	*cluster
	ctx         context.Context
	heir, other int
	key         base.Key
}

func (c *idleCluster) lead(node int, replica uint64) {
	testkit.Eventually(c.t, time.Minute, "a new leader", func() bool {
		if c.hostOf(node).Leads(0) {
			return true
		}
		_ = c.leader(0).host.HandOver(c.ctx, 0, replica) // the next attempt shows whether it has worked
		return false
	})
}

// leaveWork writes the key and prepares the transaction. Both are due after d.
func (c *idleCluster) leaveWork(d time.Duration) {
	h := c.hostOf(c.other)
	mustWrite(c.t, c.ctx, h, base.Write{Key: c.key, TTL: d})
	by := logentry.Owner{Txn: base.NewRequestID(), Anchor: 1, Deadline: base.VersionAt(time.Now().Add(d))}
	cmd := logentry.Command{Step: logentry.Step{Kind: logentry.StepPrepare, Owner: by}, Writes: []base.Write{{Key: keyOn(h, 0, 2)}}}
	txn := &logentry.Txn{Parts: []logentry.Part{{Shard: 0, Command: cmd}}}
	if err := h.raft.proposeCommand(c.ctx, txn); err != nil || txn.Result.Status != logentry.StatusApplied {
		c.t.Fatalf("prepare: %+v, %v", txn.Result, err)
	}
}

// Each disturbance leaves work that is due after d, and has the node heir lead.
func idleDisturbances() map[string]func(c *idleCluster, d time.Duration) {
	return map[string]func(c *idleCluster, d time.Duration){
		"none": func(c *idleCluster, d time.Duration) {
			time.Sleep(maxIdleSleep / 2)
			c.leaveWork(d)
		},
		"leader change": func(c *idleCluster, d time.Duration) {
			c.lead(c.other, uint64(c.other+1))
			c.leaveWork(d)
			c.lead(c.heir, uint64(c.heir+1))
		},
		"restart": func(c *idleCluster, d time.Duration) {
			c.leaveWork(d)
			c.stopAll()
			c.foundOnThree()
		},
		"snapshot": func(c *idleCluster, d time.Duration) {
			c.lead(c.other, uint64(c.other+1))
			c.net.Isolate(c.peers[c.heir].Address)
			c.leader(1)
			for i := range 20 {
				mustWrite(c.t, c.ctx, c.hostOf(c.other), base.Write{Key: keyOn(c.hostOf(c.other), 0, 10+i)})
				time.Sleep(time.Second)
			}
			c.leaveWork(d)
			c.net.Heal()
			c.lead(c.heir, uint64(c.heir+1))
			if c.hostOf(c.heir).Shard(0).Replica().Machine.Removed() == 0 { // nothing was deleted, but loading a snapshot sets it
				c.t.Fatal("the node has caught up without a snapshot")
			}
		},
		"replica move": func(c *idleCluster, d time.Duration) {
			c.lead(c.other, uint64(c.other+1))
			old, next := Member{Replica: uint64(c.heir + 1), Node: c.peers[c.heir].Node}, Member{Replica: 9, Node: c.peers[c.heir].Node}
			h := c.hostOf(c.other)
			testkit.Eventually(c.t, time.Minute, "the removal", func() bool { return h.RemoveMember(c.ctx, c.changeOf(c.ctx, 0, old)) == nil })
			testkit.Eventually(c.t, time.Minute, "the deletion", func() bool { return c.hostOf(c.heir).RemoveReplica(c.ctx, 0) == nil })
			c.leaveWork(d)
			testkit.Eventually(c.t, time.Minute, "a learner", func() bool { return h.AddLearner(c.ctx, c.changeOf(c.ctx, 0, next)) == nil })
			c.startReplica(c.heir, ReplicaSpec{Group: 0, Replica: next.Replica})
			testkit.Eventually(c.t, time.Minute, "a voter", func() bool { return h.Promote(c.ctx, c.changeOf(c.ctx, 0, next)) == nil })
			c.lead(c.heir, next.Replica)
		},
	}
}

func TestIdleClusterMissesNoWork(t *testing.T) {
	testkit.CITier(t)
	for name, disturb := range idleDisturbances() {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			c := &idleCluster{cluster: newCluster(t, 3), ctx: testkit.Context(t)}
			c.snapshots = 5
			c.foundOnThree()
			c.heir = slices.Index(c.nodes, c.leader(0))
			c.other, c.key = (c.heir+1)%3, keyOn(c.hostOf(0), 0, 1)
			time.Sleep(20 * time.Second)
			const life = 4 * time.Second
			disturb(c, life)
			h := c.leader(0).host
			prepared := h.Shard(0).Replica().Machine.Prepared()
			if len(prepared) != 1 || !isStored(t, h, c.key) {
				t.Fatalf("the new leader has no work left: %d transactions", len(prepared))
			}
			time.Sleep(time.Until(prepared[0].Deadline.Time()) + 2*sweepInterval)
			if isStored(t, h, c.key) {
				t.Error("the expired key is stored")
			}
			if len(h.Shard(0).Replica().Machine.Prepared()) > 0 {
				t.Error("the abandoned transaction has its locks")
			}
		}))
	}
}
