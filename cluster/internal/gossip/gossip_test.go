package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// waitTimeout is above the longest wait here: a node is forgotten after some 70 s.
const waitTimeout = 90 * time.Second

// testLog is a logger that ends with the test.
type testLog struct {
	t    *testing.T
	mu   sync.Mutex
	done bool
}

func (l *testLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.done {
		l.t.Logf("%s", p)
	}
	return len(p), nil
}

func newTestLogger(t *testing.T, node string) *slog.Logger {
	w := &testLog{t: t}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.done = true
	})
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", node)
}

// world is some nodes on a faulty network.
type world struct {
	t    *testing.T
	net  *faultnet.Net
	rand *rand.Rand
	mu   sync.Mutex
	next map[string]uint64 // boot numbers
}

func newWorld(t *testing.T) *world {
	r := testkit.Rand(t)
	w := &world{t: t, net: faultnet.New(r.Uint64()), rand: r, next: map[string]uint64{}}
	t.Cleanup(w.net.Close)
	return w
}

// config returns what a node is started with.
func (w *world) config(id, addr string, seeds ...string) Config {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next[id]++
	return Config{
		Network: w.net.Node(addr), NodeID: id, Boot: w.next[id], Advertise: addr, ClusterID: "cluster-1",
		ProtocolMin: 1, ProtocolMax: 1, Seeds: func() []string { return seeds }, Logger: newTestLogger(w.t, id), Clock: time.Now,
	}
}

// open starts a node that the test need not close.
func (w *world) open(cfg Config) *Gossip {
	w.t.Helper()
	cfg.Network.Introduce(cfg.NodeID)
	g, err := Start(cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		if err := g.Close(); err != nil {
			w.t.Error(err)
		}
	})
	return g
}

// nodes starts n nodes that each know one of the others.
func (w *world) nodes(n int) (list []*Gossip) {
	for i := range n {
		list = append(list, w.open(w.config(nodeID(i), nodeAddr(i), nodeAddr(w.rand.IntN(max(1, i))))))
	}
	return list
}

func nodeID(i int) string   { return fmt.Sprint("node-", i) }
func nodeAddr(i int) string { return fmt.Sprint("address-", i) }

func (w *world) eventually(what string, cond func() bool) {
	w.t.Helper()
	testkit.Eventually(w.t, waitTimeout, what, cond)
}

// member returns what g knows of a node; the zero Member if that is dead.
func member(g *Gossip, id string) Member {
	list := g.Members()
	i := slices.IndexFunc(list, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}
	}
	return list[i]
}

// dead reports whether a node is none of the members that the others know.
func dead(id string, others ...*Gossip) bool {
	return !slices.ContainsFunc(others, func(g *Gossip) bool { return member(g, id).ID != "" })
}

// whole reports whether all of the nodes see all of them alive.
func whole(list []*Gossip) bool {
	return !slices.ContainsFunc(list, func(g *Gossip) bool { return !sees(g, len(list)) })
}

// sees reports whether g knows exactly n members, none of them suspect.
func sees(g *Gossip, n int) bool {
	members := g.Members()
	return len(members) == n && !slices.ContainsFunc(members, func(m Member) bool { return m.Suspect })
}

func TestJoin(t *testing.T) {
	t.Parallel()
	for n := 1; n <= 7; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				list := w.nodes(n)
				w.eventually("all to see all", func() bool { return whole(list) })
				select {
				case <-list[0].Changed():
				default:
					t.Error("no change was told")
				}
			})
		})
	}
}

// TestSeedComesLater: who is alone keeps trying, and asks for seeds anew.
func TestSeedComesLater(t *testing.T) {
	if testkit.Simulate(t, TestSeedComesLater) {
		return
	}
	w := newWorld(t)
	var mu sync.Mutex
	seeds := []string{"nobody", nodeAddr(0), "not an address"} // itself, too
	cfg := w.config(nodeID(0), nodeAddr(0))
	cfg.Seeds = func() []string {
		mu.Lock()
		defer mu.Unlock()
		return seeds
	}
	a, b := w.open(cfg), w.open(w.config(nodeID(1), nodeAddr(1)))
	mu.Lock()
	seeds = []string{nodeAddr(1)}
	mu.Unlock()
	w.eventually("both to see both", func() bool { return whole([]*Gossip{a, b}) })
}

func TestMetaSpreads(t *testing.T) {
	if testkit.Simulate(t, TestMetaSpreads) {
		return
	}
	w := newWorld(t)
	list := w.nodes(4)
	w.eventually("all to see all", func() bool { return whole(list) })
	for i := range 20 {
		list[1].SetMeta(Meta{CatalogEpoch: uint64(i), RefusesToLead: i%2 == 1})
	}
	want := Meta{CatalogEpoch: 19, RefusesToLead: true}
	w.eventually("the last change everywhere", func() bool {
		return !slices.ContainsFunc(list, func(g *Gossip) bool { return member(g, nodeID(1)).Meta != want })
	})
}

// TestDeathAndReturn: a node dies without a word, and another start of it, at
// another address, takes its place.
func TestDeathAndReturn(t *testing.T) {
	if testkit.Simulate(t, TestDeathAndReturn) {
		return
	}
	w := newWorld(t)
	list := w.nodes(4)
	w.eventually("all to see all", func() bool { return whole(list) })
	if err := list[3].Close(); err != nil {
		t.Fatal(err)
	}
	w.eventually("the death to be noticed", func() bool { return dead(nodeID(3), list[:3]...) })
	list[3] = w.open(w.config(nodeID(3), "elsewhere", nodeAddr(0)))
	w.eventually("the node to be back", func() bool {
		m := member(list[1], nodeID(3))
		return whole(list) && m.boot == 2 && m.Addr == "elsewhere"
	})
}

// TestSuspicion: a node that is cut off is suspected before it is dead, by the
// others and by itself, and alive again when it is not.
func TestSuspicion(t *testing.T) {
	if testkit.Simulate(t, TestSuspicion) {
		return
	}
	w := newWorld(t)
	list := w.nodes(3)
	w.eventually("all to see all", func() bool { return whole(list) })
	w.net.Isolate(nodeAddr(2))
	w.eventually("a suspicion", func() bool { return member(list[0], nodeID(2)).Suspect || member(list[1], nodeID(2)).Suspect })
	w.eventually("the death", func() bool { return dead(nodeID(2), list[:2]...) })
	w.eventually("the others to be dead for the one", func() bool { return sees(list[2], 1) })
	w.net.Heal()
	w.eventually("all to see all", func() bool { return whole(list) })
}

func TestLeave(t *testing.T) {
	if testkit.Simulate(t, TestLeave) {
		return
	}
	w := newWorld(t)
	list := w.nodes(4)
	w.eventually("all to see all", func() bool { return whole(list) })
	if err := list[2].Leave(testkit.Context(t)); err != nil {
		t.Fatal(err)
	}
	w.eventually("all to know", func() bool { return dead(nodeID(2), list[0], list[1], list[3]) })
	if err := list[2].Close(); err != nil {
		t.Fatal(err)
	}
	list[2] = w.open(w.config(nodeID(2), nodeAddr(2), nodeAddr(1)))
	w.eventually("it to be back", func() bool { return whole(list) })
}

func TestLeaveAlone(t *testing.T) {
	if testkit.Simulate(t, TestLeaveAlone) {
		return
	}
	w := newWorld(t)
	pair := w.nodes(2)
	w.eventually("both to see both", func() bool { return whole(pair) })
	if err := pair[0].Leave(testkit.Context(t)); err != nil {
		t.Error(err)
	}
	w.eventually("the other to know", func() bool { return dead(nodeID(0), pair[1]) })
	if err := pair[1].Leave(testkit.Context(t)); err != nil {
		t.Error(err)
	}
}

// TestLeaveGivesUp: no other node can be reached.
func TestLeaveGivesUp(t *testing.T) {
	if testkit.Simulate(t, TestLeaveGivesUp) {
		return
	}
	w := newWorld(t)
	pair := w.nodes(2)
	w.eventually("both to see both", func() bool { return whole(pair) })
	w.net.Isolate(nodeAddr(0))
	ctx, cancel := context.WithTimeout(testkit.Context(t), 300*time.Millisecond)
	defer cancel()
	if err := pair[0].Leave(ctx); err == nil && !dead(nodeID(1), pair[0]) {
		t.Error("Leave succeeded though no peer has seen it")
	}
}

// TestSplitHeals: each half has forgotten the other when they are together
// again.
func TestSplitHeals(t *testing.T) {
	if testkit.Simulate(t, TestSplitHeals) {
		return
	}
	w := newWorld(t)
	list := w.nodes(4)
	w.eventually("all to see all", func() bool { return whole(list) })
	w.net.Partition([]string{nodeAddr(0), nodeAddr(1)}, []string{nodeAddr(2), nodeAddr(3)})
	for _, g := range list {
		w.eventually("the other half to be forgotten", func() bool { return sees(g, 2) && forgotten(g) })
	}
	w.net.Heal()
	w.eventually("all to see all", func() bool { return whole(list) })
}

// forgotten reports whether memberlist knows only live nodes.
func forgotten(g *Gossip) bool {
	nodes, err := g.readState()
	return err == nil && len(nodes) == len(g.Members())
}

// TestMassRestart: all nodes crash at once and come back at the same addresses.
func TestMassRestart(t *testing.T) {
	if testkit.Simulate(t, TestMassRestart) {
		return
	}
	w := newWorld(t)
	list := w.nodes(5)
	w.eventually("all to see all", func() bool { return whole(list) })
	for range 2 {
		for _, g := range list {
			if err := g.Close(); err != nil {
				t.Fatal(err)
			}
		}
		for i := range list {
			list[i] = w.open(w.config(nodeID(i), nodeAddr(i), nodeAddr((i+1)%len(list))))
		}
		w.eventually("all to see all", func() bool { return whole(list) })
	}
	for _, m := range list[0].Members() {
		if m.boot != 3 {
			t.Errorf("%+v", m)
		}
	}
}

// TestOtherClusters never merge, even when they know each other's addresses,
// and when a node comes up at an address of the other.
func TestOtherClusters(t *testing.T) {
	if testkit.Simulate(t, TestOtherClusters) {
		return
	}
	w := newWorld(t)
	var halves [2][]*Gossip
	all := []string{nodeAddr(0), nodeAddr(1), nodeAddr(2), nodeAddr(3)}
	for i := range 4 {
		cfg := w.config(nodeID(i), nodeAddr(i), all...)
		cfg.ClusterID = fmt.Sprint("cluster-", i%2)
		halves[i%2] = append(halves[i%2], w.open(cfg))
	}
	w.eventually("each to find its own", func() bool { return whole(halves[0]) && whole(halves[1]) })
	for _, g := range slices.Concat(halves[0], halves[1]) {
		if len(g.Members()) != 2 {
			t.Errorf("%+v", g.Members())
		}
	}
	// One of the first cluster takes over the address of one of the second.
	if err := errors.Join(halves[0][1].Close(), halves[1][1].Close()); err != nil {
		t.Fatal(err)
	}
	cfg := w.config(nodeID(2), nodeAddr(3), all...)
	cfg.ClusterID = "cluster-0"
	halves[0][1] = w.open(cfg)
	w.eventually("it to join its own", func() bool { return whole(halves[0]) && dead(nodeID(3), halves[1][0]) })
	if !dead(nodeID(2), halves[1][0]) {
		t.Error("the clusters have merged")
	}
}

// TestOtherProtocol: a node that speaks another protocol is kept out, by both
// sides, also when it is heard of through a third.
func TestOtherProtocol(t *testing.T) {
	if testkit.Simulate(t, TestOtherProtocol) {
		return
	}
	w := newWorld(t)
	versions := [][2]uint16{{1, 1}, {1, 2}, {2, 3}}
	var list []*Gossip
	for i, v := range versions {
		cfg := w.config(nodeID(i), nodeAddr(i), nodeAddr(0), nodeAddr(1), nodeAddr(2))
		cfg.ProtocolMin, cfg.ProtocolMax = v[0], v[1]
		list = append(list, w.open(cfg))
	}
	w.eventually("all to see those they understand", func() bool {
		return sees(list[0], 2) && sees(list[1], 3) && sees(list[2], 2)
	})
	if !dead(nodeID(2), list[0]) {
		t.Error("a node of another protocol was let in")
	}
}

// TestClockOffsets: each node has another idea of the time.
func TestClockOffsets(t *testing.T) {
	if testkit.Simulate(t, TestClockOffsets) {
		return
	}
	w := newWorld(t)
	skews := []time.Duration{0, 3 * time.Second, -2 * time.Hour}
	var list []*Gossip
	for i, skew := range skews {
		cfg := w.config(nodeID(i), nodeAddr(i), nodeAddr(0))
		cfg.Clock = func() time.Time { return time.Now().Add(skew) }
		list = append(list, w.open(cfg))
	}
	w.eventually("all to know all clocks", func() bool {
		for i, g := range list {
			offsets := g.Offsets()
			for j := range list {
				o, ok := offsets[nodeID(j)]
				if i == j {
					continue
				}
				// The machine may be busy between an answer and its reading.
				if wrong := (o.Offset - (skews[j] - skews[i])).Abs(); !ok || wrong > o.Uncertainty+200*time.Millisecond || o.At.IsZero() {
					return false
				}
			}
		}
		return true
	})
}

// TestFaults: delays and cut connections do not keep the nodes apart.
func TestFaults(t *testing.T) {
	if testkit.Simulate(t, TestFaults) {
		return
	}
	w := newWorld(t)
	w.net.SetFaults(faultnet.Faults{Delay: 0.05, Cut: 0.02, MaxDelay: 30 * time.Millisecond})
	list := w.nodes(4)
	w.eventually("all to see all, and some faults", func() bool { return w.net.Stats().Cut > 10 && whole(list) })
	w.net.SetFaults(faultnet.Faults{})
	for range 5 {
		w.net.CutAll()
	}
	w.eventually("all to see all", func() bool { return whole(list) })
}

// TestSameIDTwice: of two living starts of a node the later one counts.
func TestSameIDTwice(t *testing.T) {
	if testkit.Simulate(t, TestSameIDTwice) {
		return
	}
	w := newWorld(t)
	list := w.nodes(2)
	again := w.open(w.config(nodeID(1), "copy", nodeAddr(0)))
	w.eventually("the later one to count", func() bool {
		for _, g := range []*Gossip{list[0], list[1], again} {
			if m := member(g, nodeID(1)); m.boot != 2 || m.Addr != "copy" || !sees(g, 2) {
				return false
			}
		}
		return true
	})
}

// TestMalformedConnections: connections that are not gossip are closed, and the node goes on.
func TestMalformedConnections(t *testing.T) {
	if testkit.Simulate(t, TestMalformedConnections) {
		return
	}
	w := newWorld(t)
	list := w.nodes(2)
	w.eventually("both to see both", func() bool { return whole(list) })
	other := w.net.Node("other")
	packets := hello{kind: frameHelloPackets, from: "other"}.frame()
	streams := hello{kind: frameHelloStream}.frame()
	for _, data := range [][]byte{
		nil, {0}, []byte("GET / HTTP/1.1\r\n\r\n"), packets, streams, slices.Concat(packets, packets),
		slices.Concat(packets, testkit.Bytes(w.rand, 5000)), slices.Concat(streams, testkit.Bytes(w.rand, 5000)),
		slices.Concat(packets, finish(append(wire.BeginFrame(nil), "no message"...), framePacket)),
	} {
		conn, err := other.Dial(testkit.Context(t), nodeAddr(0), Kind)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Write(data) // the node may have closed it already
		if err := conn.Close(); err != nil {
			t.Fatal(err)
		}
	}
	third := w.open(w.config(nodeID(2), nodeAddr(2), nodeAddr(0)))
	w.eventually("all to see all", func() bool { return whole(append(list, third)) })
}

func TestStartFails(t *testing.T) {
	if testkit.Simulate(t, TestStartFails) {
		return
	}
	w := newWorld(t)
	cfg := w.config("a", "a/b")
	if _, err := Start(cfg); !errors.Is(err, base.ErrInvalid) {
		t.Error(err)
	}
	cfg.Advertise = "addr"
	w.open(cfg)
	if _, err := Start(cfg); err == nil {
		t.Error("two nodes at one address")
	}
}

// TestCloseIsComplete: nothing is left, though a probe is under way that
// memberlist would wait for longer than the check for leaks does. In simulated time it would be over at once.
func TestCloseIsComplete(t *testing.T) {
	testkit.CheckNoLeaks(t)
	w := newWorld(t)
	var list []*Gossip
	for i := range 4 {
		list = append(list, w.open(w.config(nodeID(i), nodeAddr(i), nodeAddr(0))))
	}
	w.eventually("all to see all", func() bool { return whole(list) })
	w.net.Isolate(nodeAddr(0)) // so that its pings stay without answers
	before := latest(list[0].transport)
	w.eventually("a probe", func() bool { return latest(list[0].transport) != before })
	for _, g := range list {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestCloseWaitsForStreams: memberlist serves a stream on a goroutine of its own, and does not wait for it.
func TestCloseWaitsForStreams(t *testing.T) {
	if testkit.Simulate(t, TestCloseWaitsForStreams) {
		return
	}
	w := newWorld(t)
	cfg := w.config("a", "address-a")
	transport, err := newTransport(&cfg)
	if err != nil {
		t.Fatal(err)
	}
	peer, err := w.net.Node("address-b").Dial(testkit.Context(t), cfg.Advertise, Kind)
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	if _, err := peer.Write(hello{kind: frameHelloStream}.frame()); err != nil {
		t.Fatal(err)
	}
	served := <-transport.StreamCh()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		transport.close()
	}()
	select {
	case <-closed:
		t.Error("closed while a stream is served")
	case <-time.After(100 * time.Millisecond):
	}
	_ = served.Close()
	<-closed
}

func latest(t *transport) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lastPing
}

// TestMetaAfterLeave: a node that goes on after it has left is forgotten by its own
// memberlist, which would panic if it were told of a change then.
func TestMetaAfterLeave(t *testing.T) {
	if testkit.Simulate(t, TestMetaAfterLeave) {
		return
	}
	w := newWorld(t)
	pair := w.nodes(2)
	w.eventually("both to see both", func() bool { return whole(pair) })
	if err := pair[0].Leave(testkit.Context(t)); err != nil {
		t.Fatal(err)
	}
	w.eventually("it to forget itself", func() bool {
		nodes, err := pair[0].readState()
		return err == nil && !slices.ContainsFunc(nodes, func(n nodeState) bool { return n.Name == pair[0].name })
	})
	pair[0].SetMeta(Meta{Full: true})
	pair[0].publish()
}
