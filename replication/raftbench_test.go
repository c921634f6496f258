package replication

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/rpc"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/config"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/internal/programs/common/childprocess"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/raftnode"
	"github.com/distributedcache/cache/storage"
)

var (
	raftBench     = flag.Bool("raftbench", false, "measure three processes with raft, beside the log store and the transport that come with dragonboat")
	raftBenchFor  = flag.Duration("raftbenchfor", 3*time.Second, "with -raftbench: how long each measurement lasts")
	raftBenchOnly = flag.String("raftbenchonly", "", "with -raftbench: a regular expression of measurements, such as ours/30/put")
)

// benchCommand is the first argument of a process of the test binary that is a node.
const benchCommand = "raftbench-node"

// benchNode is the configuration of such a process.
type benchNode struct {
	Peers   []peer
	Self    int
	Dir     string
	Shards  int
	BuiltIn bool
}

// benchOrder is the next task of a node.
type benchOrder struct {
	Get     bool
	Workers int
	For     time.Duration
}

// benchReport is the result.
type benchReport struct {
	Ops    int64
	CPU    time.Duration
	Micros []int64 // of a sample of the operations
	RSS    int64
}

// TestRaftBench prints a table: three processes on this machine and one disk,
// three replicas, values of 256 B, clients in the process that leads the shard.
//
//	go test ./replication -run '^TestRaftBench$' -v -timeout 30m -raftbench
func TestRaftBench(t *testing.T) {
	if !*raftBench {
		t.Skip("run with -raftbench")
	}
	only := regexp.MustCompile(*raftBenchOnly)
	fmt.Printf("\n%-24s %10s %9s %9s %12s %8s\n", "measurement", "op/s", "p50 ms", "p99 ms", "CPU us/op", "RSS MB")
	for _, shards := range []int{1, 15, 30, 60} {
		for _, side := range []string{"builtin", "ours"} {
			names := map[string]benchOrder{}
			for _, inFlight := range []int{1, 64, 256} {
				names[fmt.Sprintf("%s/%d/put/%d", side, shards, inFlight)] = benchOrder{Workers: inFlight, For: *raftBenchFor}
			}
			names[fmt.Sprintf("%s/%d/idle", side, shards)] = benchOrder{For: *raftBenchFor}
			names[fmt.Sprintf("%s/%d/get/256", side, shards)] = benchOrder{Get: true, Workers: 256, For: *raftBenchFor}
			for name := range names {
				if !only.MatchString(name) {
					delete(names, name)
				}
			}
			if len(names) > 0 {
				runRaftBench(t, side == "builtin", shards, names)
			}
		}
	}
}

func runRaftBench(t *testing.T, builtIn bool, shards int, orders map[string]benchOrder) {
	addrs, err := childprocess.FreeAddrs(3)
	if err != nil {
		t.Fatal(err)
	}
	var peers []peer
	for i, addr := range addrs {
		peers = append(peers, peer{Node: fmt.Sprint("node-", i), Address: addr})
	}
	var nodes []*childprocess.Process[benchOrder, benchReport]
	for i := range peers {
		n, err := childprocess.Start[benchOrder, benchReport](benchCommand, benchNode{peers, i, t.TempDir(), shards, builtIn}, os.Stderr)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := n.Close(time.Minute); err != nil {
				t.Error(err)
			}
		}()
		nodes = append(nodes, n)
	}
	for _, name := range slices.SortedFunc(maps.Keys(orders), func(a, b string) int { return len(a) - len(b) }) {
		order := orders[name]
		shares := []int{(order.Workers + 2) / 3, (order.Workers + 1) / 3, order.Workers / 3}
		reports := make([]benchReport, len(nodes))
		var group sync.WaitGroup
		for i, n := range nodes {
			mine := order
			mine.Workers = shares[i]
			group.Go(func() {
				var err error
				if reports[i], err = n.Ask(t.Context(), mine); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		group.Wait()
		printRaftBench(name, order, reports)
	}
}

func printRaftBench(name string, order benchOrder, reports []benchReport) {
	var total benchReport
	for _, r := range reports {
		total.Ops += r.Ops
		total.CPU += r.CPU
		total.RSS = max(total.RSS, r.RSS)
		total.Micros = append(total.Micros, r.Micros...)
	}
	slices.Sort(total.Micros)
	at := func(q float64) float64 {
		if len(total.Micros) == 0 {
			return 0
		}
		return float64(total.Micros[int(q*float64(len(total.Micros)-1))]) / 1000
	}
	if order.Workers == 0 {
		perNode := total.CPU.Seconds() / order.For.Seconds() / float64(len(reports))
		fmt.Printf("%-24s %5.1f %% of a core and node, RSS %d MB\n", name, 100*perNode, total.RSS>>20)
		return
	}
	fmt.Printf("%-24s %10.0f %9.2f %9.2f %12.1f %8d\n", name, float64(total.Ops)/order.For.Seconds(), at(0.5), at(0.99),
		float64(total.CPU.Microseconds())/float64(max(total.Ops, 1)), total.RSS>>20)
}

// runBenchNode is a node of TestRaftBench, in a process of its own.
func runBenchNode(n benchNode) error {
	if path := os.Getenv("RAFTBENCH_PROFILE"); path != "" && n.Self == 0 {
		if err := pprof.StartCPUProfile(must(os.Create(path))); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	h, stop := n.open()
	defer stop()
	childprocess.Serve(func(ctx context.Context, order benchOrder) (benchReport, error) { return n.measure(ctx, h, order) })
	return nil
}

// must ends a process that cannot be a node.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (n benchNode) open() (*Host, func()) {
	store := must(storage.Open(storage.Config{Dir: filepath.Join(n.Dir, "data"), Shards: n.Shards, Durability: storage.Volatile}))
	self := n.Peers[n.Self]
	remote := &benchRemote{peers: n.Peers, clients: map[string]*rpc.Client{}}
	rc := RaftConfig{Dir: filepath.Join(n.Dir, "raft"), Node: self.Node, Address: self.Address, Router: remote}
	listen := self.Address
	if n.BuiltIn {
		listen, remote.peers = "127.0.0.1:0", nil // dragonboat listens at the address itself
		rc.tune = func(hc *config.NodeHostConfig) {
			hc.Expert.LogDBFactory, hc.Expert.TransportFactory, hc.Expert.FS = nil, nil, nil
			hc.Expert.LogDB.Shards = 1
			if err := os.MkdirAll(hc.NodeHostDir, 0o755); err != nil {
				panic(err)
			}
		}
	}
	network := must(mux.Listen(mux.Config{Listen: listen, Insecure: true}))
	rc.Network, remote.network = network, network
	h := must(OpenRaft(Config{
		Store: store, Clock: time.Now, Logger: slog.New(slog.DiscardHandler), MaxInFlight: 10_000,
		RequestRetention: time.Minute, MaxRequests: 1000,
	}, rc))
	server := rpc.NewServer()
	if err := server.RegisterName("Host", &benchAnswers{h}); err != nil {
		panic(err)
	}
	stop := must(network.Serve(mux.KindRPC, func(c net.Conn) { server.ServeConn(c) }))
	n.startReplicas(h)
	return h, func() {
		stop()
		h.Close()
		_ = store.Close()
		_ = network.Close()
	}
}

// startReplicas starts a replica of every shard.
func (n benchNode) startReplicas(h *Host) {
	var founders []Member
	for i, p := range n.Peers {
		h.SetAddress(p.Node, p.Address)
		founders = append(founders, Member{Replica: uint64(i + 1), Node: p.Node})
	}
	for _, id := range h.AllShards {
		if err := h.StartReplica(context.Background(), ReplicaSpec{Group: id.OwnGroup(), Replica: uint64(n.Self + 1), Founders: founders}); err != nil {
			panic(err)
		}
	}
}

// benchAnswers serves the requests of other processes.
type benchAnswers struct{ h *Host }

// Answer implements the call of that name.
func (a *benchAnswers) Answer(request []byte, answer *[]byte) (err error) {
	*answer, err = a.h.HandleRequest(context.Background(), request)
	return err
}

// benchRemote sends requests to the other processes. Clients call the node that leads, so it routes
// nothing.
type benchRemote struct {
	peers   []peer // those that can be asked
	network Network
	mu      sync.Mutex // protects clients
	clients map[string]*rpc.Client
}

func (r *benchRemote) Leader(base.GroupID) string { return "" }

func (r *benchRemote) Reader(base.GroupID) string { return "" }

func (r *benchRemote) Ask(context.Context, func() base.GroupID, []byte) ([]byte, error) {
	return nil, &base.Error{Outcome: base.OutcomeNotApplied, Err: base.ErrUnavailable}
}

func (r *benchRemote) Stream(context.Context, string, []byte, func([]byte) error) error {
	return base.ErrUnavailable
}

func (r *benchRemote) AskNode(ctx context.Context, node string, request []byte) ([]byte, error) {
	c, err := r.client(ctx, node)
	if err != nil {
		return nil, err
	}
	var answer []byte
	call := c.Go("Host.Answer", request, &answer, make(chan *rpc.Call, 1))
	select {
	case <-call.Done:
		return answer, call.Error
	case <-ctx.Done():
		return nil, base.ErrUnavailable
	}
}

// client returns the connection to a node, which is opened once.
func (r *benchRemote) client(ctx context.Context, node string) (*rpc.Client, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.clients[node]; c != nil {
		return c, nil
	}
	i := slices.IndexFunc(r.peers, func(p peer) bool { return p.Node == node })
	if i < 0 {
		return nil, base.ErrUnavailable
	}
	conn, err := r.network.Dial(ctx, r.peers[i].Address, mux.KindRPC)
	if err != nil {
		return nil, err
	}
	r.clients[node] = rpc.NewClient(conn)
	return r.clients[node], nil
}

// spread waits until each node has as many leaders, and returns the shards that this node leads.
func (n benchNode) spread(ctx context.Context, h *Host) (led []base.ShardID) {
	l := h.log.(*raftLog)
	for i := range n.Shards {
		id := base.ShardID(i)
		want := uint64(i%len(n.Peers) + 1)
		for ctx.Err() == nil && l.groups[base.GroupID(i)].Leader() != want {
			if l.Leads(id) {
				_ = l.engine.NodeHost().RequestLeaderTransfer(raftnode.RaftID(id.OwnGroup()), want)
			}
			time.Sleep(20 * time.Millisecond)
		}
		if l.Leads(id) {
			led = append(led, id)
		}
	}
	return led
}

func (n benchNode) measure(ctx context.Context, h *Host, order benchOrder) (report benchReport, failed error) {
	led := n.spread(ctx, h)
	if len(led) == 0 { // a single shard has one node do it all
		time.Sleep(order.For)
		return report, nil
	}
	keys := n.keys(h, led)
	workers := order.Workers
	if n.Shards == 1 {
		workers *= 3
	}
	before, _ := testkit.Usage()
	var ops atomic.Int64
	var mu sync.Mutex
	var group sync.WaitGroup
	deadline := time.Now().Add(order.For)
	for range workers {
		group.Go(func() {
			micros, count, err := n.work(h, keys, order.Get, deadline)
			ops.Add(count)
			mu.Lock()
			defer mu.Unlock()
			report.Micros = append(report.Micros, micros...)
			if err != nil {
				failed = err
			}
		})
	}
	group.Wait()
	time.Sleep(time.Until(deadline))
	report.Ops = ops.Load()
	report.CPU, report.RSS = testkit.Usage()
	report.CPU -= before
	return report, failed
}

// keys returns keys of the shards that this node leads.
func (n benchNode) keys(h *Host, led []base.ShardID) []base.Key {
	var keys []base.Key
	for i := range 60_000 {
		if key := base.K("user/"+strconv.Itoa(i), "profile"); slices.Contains(led, h.ShardOf(key)) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (n benchNode) work(h *Host, keys []base.Key, get bool, deadline time.Time) (micros []int64, count int64, err error) {
	ctx := context.Background()
	value := make([]byte, 256)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	for start := time.Now(); start.Before(deadline); count++ {
		key := keys[rand.IntN(len(keys))]
		if get {
			_, err = h.Get(ctx, h.ShardOf(key), key, base.ReadOptions{})
		} else {
			_, err = h.Write(ctx, &base.Write{Key: key, Value: value}, base.RequestID{})
		}
		if err != nil {
			return micros, count, err
		}
		now := time.Now()
		if count%4 == 0 {
			micros = append(micros, now.Sub(start).Microseconds())
		}
		start = now
	}
	return micros, count, nil
}
