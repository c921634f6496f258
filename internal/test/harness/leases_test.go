package harness

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/leasefault"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// took returns the simulated time of a call, which is 0 unless it waits for another node.
func (l *leaseLab) took(call func() error) time.Duration {
	l.t.Helper()
	began := time.Now()
	l.must(call())
	return time.Since(began)
}

func (l *leaseLab) get(c Client, key base.Key) func() error {
	return func() error {
		_, _, err := c.Get(l.ctx, key)
		return err
	}
}

func (l *leaseLab) put(i int, w base.Write) func() error {
	return func() error {
		_, err := l.Client(i).Put(l.ctx, w)
		return err
	}
}

// wantHolders checks which nodes serve frequent reads locally.
func (l *leaseLab) wantHolders(want ...int) {
	l.t.Helper()
	defer l.keepReading()()
	for _, i := range l.running() {
		if took := l.took(l.get(l.Client(i), Keys(1)[0])); (took == 0) != slices.Contains(want, i) {
			l.t.Errorf("a read on node %d took %v, but the nodes with leases should be %v", i, took, want)
			shards, err := l.node(i).Shards(l.ctx)
			l.t.Logf("at %v: finalized %t, %d reads under a lease, shards %+v, error %v", time.Now(), l.node(i).Finalized(), l.hits(i), shards, err)
		}
	}
}

func TestWhichReadsUseLeases(t *testing.T) {
	if testkit.Simulate(t, TestWhichReadsUseLeases) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 3, Shards: 2}, leasefault.Faults{})
	key, lock := base.K("a", "b"), base.K(base.LockPrefix+"a", "b")
	for range 5 {
		time.Sleep(leaseWarmup)
		if l.took(l.get(l.Client(0), key)) == 0 {
			t.Error("an occasional read had a lease")
		}
	}
	defer l.keepReading()()
	for i := range 3 * int(variants) {
		if took := l.took(l.get(l.VariedClient(i), key)); took != 0 {
			t.Errorf("client %d waited for %v", i, took)
		}
		if variant(i/3) != transacting && l.took(l.get(l.VariedClient(i), lock)) == 0 {
			t.Errorf("client %d read a lock under a lease", i)
		}
	}
	for i := range 3 {
		for name, call := range map[string]func() error{
			"Outcome": func() error {
				_, _, err := l.node(i).Outcome(l.ctx, base.NewRequestID())
				return err
			},
			"Update": func() error {
				_, err := l.node(i).Update(l.ctx, func(tx *node.Tx) error {
					_, _ = tx.Get(key)
					return nil
				}, base.TxOptions{})
				return err
			},
		} {
			if l.took(call) == 0 {
				t.Errorf("%s on node %d asked no other node", name, i)
			}
		}
	}
	// A reader that never blocked would keep Raft from running, and simulated time from passing.
	for reads := 0; l.took(l.get(l.Client(0), key)) == 0; reads++ {
		if reads > 2000*runtime.GOMAXPROCS(0) {
			t.Fatalf("%d reads without a pause", reads)
		}
	}
}

// Both take time in any case, so the test counts the reads that leases serve.
func TestPermissionChangesAndBackupsUseNoLease(t *testing.T) {
	if testkit.Simulate(t, TestPermissionChangesAndBackupsUseNoLease) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 3, Shards: 1}, leasefault.Faults{})
	for _, i := range []int{l.leader(), l.follower()} {
		l.keepReading()()
		before := l.hits(0, 1, 2)
		l.must(l.node(i).Backup(l.ctx, t.TempDir(), true, nil))
		if l.took(l.get(l.Client(i), Keys(1)[0])) != 0 {
			t.Fatalf("the lease of node %d did not outlast the backup", i)
		}
		for range 3 { // often enough for the catalog to request a lease, if it could
			l.must(l.node(i).PutRole(l.ctx, access.Role{Name: "clerk"}))
			l.must(l.node(i).DeleteRole(l.ctx, "clerk"))
		}
		if hits := l.hits(0, 1, 2) - before; hits != 1 {
			t.Errorf("node %d: leases served %d reads, want only the get", i, hits)
		}
	}
}

// Followers also see the effects of entries that do not name the key.
func TestLeasesSeeIndirectChanges(t *testing.T) {
	if testkit.Simulate(t, TestLeasesSeeIndirectChanges) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 3, Shards: 1}, leasefault.Faults{})
	defer l.keepReading()()
	leader, follower, key := l.leader(), l.follower(), base.K("a", "b")
	wantGone := func(cause string) {
		for _, i := range []int{leader, follower} {
			if _, err := l.node(i).Get(l.ctx, key, base.ReadOptions{}); !errors.Is(err, base.ErrNotFound) {
				t.Errorf("node %d after %s: %v", i, cause, err)
			}
		}
	}
	l.took(l.put(leader, base.Write{Key: key}))
	l.took(l.get(l.Client(follower), key))
	l.must(l.node(leader).DeleteRange(l.ctx, base.All(), base.RequestID{}))
	wantGone("a range deletion")

	l.took(l.put(leader, base.Write{Key: key, TTL: 200 * time.Millisecond}))
	l.took(l.get(l.Client(follower), key))
	l.Jump(leader, 300*time.Millisecond)
	l.took(l.put(leader, base.Write{Key: base.K("other", "")}))
	wantGone("a write that advanced the clock past the expiry")
}

// Leases wait for the end of an upgrade, and can be turned off one node at a time.
func TestLeasesInRollingRestarts(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeasesInRollingRestarts) {
		return
	}
	var released atomic.Bool
	l := newLeaseLab(t, ClusterConfig{Nodes: 3, Shards: 1, Tune: func(cfg *node.Config) {
		cfg.Storage.HoldFormat, cfg.Storage.HeldFormat = !released.Load(), base.Format020
	}}, leasefault.Faults{})
	l.wantHolders()
	released.Store(true)
	for i := range 3 {
		l.restart(i)
		l.rest()
	}
	l.must(l.node(0).FinalizeUpgrade(l.ctx))
	l.rest()
	l.wantHolders(0, 1, 2)

	for i := range 2 {
		l.disabled.Store(l.peers[i].Node, true)
		l.restart(i)
		l.rest()
	}
	for _, leader := range []int{0, 2} {
		l.must(l.node(0).TransferLeader(l.ctx, 0, l.peers[leader].Node))
		l.wantHolders()
	}
}

func TestDistantFollowerGetsNoLease(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDistantFollowerGetsNoLease) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 3, Shards: 1}, leasefault.Faults{})
	leader, far := l.leader(), l.follower()
	l.Net.SetLimp(l.Address(far), faultnet.Limp{Delay: 15 * time.Millisecond})
	defer l.keepReading()()
	write := l.put(leader, base.Write{Key: base.K("a", "b")})
	for range 10 {
		l.took(write)
		time.Sleep(50 * time.Millisecond)
	}
	l.wantHolders(leader, 3-leader-far)
	if took := l.took(write); took > 5*time.Millisecond {
		t.Errorf("a write took %v", took)
	}
}

// Writes wait for one lease after a node is killed, and for none after a planned change.
func TestLeasesPauseWritesBriefly(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeasesPauseWritesBriefly) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 3, Shards: 1}, leasefault.Faults{})
	kill := func(i int) { l.Crash(l.rng, 100, i) }
	transfer := func(i int) { l.must(l.node(i).TransferLeader(l.ctx, 0, l.peers[i].Node)) }
	for _, c := range []struct {
		name   string
		victim func() int
		change func(int)
		limit  time.Duration
	}{
		{"killed leader", l.leader, kill, 150 * time.Millisecond},
		{"killed follower", l.follower, kill, 150 * time.Millisecond},
		{"transfer", l.follower, transfer, 50 * time.Millisecond},
		{"closed leader", l.leader, l.Stop, 50 * time.Millisecond},
		{"closed follower", l.follower, l.Stop, 50 * time.Millisecond},
	} {
		victim := c.victim()
		stopReading := l.keepReading()
		var longest time.Duration
		stopWriting := l.background(func(ctx context.Context) {
			for ctx.Err() == nil {
				time.Sleep(10 * time.Millisecond)
				began := time.Now()
				if err := l.put(victim+1, base.Write{Key: base.K("a", "b")})(); err != nil {
					t.Errorf("%s: %v", c.name, err)
				}
				longest = max(longest, time.Since(began))
			}
		})
		c.change(victim)
		time.Sleep(leaseWarmup)
		stopWriting()
		stopReading()
		t.Logf("%s: the longest write took %v", c.name, longest)
		if longest > c.limit {
			t.Errorf("%s: want at most %v", c.name, c.limit)
		}
		l.Start(victim)
		l.rest()
	}
}
