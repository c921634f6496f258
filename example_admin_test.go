package cache_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
)

func ExampleCache_Admin() {
	c, ctx := ledger(), context.Background()
	defer c.Close()
	health := must(c.Admin().Health(ctx))
	fmt.Println(health.OK, health.Reads, health.Writes, len(health.Problems))
	// Output: true true true 0
}

func ExampleAdmin_Health() {
	c := inMemory()
	defer c.Close()
	fmt.Println(must(c.Admin().Health(context.Background())).OK)
	// Output: true
}

func ExampleAdmin_Nodes() {
	c := must(cache.Open(cache.Options{NodeID: "teller-1"}))
	defer c.Close()
	for _, n := range must(c.Admin().Nodes(context.Background())) {
		fmt.Println(n.ID, n.State, n.Self, n.Shards)
	}
	// Output: teller-1 active true 1
}

func ExampleAdmin_Shards() {
	c := must(cache.Open(cache.Options{NodeID: "teller-1", Shards: 2}))
	defer c.Close()
	for _, s := range must(c.Admin().Shards(context.Background())) {
		fmt.Println(s.Shard, s.Leader, s.State)
	}
	// Output:
	// 0 teller-1 serving
	// 1 teller-1 serving
}

func ExampleAdmin_Stats() {
	c := ledger()
	defer c.Close()
	for _, op := range must(c.Admin().Stats(context.Background())).Ops {
		if op.Op == "put" {
			fmt.Println(op.Count, op.Errors)
		}
	}
	// Output: 6 0
}

func ExampleAdmin_HotKeys() {
	c, ctx, hot := ledger(), context.Background(), cache.K("bank", "name")
	defer c.Close()
	for range 10_000 {
		must(c.Get(ctx, hot))
	}
	for _, k := range must(c.Admin().HotKeys(ctx, 1)) {
		fmt.Println(k.Key)
	}
	// Output: bank:name
}

func ExampleAdmin_SlowOps() {
	c := must(cache.Open(cache.Options{Observe: cache.ObserveOptions{SlowOp: 1}})) // 1 ns: every operation counts as slow
	defer c.Close()
	must(c.Put(context.Background(), cache.K("p", "s"), nil))
	for _, op := range must(c.Admin().SlowOps(context.Background(), 1)) {
		fmt.Println(op.Op, op.Key, op.Duration > 0)
	}
	// Output: put p:s true
}

func ExampleAdmin_Alerts() {
	c := inMemory()
	defer c.Close()
	fmt.Println(len(must(c.Admin().Alerts(context.Background()))))
	// Output: 0
}

func ExampleAdmin_Flush() {
	c := ledger()
	defer c.Close()
	fmt.Println(c.Admin().Flush(context.Background()))
	// Output: <nil>
}

func ExampleAdmin_Compact() {
	c, ctx := ledger(), context.Background()
	defer c.Close()
	for p, err := range c.Admin().Compact(ctx) {
		if err != nil {
			panic(err)
		}
		_ = p // p.Stage, p.Done and p.Total report progress
	}
	fmt.Println("compacted")
	// Output: compacted
}

func ExampleAdmin_Rebalance() {
	c := inMemory()
	defer c.Close()
	plan, err := c.Admin().Rebalance(context.Background())
	fmt.Println(len(plan.Moves), err)
	// Output: 0 <nil>
}

func ExampleAdmin_Drain() {
	c, ctx := must(cache.Open(cache.Options{NodeID: "teller-1"})), context.Background()
	defer c.Close()
	for _, err := range c.Admin().Drain(ctx, "teller-1") {
		fmt.Println("drain:", errors.Is(err, cache.ErrInvalid)) // a standalone node cannot be drained
	}
	fmt.Println("remove:", errors.Is(c.Admin().Remove(ctx, "teller-1"), cache.ErrInvalid))
	fmt.Println("transfer:", c.Admin().TransferLeader(ctx, 0, "teller-1")) // already the leader
	// Output:
	// drain: true
	// remove: true
	// transfer: <nil>
}

// Use Nodes to route a request to a node that holds the key.
func ExampleCache_Nodes() {
	c := must(cache.Open(cache.Options{NodeID: "teller-1"}))
	defer c.Close()
	fmt.Println(c.Nodes(cache.K("account/4711", "balance")))
	// Output: [teller-1]
}

// threeNodes starts a three-node cluster in this process and waits until every shard
// is replicated to all nodes. In production, each node would run on its own machine
// and use TLS.
func threeNodes(ctx context.Context, dir string) []*cache.Cache {
	var nodes []*cache.Cache
	var peers []string
	for i := range 3 {
		c := must(cache.OpenContext(ctx, cache.Options{
			Dir: filepath.Join(dir, fmt.Sprint(i)), NodeID: fmt.Sprintf("teller-%d", i+1), Shards: 3,
			Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Peers: peers, Insecure: true},
		}))
		nodes = append(nodes, c)
		peers = []string{addressOf(ctx, c)}
	}
	serving(ctx, nodes[0], 3)
	return nodes
}

// addressOf returns the advertised address of a node.
func addressOf(ctx context.Context, c *cache.Cache) string {
	for _, n := range must(c.Admin().Nodes(ctx)) {
		if n.Self {
			return n.Addr
		}
	}
	panic("a node does not know itself")
}

// serving waits until every shard has n replicas and a leader, and returns the shards.
// Leaders can still change while a new node receives its share.
func serving(ctx context.Context, c *cache.Cache, n int) []cache.ShardInfo {
	for {
		shards := must(c.Admin().Shards(ctx))
		if !slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return s.State != "serving" || len(s.Replicas) != n }) {
			return shards
		}
		select {
		case <-ctx.Done():
			panic(context.Cause(ctx))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// exampleContext returns a context with a timeout that is generous even on a slow
// machine. The examples use real sockets, so they run in real time.
func exampleContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), 4*time.Minute)
}

func closeAll(nodes []*cache.Cache) {
	for _, c := range nodes {
		check(c.Close())
	}
}

// This example bootstraps a three-node cluster by giving every node the same Peers and
// Expect. A write through one node can then be read through any other.
func ExampleClusterOptions() {
	ctx, cancel := exampleContext()
	defer cancel()
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)

	peers := freeAddresses(3) // 10.0.0.1:7000, 10.0.0.2:7000, 10.0.0.3:7000
	nodes := make([]*cache.Cache, 3)
	var opening sync.WaitGroup
	for i := range nodes { // normally one process per node
		opening.Go(func() {
			nodes[i] = must(cache.OpenContext(ctx, cache.Options{
				Dir:     filepath.Join(dir, fmt.Sprint(i)),
				Shards:  3,
				Cluster: cache.ClusterOptions{Addr: peers[i], Peers: peers, Expect: 3, Insecure: true},
			}))
		})
	}
	opening.Wait()
	defer closeAll(nodes)

	must(nodes[0].Put(ctx, cache.K("account/ann", "balance"), []byte("100")))
	for _, c := range nodes {
		item := must(c.Get(ctx, cache.K("account/ann", "balance")))
		fmt.Printf("%s = %s\n", item.Key, item.Value)
	}
	// Output:
	// account/ann:balance = 100
	// account/ann:balance = 100
	// account/ann:balance = 100
}

// A three-node cluster keeps serving when one node stops.
func ExampleCache_cluster() {
	ctx, cancel := exampleContext()
	defer cancel()
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	nodes := threeNodes(ctx, dir)
	key := cache.K("account/ann", "balance")
	must(nodes[2].Put(ctx, key, []byte("100")))
	check(nodes[2].Close())
	defer closeAll(nodes[:2])

	// Calls wait while the stopped node's shards elect new leaders. If a call times
	// out, retry it with the same request ID so that it is applied only once.
	id := cache.NewRequestID()
	for {
		_, err := nodes[0].Put(ctx, key, []byte("90"), cache.WithRequestID(id))
		if err == nil {
			break
		}
		if ctx.Err() != nil || !cache.Retryable(err) && !errors.Is(err, cache.ErrIndeterminate) {
			panic(err)
		}
	}
	fmt.Println(string(must(nodes[1].Get(ctx, key)).Value))
	// Output: 90
}

func ExampleAdmin_CompareReplicas() {
	ctx, cancel := exampleContext()
	defer cancel()
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	nodes := threeNodes(ctx, dir)
	defer closeAll(nodes)

	must(nodes[0].Put(ctx, cache.K("account:ann", "balance"), []byte("100")))
	found := must(nodes[1].Admin().CompareReplicas(ctx))
	fmt.Println(found.OK, found.Items, found.Differences, found.Skipped)
	// Output: true 1 [] []
}

func ExampleAdmin_Nodes_cluster() {
	ctx, cancel := exampleContext()
	defer cancel()
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	nodes := threeNodes(ctx, dir)
	defer closeAll(nodes)

	for _, n := range must(nodes[1].Admin().Nodes(ctx)) {
		fmt.Println(n.ID, n.State, n.Self, n.Shards)
	}
	// Output:
	// teller-1 active false 3
	// teller-2 active true 3
	// teller-3 active false 3
}

func ExampleAdmin_Shards_cluster() {
	ctx, cancel := exampleContext()
	defer cancel()
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	nodes := threeNodes(ctx, dir)
	defer closeAll(nodes)

	for _, s := range serving(ctx, nodes[0], 3) { // polls nodes[0].Admin().Shards(ctx)
		fmt.Println(s.Shard, s.State, len(s.Replicas), s.Leader != "")
	}
	// Output:
	// 0 serving 3 true
	// 1 serving 3 true
	// 2 serving 3 true
}

// To decommission a node, drain it and then remove it. In a three-node cluster this leaves
// fewer than three replicas, so it requires Force.
func ExampleAdmin_Drain_cluster() {
	ctx, cancel := exampleContext()
	defer cancel()
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	nodes := threeNodes(ctx, dir)
	defer closeAll(nodes)
	admin := nodes[0].Admin()

	for _, err := range admin.Drain(ctx, "teller-3") {
		fmt.Println("refused:", errors.Is(err, cache.ErrInvalid))
	}
	for p, err := range admin.DrainWith(ctx, "teller-3", cache.Force()) {
		if err != nil {
			panic(err)
		}
		_ = p // p.Done of p.Total replicas have been moved or dropped
	}
	fmt.Println("removed:", admin.Remove(ctx, "teller-3"))
	for _, n := range must(admin.Nodes(ctx)) {
		fmt.Println(n.ID, n.State)
	}
	// Output:
	// refused: true
	// removed: <nil>
	// teller-1 active
	// teller-2 active
}

// A process whose disk goes away with it, such as a pod of a Deployment, leaves the
// cluster before it exits.
func ExampleCache_Leave() {
	ctx, cancel := exampleContext()
	defer cancel()
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	nodes := threeNodes(ctx, dir)
	defer closeAll(nodes)
	must(nodes[2].Put(ctx, cache.K("account/ann", "balance"), []byte("100")))
	fmt.Println("refused without a successor:", errors.Is(nodes[2].Leave(ctx), cache.ErrInvalid))

	successor := must(cache.OpenContext(ctx, cache.Options{
		Dir: filepath.Join(dir, "successor"), NodeID: "teller-4",
		Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Peers: []string{addressOf(ctx, nodes[0])}, Insecure: true},
	}))
	defer successor.Close()
	fmt.Println("left:", nodes[2].Leave(ctx))
	fmt.Println(string(must(successor.Get(ctx, cache.K("account/ann", "balance"))).Value))
	// Output:
	// refused without a successor: true
	// left: <nil>
	// 100
}

// freeAddresses returns n unused loopback addresses. It avoids 127.0.0.1 where possible,
// because another process could take the port there before it is used.
func freeAddresses(n int) (addrs []string) {
	for range n {
		l, err := net.Listen("tcp", fmt.Sprintf("127.%d.%d.%d:0", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)))
		if err != nil {
			l = must(net.Listen("tcp", "127.0.0.1:0")) // macOS has only this loopback address
		}
		defer func() { check(l.Close()) }() // hold the port until all are chosen
		addrs = append(addrs, l.Addr().String())
	}
	return addrs
}

func ExampleAdmin_Diagnose() {
	ctx := context.Background()
	c := must(cache.Open(cache.Options{NodeID: "node1"}))
	defer c.Close()
	diagnosis := must(c.Admin().Diagnose(ctx))
	for _, p := range diagnosis.Problems {
		fmt.Println(p.Message, "do:", p.Do)
	}
	fmt.Println(diagnosis.OK)
	// Output: true
}

func ExampleAdmin_Reports() {
	ctx := context.Background()
	c := must(cache.Open(cache.Options{NodeID: "node1"}))
	defer c.Close()
	must(c.Put(ctx, cache.K("p", "s"), []byte("v")))
	for _, r := range must(c.Admin().Reports(ctx, 1)) { // one report per node
		fmt.Println(r.Node, r.Error == "", r.HotKeys[0].Key, r.Build == cache.ReadBuildInfo())
	}
	// Output: node1 true p:s true
}

func ExampleAdmin_CanStop() {
	ctx := context.Background()
	c := must(cache.Open(cache.Options{NodeID: "node1"}))
	defer c.Close()
	check := must(c.Admin().CanStop(ctx, "node1"))
	fmt.Println(check.OK, check.Reason)
	// Output: false it is the only node, so stopping it causes an outage
}

func ExampleAdmin_PlanDrain() {
	c := must(cache.Open(cache.Options{NodeID: "node1"}))
	defer c.Close()
	_, err := c.Admin().PlanDrain(context.Background(), "node1")
	fmt.Println(errors.Is(err, cache.ErrInvalid)) // in a cluster, this returns the planned moves
	// Output: true
}

func ExampleAdmin_Repairs() {
	c := must(cache.Open(cache.Options{}))
	defer c.Close()
	repairs := must(c.Admin().Repairs(context.Background()))
	fmt.Println(len(repairs.Moves), len(repairs.Steps)) // in a cluster, these list replica moves
	// Output: 0 0
}

// A service with MayRenew can extend its own token.
func ExampleSession_RenewToken() {
	ctx, c := context.Background(), inMemory()
	defer c.Close()
	check(c.Admin().PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{
		{Range: cache.PrimaryPrefix("account-"), Allow: cache.MayRead}, {Allow: cache.MayRenew},
	}}))
	secret, made, err := c.Admin().CreateToken(ctx, "payments", []string{"teller"}, time.Hour)
	check(err)

	renewed, err := must(c.As(ctx, secret)).RenewToken(ctx, 24*time.Hour)
	fmt.Println(renewed.Expires.After(made.Expires), err)
	// Output: true <nil>
}

// Use Check to find out what a user may do, for example to hide unavailable actions.
func ExampleSession_Check() {
	ctx, c := context.Background(), inMemory()
	defer c.Close()
	check(c.Admin().PutRole(ctx, cache.Role{Name: "watch", Rules: []cache.Rule{{Allow: cache.MayMonitor}}}))
	s := must(c.AsPrincipal(ctx, cache.Principal{Name: "ann", Roles: []string{"watch"}}))

	fmt.Println("charts:", s.Check(ctx, cache.MayMonitor|cache.MayOperate, cache.All()) == nil)
	fmt.Println("accounts:", s.Check(ctx, cache.MayRead, cache.PrimaryPrefix("account-")) == nil)
	// Output:
	// charts: true
	// accounts: false
}

func ExampleSession_Allows() {
	ctx, c := context.Background(), inMemory()
	defer c.Close()
	check(c.Admin().PutRole(ctx, cache.Role{Name: "watch", Rules: []cache.Rule{{Allow: cache.MayMonitor}}}))
	s := must(c.AsPrincipal(ctx, cache.Principal{Name: "ann", Roles: []string{"watch"}}))

	fmt.Println("show the charts:", s.Allows(cache.MayMonitor, cache.All()))
	fmt.Println("offer to drain:", s.Allows(cache.MayOperate, cache.All()))
	// Output:
	// show the charts: true
	// offer to drain: false
}

func ExampleSession_AllowsSomewhere() {
	ctx, c := context.Background(), inMemory()
	defer c.Close()
	check(c.Admin().PutRole(ctx, cache.Role{Name: "clerk", Rules: []cache.Rule{{Range: cache.Primary("rates"), Allow: cache.MayRead}}}))
	s := must(c.AsPrincipal(ctx, cache.Principal{Name: "ann", Roles: []string{"clerk"}}))

	fmt.Println("offer a search:", s.AllowsSomewhere(cache.MayRead))
	fmt.Println("offer an editor:", s.AllowsSomewhere(cache.MayWrite))
	// Output:
	// offer a search: true
	// offer an editor: false
}

func ExampleEvictionRule() {
	ctx := context.Background()
	c := must(cache.Open(cache.Options{Eviction: []cache.EvictionRule{{Prefix: "page:", MaxBytes: 100_000}}}))
	defer c.Close()
	must(c.Put(ctx, cache.K("account/1", "balance"), []byte("100"))) // outside the rule
	for i := range 1000 {
		must(c.Put(ctx, cache.K(fmt.Sprint("page:", i), ""), make([]byte, 1000)))
	}
	for must(c.Admin().Eviction(ctx))[0].Evicted < 800 { // eviction runs in the background
		time.Sleep(10 * time.Millisecond)
	}

	_, err := c.Get(ctx, cache.K("page:0", ""))
	fmt.Println("oldest page evicted:", errors.Is(err, cache.ErrNotFound))
	fmt.Println("balance:", string(must(c.Get(ctx, cache.K("account/1", "balance"))).Value))
	// Output:
	// oldest page evicted: true
	// balance: 100
}

func ExampleCache_SetAlert() {
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	c := must(cache.Open(cache.Options{Dir: dir}))
	defer c.Close()

	check(c.SetAlert("ledger_unbalanced", "the accounts differ from the journal by 0.01"))
	for _, alert := range must(c.Admin().Alerts(context.Background())) {
		if alert.Name == "ledger_unbalanced" {
			fmt.Println(alert.Message)
		}
	}
	fmt.Println(errors.Is(c.SetAlert("Not a name", "text"), cache.ErrInvalid))
	// Output:
	// the accounts differ from the journal by 0.01
	// true
}

func ExampleAdmin_SetLeaderZones() {
	dir, err := os.MkdirTemp("", "zones")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	c, err := cache.Open(cache.Options{Dir: dir, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Zone: "east"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx := context.Background()
	if err := c.Admin().SetLeaderZones(ctx, []string{"east"}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(c.Admin().LeaderZones(ctx))
	// Output: [east] <nil>
}

func ExampleAdmin_UpgradeStatus() {
	c, err := cache.Open(cache.Options{HoldFormat: true})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	status, err := c.Admin().UpgradeStatus(context.Background())
	fmt.Println(status.Pending, status.RollbackTo, err)
	// Output: true 0.6.0 <nil>
}

func ExampleCache_UsesFormat() {
	c, err := cache.Open(cache.Options{HoldFormat: true})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	fmt.Println(c.UsesFormat(8), c.UsesFormat(9))
	// Output: true false
}

func ExampleAdmin_FinalizeUpgrade() {
	c, err := cache.Open(cache.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	// Call this once all nodes are upgraded and you no longer need to roll back.
	err = c.Admin().FinalizeUpgrade(context.Background())
	fmt.Println(c.UsesFormat(9), err)
	// Output: true <nil>
}

// A session follows a login that your service manages.
func ExampleCache_AsIdentity() {
	ctx := context.Background()
	c, err := cache.Open(cache.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	teller := cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix("account-"), Allow: cache.MayWrite}}}
	if err := c.Admin().PutRole(ctx, teller); err != nil {
		log.Fatal(err)
	}

	var signedOut atomic.Bool
	s, err := c.AsIdentity(ctx, cache.Identity{Name: "ann", Credential: "login-17", Roles: func() ([]string, error) {
		if signedOut.Load() {
			return nil, errors.New("the user has signed out")
		}
		return []string{"teller"}, nil
	}})
	if err != nil {
		log.Fatal(err)
	}
	_, err = s.Put(ctx, cache.K("account-1", "balance"), []byte("70"))
	fmt.Println(err)

	signedOut.Store(true)
	_, err = s.Put(ctx, cache.K("account-1", "balance"), []byte("0"))
	fmt.Println(errors.Is(err, cache.ErrUnauthenticated))
	// Output:
	// <nil>
	// true
}

func ExampleTx_As() {
	ctx := context.Background()
	c := must(cache.Open(cache.Options{}))
	defer c.Close()
	check(c.Admin().PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix("account-"), Allow: cache.MayWrite}}}))
	ann := must(c.AsPrincipal(ctx, cache.Principal{Name: "ann", Roles: []string{"teller"}}))

	_, err := c.Update(ctx, func(tx *cache.Tx) error {
		check(tx.Put(cache.K("journal", "1"), []byte("written by the process")))
		check(tx.As(ann))
		fmt.Println(errors.Is(tx.Put(cache.K("journal", "2"), nil), cache.ErrPermission))
		return tx.Put(cache.K("account-1", "balance"), []byte("70"))
	})
	fmt.Println(err)
	// Output:
	// true
	// <nil>
}
