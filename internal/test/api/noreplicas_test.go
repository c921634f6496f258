package api_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// contractFiles have the tests of calls that every node serves.
var contractFiles = []string{
	"add", "audit", "count", "deleterange", "derivedkeys", "eviction", "evictwhole", "facade", "guardtx", "identity", "jsonnumbers", "leases",
	"loader", "loadermarkers", "lock", "lockwaiters", "requestid", "reserved", "rights", "scan", "sealed", "session", "table", "tabletx", "watch",
	"watchaway", "watchbegin", "watchsnapshot",
}

// standaloneTests are those of them that test the disk, the cost or the own counters of a node with data, or that it is alone.
var standaloneTests = []string{
	"TestHotGetAllocatesOnce", "TestLoaderOnAFullDisk", "TestWatchSnapshotReadsValuesOnce", "TestHistoryIsBounded", "TestAdministrators",
	"TestCopiesKeepReservedKeys", "TestEvictionOfAllKeysSparesLocksAndLeases",
}

// TestContractWithoutReplicas runs the tests of the API again, with a node without replicas wherever they open a standalone one.
func TestContractWithoutReplicas(t *testing.T) {
	testkit.RowOnly(t)
	var names []string
	for _, file := range contractFiles {
		for _, match := range regexp.MustCompile(`(?m)^func (Test\w+)`).FindAllSubmatch(must(os.ReadFile(file+"_test.go")), -1) {
			names = append(names, string(match[1]))
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(standaloneTests, name) })
	// The timeout ends before that of a row, so that the output names a test that hangs.
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=9m", "-test.run=^("+strings.Join(names, "|")+")$")
	cmd.Env = append(os.Environ(), cachetest.NoReplicasVariable+"=1")
	out, err := cmd.CombinedOutput()
	passed := len(regexp.MustCompile(`(?m)^--- PASS`).FindAll(out, -1))
	if t.Logf("%d of %d tests have passed", passed, len(names)); err != nil || passed < len(names)/2 {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestSameProgramWithoutReplicas(t *testing.T) {
	testkit.CITier(t)
	for _, members := range []int{3, 6} {
		t.Run(fmt.Sprint(members, " members"), testkit.Bubble(func(t *testing.T) {
			net := cachetest.NewNetwork(t)
			member := net.Cluster(members)[0]
			p := newProgram(t, []*cache.Cache{net.WithoutReplicas(member, cache.Options{}), net.WithoutReplicas(member, cache.Options{})})
			p.run(testkit.Rand(t))
			for problem, count := range p.problems {
				t.Errorf("%d times: %s", count, problem)
			}
		}))
	}
}

// peerRig is a cluster of three with a node without replicas.
type peerRig struct {
	net     *cachetest.Network
	members []*cache.Cache
	peer    *cache.Cache
	addr    string // of peer
}

func newPeerRig(t *testing.T, tune ...func(*cache.Options)) *peerRig {
	r := &peerRig{net: cachetest.NewNetwork(t)}
	r.members = r.net.Cluster(3, tune...)
	r.peer = r.net.WithoutReplicas(r.members[0], cache.Options{NodeID: "peer"})
	r.addr = cachetest.AddrOf(t, r.peer)
	time.Sleep(5 * time.Second)
	return r
}

// lists reports whether the members know the node without replicas.
func (r *peerRig) lists(t *testing.T) bool {
	return slices.ContainsFunc(must(r.members[0].Admin().Nodes(t.Context())), func(n cache.NodeInfo) bool { return n.ID == "peer" })
}

func (r *peerRig) wantNoAlerts(t *testing.T) {
	t.Helper()
	for _, c := range r.members {
		if alerts := must(c.Admin().Alerts(t.Context())); len(alerts) > 0 {
			t.Errorf("a member has the alerts %+v", alerts)
		}
	}
	if d := must(r.members[0].Admin().Diagnose(t.Context())); !d.OK || len(d.Problems) > 0 {
		t.Errorf("the diagnosis is %+v", d)
	}
}

func TestAdministrationWithoutReplicas(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAdministrationWithoutReplicas) {
		return
	}
	r, ctx := newPeerRig(t), t.Context()
	admin := r.peer.Admin()
	fillAccounts(t, ctx, r.peer)
	if self := cachetest.InfoOf(t, r.peer); !self.NoReplicas || !self.Transient || self.State != "active" || self.Shards != 0 || self.Version == "" {
		t.Errorf("it describes itself as %+v", self)
	}
	for _, c := range []*cache.Cache{r.peer, r.members[1]} {
		reports, members := must(c.Admin().Reports(ctx, 1)), c.Members()
		if len(reports) != 4 || !reports[3].NoReplicas || len(members) != 4 || !members[3].NoReplicas || !members[3].Serving || members[0].NoReplicas {
			t.Errorf("%d reports, and the members %+v", len(reports), members)
		}
		if d, h := must(c.Admin().Diagnose(ctx)), must(c.Admin().Health(ctx)); !d.OK || !h.OK || len(d.Problems)+len(h.Problems) > 0 {
			t.Errorf("%+v, %+v", d, h)
		}
		if check := must(c.Admin().CanStop(ctx, "peer")); !check.OK {
			t.Errorf("it cannot stop: %+v", check)
		}
		noError(t, errors.Join(drain(c.Admin().Drain(ctx, "peer")), c.Admin().DrainLeaders(ctx, "peer"), c.Admin().Undrain(ctx, "peer")))
	}
	if check := must(admin.CanStop(ctx, "n0")); !check.OK {
		t.Errorf("a member cannot stop: %+v", check)
	}
	wantError(t, "a drain, for which it is no successor", drain(admin.Drain(ctx, "n0")), cache.ErrInvalid)
	noError(t, errors.Join(
		admin.Flush(ctx), drain(admin.Compact(ctx)), second(admin.Stats(ctx)), second(admin.Rebalance(ctx)), second(admin.Repairs(ctx)),
		second(admin.Events(ctx, 10)), second(admin.PlanDrain(ctx, "n0")), second(admin.Eviction(ctx)), admin.TransferLeader(ctx, 0, "n2"),
		admin.Regroup(ctx, 2), admin.FinalizeUpgrade(ctx), second(admin.ChangeSettings(ctx, cache.ClusterSettings{DeadNodeGrace: time.Hour})),
	))
	if found := must(admin.CompareReplicas(ctx)); !found.OK || found.Items == 0 {
		t.Errorf("it has compared nothing: %+v", found)
	}
	if status := must(admin.UpgradeStatus(ctx)); status.Pending || len(status.Nodes) != 4 {
		t.Errorf("%+v", status)
	}
	backup := filepath.Join(t.TempDir(), "backup")
	noError(t, drain(admin.Backup(ctx, backup)))
	wantTotal(t, "the backup", openRestored(t, ctx, backup))
	for _, shard := range must(admin.Shards(ctx)) {
		if len(shard.Replicas) != 3 || slices.Contains(shard.Replicas, "peer") || shard.Missing > 0 {
			t.Errorf("%+v", shard)
		}
	}
	noError(t, r.peer.Leave(ctx))
	if r.lists(t) {
		t.Error("it is still listed after Leave")
	}
	r.wantNoAlerts(t)
}

func TestPeerKnowsTheUsageOfEvictionRules(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPeerKnowsTheUsageOfEvictionRules) {
		return
	}
	const bound = 200 * pageBytes
	r, ctx := newPeerRig(t), t.Context()
	noError(t, r.peer.Admin().SetEviction(ctx, []cache.EvictionRule{{Prefix: "page:", MaxBytes: bound}}))
	for i := range 1000 {
		must(r.peer.Put(ctx, pageKey(i), make([]byte, pageValueBytes)))
	}
	left := wantSettled(t, r.peer, cache.PrimaryPrefix("page:"), bound)
	time.Sleep(5 * time.Second)
	if status := must(r.peer.Admin().Eviction(ctx)); status[0].Bytes != int64(len(left)*pageBytes) {
		t.Errorf("%d keys are left, and the status is %+v", len(left), status)
	}
}

func TestNoReplicasIsRefusedBeforeFinalization(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNoReplicasIsRefusedBeforeFinalization) {
		return
	}
	net, ctx := cachetest.NewNetwork(t), t.Context()
	member := net.ClusterWithFormat(base.Format050, 2)[0]
	opts := cache.Options{Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, NoReplicas: true, Peers: []string{cachetest.AddrOf(t, member)}}}
	_, err := net.OpenWith(ctx, opts)
	if wantError(t, "Open", err, cache.ErrInvalid); !strings.Contains(err.Error(), "upgrade finalize") || len(must(member.Admin().Nodes(ctx))) != 2 {
		t.Errorf("%v, with the nodes %+v", err, must(member.Admin().Nodes(ctx)))
	}
}

func TestNoReplicasRefusesMistakes(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNoReplicasRefusesMistakes) {
		return
	}
	net, ctx, dir := cachetest.NewNetwork(t), t.Context(), t.TempDir()
	member := net.Cluster(2)[0]
	noError(t, must(cache.Open(cache.Options{Dir: dir})).Close())
	cluster := cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, NoReplicas: true, Peers: []string{cachetest.AddrOf(t, member)}}
	for what, opts := range map[string]cache.Options{
		"a directory with data": {Dir: dir, Cluster: cluster},
		"the id of a member":    {NodeID: "n1", Cluster: cluster},
		"no peers":              {Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, NoReplicas: true}},
	} {
		wantError(t, what, second(net.OpenWith(ctx, opts)), cache.ErrInvalid)
	}
	empty := t.TempDir()
	must(net.WithoutReplicas(member, cache.Options{Dir: empty, Cluster: cache.ClusterOptions{Expect: 2}}).Put(ctx, cache.K("a", ""), nil))
	if files := must(os.ReadDir(empty)); len(files) > 0 {
		t.Errorf("it has written %v", files)
	}
}

func TestForgottenPeerJoinsAgain(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestForgottenPeerJoinsAgain) {
		return
	}
	r, ctx, key := newPeerRig(t), t.Context(), cache.K("account/ann", "")
	must(r.peer.Put(ctx, key, []byte("old")))
	r.net.Memory.Isolate(r.addr)
	began := time.Now()
	testkit.Eventually(t, time.Minute, "the peer to be forgotten", func() bool {
		r.wantNoAlerts(t)
		return !r.lists(t)
	})
	if took := time.Since(began); took < 10*time.Second {
		t.Errorf("it was forgotten after %v", took)
	}
	must(r.members[0].Put(ctx, key, []byte("new")))
	wantError(t, "a read while it is cut off", second(r.peer.Get(ctx, key)), cache.ErrUnavailable)
	r.net.Memory.Heal()
	if item := must(r.peer.Get(ctx, key)); string(item.Value) != "new" {
		t.Errorf("it reads %q", item.Value)
	}
	testkit.Eventually(t, time.Minute, "the peer to join again", func() bool { return r.lists(t) })
	noError(t, r.peer.Err())
}

func TestRemovalOfAPeerIsFinal(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemovalOfAPeerIsFinal) {
		return
	}
	r := newPeerRig(t)
	noError(t, r.members[0].Admin().Remove(t.Context(), "peer"))
	<-r.peer.Done()
	if time.Sleep(time.Minute); !errors.Is(r.peer.Err(), cache.ErrRemoved) || r.lists(t) {
		t.Errorf("the peer has %v, and is listed: %v", r.peer.Err(), r.lists(t))
	}
}

func TestPeerClosesWithoutAQuorum(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPeerClosesWithoutAQuorum) {
		return
	}
	r := newPeerRig(t)
	r.net.Memory.Isolate(r.addr)
	began := time.Now()
	if noError(t, r.peer.Close()); time.Since(began) > 5*time.Second {
		t.Errorf("Close took %v of simulated time", time.Since(began))
	}
}

func TestRevocationReachesPeers(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRevocationReachesPeers) {
		return
	}
	r, ctx := newPeerRig(t), t.Context()
	admin, key := r.members[0].Admin(), cache.K("account/ann", "")
	noError(t, admin.PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix("account/"), Allow: cache.MayRead | cache.MayWrite}}}))
	dead := r.net.WithoutReplicas(r.members[0], cache.Options{})
	r.net.Memory.Isolate(cachetest.AddrOf(t, dead))
	time.Sleep(6 * time.Second) // it is suspected, and not forgotten yet
	secret, token, err := admin.CreateToken(ctx, "ann", []string{"teller"}, time.Hour)
	noError(t, err)
	session := must(r.peer.As(ctx, secret))
	must(session.Put(ctx, key, nil))
	wantError(t, "another key", second(session.Put(ctx, cache.K("other", ""), nil)), cache.ErrPermission)
	began := time.Now()
	if noError(t, admin.RevokeToken(ctx, token.ID)); time.Since(began) > 500*time.Millisecond {
		t.Errorf("a dead peer has delayed the revocation by %v of simulated time", time.Since(began))
	}
	wantError(t, "the revoked token", second(session.Get(ctx, key)), cache.ErrUnauthenticated)
}

// Only the node that has generated a request ID knows its outcome, so the others must be able to ask a node without replicas.
func TestOutcomeOfAPeersWrite(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOutcomeOfAPeersWrite) {
		return
	}
	r, ctx, key := newPeerRig(t), t.Context(), cache.K("account/ann", "")
	must(r.peer.Put(ctx, key, nil))
	for _, c := range r.members {
		r.net.Memory.OneWay(cachetest.AddrOf(t, c), r.addr)
	}
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	unknown, ok := errors.AsType[*cache.Error](second(r.peer.Put(brief, key, []byte("sent"))))
	if r.net.Memory.Heal(); !ok || !errors.Is(unknown, cache.ErrIndeterminate) {
		t.Fatalf("the write returned %v", unknown)
	}
	outcome, version, err := r.members[1].Outcome(ctx, unknown.RequestID)
	if item := must(r.peer.Get(ctx, key)); err != nil || outcome != cache.OutcomeApplied || version != item.Version {
		t.Errorf("%v at version %d, %v; stored is %+v", outcome, version, err, item)
	}
}

// Nodes without replicas bootstrap nothing, however many they are, and do not hold up those that do.
func TestPeersStartBeforeTheCluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPeersStartBeforeTheCluster) {
		return
	}
	net, ctx := cachetest.NewNetwork(t), t.Context()
	addrs := []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3", "127.0.0.1:4", "127.0.0.1:5"} // as the name of one service for all pods
	nodes := make([]*cache.Cache, len(addrs))
	var opening sync.WaitGroup
	for i, addr := range addrs {
		opts := cache.Options{Cluster: cache.ClusterOptions{Addr: addr, Insecure: true, Peers: addrs, Expect: 2, NoReplicas: i < 3}}
		opts.Storage = cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20}
		opening.Go(func() { nodes[i] = must(net.OpenWith(ctx, opts)) })
		time.Sleep(5 * time.Second)
	}
	opening.Wait()
	must(nodes[0].Put(ctx, cache.K("a", ""), nil))
	for _, c := range nodes {
		if stores := c.Nodes(cache.K("a", "")); len(stores) != 2 {
			t.Errorf("the key is on %v", stores)
		}
	}
	for _, c := range nodes {
		noError(t, c.Close())
	}
}

// Kubernetes gives the address of a pod that has crashed to another pod, before the cluster has forgotten the first.
func TestNewPodGetsTheAddressOfACrashedOne(t *testing.T) {
	testkit.CITier(t)
	for _, kinds := range [][2]bool{{true, true}, {true, false}, {false, true}, {false, false}} {
		t.Run(fmt.Sprint("without replicas ", kinds), testkit.Bubble(func(t *testing.T) {
			const addr = "127.0.0.1:7000"
			net, ctx := cachetest.NewNetwork(t), testkit.Context(t)
			member := net.Cluster(3)[0]
			open := func(name string, noReplicas bool) *cache.Cache {
				opts := cache.Options{NodeID: name, Dir: t.TempDir()}
				opts.Cluster = cache.ClusterOptions{Addr: addr, Insecure: true, Peers: []string{cachetest.AddrOf(t, member)}, Transient: true, NoReplicas: noReplicas}
				opts.Storage.DiskReserveBytes = -1 // the disk of this machine may be fuller than a transient node allows
				return must(net.OpenWith(ctx, opts))
			}
			crashed := open("first", kinds[0])
			fillAccounts(t, ctx, crashed)
			time.Sleep(time.Minute)
			net.Memory.Isolate(addr)
			noError(t, crashed.Close())
			net.Memory.Heal()

			successor := open("second", kinds[1])
			defer successor.Close()
			noError(t, successor.Ready(ctx))
			wantTotal(t, "the successor", successor)
			testkit.Eventually(t, 2*time.Minute, "the first pod to be forgotten", func() bool {
				nodes, err := member.Admin().Nodes(ctx)
				return err == nil && len(nodes) == 4 && slices.ContainsFunc(nodes, func(n cache.NodeInfo) bool { return n.ID == "second" })
			})
			must(successor.Put(ctx, cache.K("after", ""), nil))
		}))
	}
}
