package replication

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// idleGroup is three nodes with one group, in simulated time.
type idleGroup struct {
	*cluster
	ctx            context.Context
	lead, follower *Host
	key            base.Key
}

func newIdleGroup(t *testing.T) *idleGroup {
	g := &idleGroup{cluster: oneGroup(t, 3).c, ctx: testkit.Context(t)}
	for i := range g.nodes {
		g.waitCurrent(i)
	}
	g.lead = g.leader(0).host
	g.key = keyOn(g.lead, 0, 0)
	for i := range g.nodes {
		if h := g.hostOf(i); h != g.lead {
			g.follower = h
			g.put(h) // so that its router knows the leader
			g.get(h)
		}
	}
	g.pause()
	return g
}

// pause lets every request for undelayed commit notices expire.
func (g *idleGroup) pause() { time.Sleep(3 * time.Second) }

func (g *idleGroup) put(h *Host) base.Version {
	v, err := h.Write(g.ctx, &base.Write{Key: g.key, Value: []byte("v")}, base.RequestID{})
	if err != nil {
		g.t.Fatal(err)
	}
	return v
}

func (g *idleGroup) get(h *Host) base.Version {
	it, err := h.Get(g.ctx, 0, g.key, base.ReadOptions{})
	if err != nil {
		g.t.Fatal(err)
	}
	return it.Version
}

// within checks the simulated time since began, in one-way trips over the network.
func (g *idleGroup) within(trips int, what string, began time.Time) {
	g.t.Helper()
	if took, limit := time.Since(began), time.Duration(trips)*netLatency*3/2; took > limit {
		g.t.Errorf("%s took %v, want at most %v", what, took, limit)
	}
}

func TestMessagesPerWrite(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestMessagesPerWrite) {
		return
	}
	const writes = 200
	g := newIdleGroup(t)
	perWrite := func(h *Host) float64 {
		before := g.net.Stats().FramesOfKind[faultnet.KindMessages]
		for range writes {
			g.put(h)
			time.Sleep(netLatency / 10)
		}
		return float64(g.net.Stats().FramesOfKind[faultnet.KindMessages]-before) / writes
	}
	// An entry takes 4 messages, its commit notices 4 more.
	if got := perWrite(g.lead); got > 4.5 {
		t.Errorf("%.1f Raft messages per write on the leader, want at most 4.5", got)
	}
	if got := perWrite(g.follower); got > 5.5 {
		t.Errorf("%.1f Raft messages per write on a follower, want at most 5.5", got)
	}
	g.follower.ExpectCommits(g.ctx, g.follower.AllShards, time.Second)
	if got := perWrite(g.lead); got < 5 || got > 6.5 {
		t.Errorf("%.1f Raft messages per write while one of two followers waits, want about 6", got)
	}
}

func TestFollowersDoNotWaitForDelayedCommits(t *testing.T) {
	for name, run := range map[string]func(*idleGroup){
		"read after write": readAfterWrite, "update after write": updateAfterWrite, "watch": watchOnFollower, "lock": waitForLock,
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) { run(newIdleGroup(t)) }))
	}
}

func readAfterWrite(g *idleGroup) {
	for _, writer := range []*Host{g.lead, g.follower} {
		g.pause()
		for range 3 {
			want, began := g.put(writer), time.Now()
			if got := g.get(g.follower); got != want {
				g.t.Errorf("read version %v, want %v", got, want)
			}
			g.within(2, "a read", began)
		}
	}
}

func updateAfterWrite(g *idleGroup) {
	for _, writer := range []*Host{g.lead, g.follower} {
		g.pause()
		g.put(writer)
		for range 3 {
			time.Sleep(2 * netLatency) // an undelayed commit notice would have arrived by now
			runs, began := 0, time.Now()
			_, err := g.follower.Update(g.ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
				runs++
				if _, err := tx.Get(g.key); err != nil {
					return err
				}
				return tx.Write(base.Write{Key: g.key})
			})
			if err != nil || runs != 1 {
				g.t.Errorf("Update ran %d times and returned %v", runs, err)
			}
			g.within(6, "an Update", began)
		}
	}
}

func watchOnFollower(g *idleGroup) {
	ctx, cancel := context.WithCancel(g.ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	seen := make(chan base.Version, 10)
	watching.Go(func() {
		for e, err := range g.follower.Watch(ctx, WatchRequest{Range: base.All()}) {
			if err == nil && e.Kind == base.EventPut {
				seen <- e.Item.Version
			}
		}
	})
	for range 3 {
		g.pause()
		want, began := g.put(g.lead), time.Now()
		if got := <-seen; got != want {
			g.t.Errorf("saw version %v, want %v", got, want)
		}
		g.within(1, "an event", began)
	}
}

func waitForLock(g *idleGroup) {
	check := logentry.Command{Writes: []base.Write{{Kind: base.WriteCheck, Key: g.key}}}
	claim := g.lead.log.Claim(g.ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: 0, Command: check, Positions: []int{0}}}})
	if claim == nil {
		g.t.Fatal("the key was not locked")
	}
	written := make(chan error)
	go func() {
		_, err := g.follower.Write(g.ctx, &base.Write{Key: g.key}, base.RequestID{})
		written <- err
	}()
	time.Sleep(releaseTimeout / 2)
	began := time.Now()
	claim.Release()
	if err := <-written; err != nil {
		g.t.Fatal(err)
	}
	g.within(7, "a write that waited for a lock", began)
}
