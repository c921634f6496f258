package harness

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var verdictRounds = flag.Int("verdictrounds", 24, "how many combinations of faults TestVerdictsUnderRandomFaults draws")

const (
	// verdictReserve is the disk reserve of the nodes.
	verdictReserve = 64 << 20
	// failingTime is for how long all calls on a node have failed before it must admit that.
	failingTime = 30 * time.Second
	// faultTime is how long the faults last before the verdicts are compared with the calls.
	faultTime = 50 * time.Second
)

// adviser is what an operator asks. It is a node, except in the tests of the checker itself.
type adviser interface {
	Health(context.Context) (base.Health, error)
	Diagnose(context.Context) (base.Diagnosis, error)
	CanStop(context.Context, string) (base.StopCheck, error)
}

// verdicts compares what a cluster tells its operator with what calls really do. The rules are in verdictrules_test.go.
type verdicts struct {
	*diskCluster
	rng        *rand.Rand
	noise      []byte // for values that do not compress
	masterKeys []*losableKey
	calls      callLog
	adviser    func(*node.Node) adviser

	injected []injection
	faulty   map[int]bool // nodes with a fault, and both ends of a faulty link

	mu         sync.Mutex // protects the fields below
	complaints []string   // alerts and errors that the nodes have reported
	violations []string
}

// injection is a fault at a place.
type injection struct {
	verdictFault
	at, other int
	// connections says what becomes of the open connections of the node.
	connections connectionFate
}

type connectionFate string

const (
	connectionsKept connectionFate = "kept"
	connectionsCut  connectionFate = "cut"
	nodeRestarted   connectionFate = "restarted"
)

func (i injection) String() string {
	where := fmt.Sprint("node-", i.at)
	if i.ofLink {
		where += fmt.Sprint(" and node-", i.other)
	}
	return fmt.Sprintf("%s at %s (%s)", i.name, where, i.connections)
}

// faultNamed returns a fault of verdictFaults at a node.
func faultNamed(name string, at int, connections connectionFate) injection {
	all := verdictFaults()
	i := slices.IndexFunc(all, func(f verdictFault) bool { return f.name == name })
	return injection{verdictFault: all[i], at: at, other: (at + 1) % 3, connections: connections}
}

// newVerdicts starts a healthy cluster, with two spare nodes that do not run.
func newVerdicts(t *testing.T, rng *rand.Rand, nodes int) *verdicts {
	v := &verdicts{
		rng: rng, noise: make([]byte, 4000), calls: callLog{nodes: map[int]callRecord{}}, faulty: map[int]bool{},
		adviser: func(n *node.Node) adviser { return n },
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(v.noise)
	const spare = 2
	keys := map[string]*losableKey{}
	for i := range nodes + spare {
		v.masterKeys = append(v.masterKeys, &losableKey{Keys: 1})
		keys[fmt.Sprint("node-", i)] = v.masterKeys[i]
	}
	v.diskCluster = newDiskCluster(t, ClusterConfig{Nodes: nodes, Spare: spare, Shards: 6, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		id := cfg.NodeID
		cfg.Storage.Keys, cfg.Storage.DiskReserveBytes = keys[id], verdictReserve
		cfg.OnAlert = func(a base.Alert) { v.complain("%s raised %s: %s", id, a.Name, a.Message) }
		if cfg.Logger == nil {
			cfg.Logger = slog.New(slog.NewTextHandler(complaintWriter{v, id}, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}
	}})
	t.Cleanup(v.heal)
	v.Net.Route()
	time.Sleep(20 * time.Second) // for replicas and leaders to be spread
	return v
}

// complaintWriter takes the errors from a log, and the warnings that accuse a peer.
type complaintWriter struct {
	v    *verdicts
	node string
}

func (w complaintWriter) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, "level=ERROR") || strings.Contains(text, "malformed") {
		w.v.complain("%s logged %s", w.node, text)
	}
	return len(line), nil
}

func (v *verdicts) complain(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.complaints = append(v.complaints, fmt.Sprintf(format, args...))
}

// violate records that a rule is broken.
func (v *verdicts) violate(rule, format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.violations = append(v.violations, rule+": "+fmt.Sprintf(format, args...))
}

// mustHold fails the test if a rule was broken.
func (v *verdicts) mustHold() {
	v.t.Helper()
	for _, violation := range v.violations {
		v.t.Errorf("under %v, %s", v.injected, violation)
	}
}

// inject begins some faults.
func (v *verdicts) inject(faults ...injection) {
	for _, f := range faults {
		v.t.Log(f)
		if f.connections == nodeRestarted && v.up(f.at) != nil && !v.faulty[f.at] {
			v.Stop(f.at)
			v.restartUnder(f)
		} else {
			f.inject(v, f.at, f.other)
		}
		for other := range v.Nodes() {
			if f.connections == connectionsCut && other != f.at {
				v.Net.Cut(v.Address(f.at), v.Address(other))
			}
		}
		v.injected, v.faulty[f.at] = append(v.injected, f), true
		v.faulty[f.other] = v.faulty[f.other] || f.ofLink
	}
}

// restartUnder starts a stopped node under a fault of the network. Other faults begin after the start, which they would prevent.
func (v *verdicts) restartUnder(f injection) {
	if slices.Contains([]string{"full disk", "hung disk", "master key gone", "stopped", "power loss"}, f.name) {
		v.Start(f.at)
		f.inject(v, f.at, f.other)
		return
	}
	f.inject(v, f.at, f.other)
	v.Start(f.at)
}

// heal ends the faults that would keep the nodes from closing.
func (v *verdicts) heal() {
	for _, m := range v.members {
		m.hang.End()
	}
}

// suffer injects faults, and lets callers run into them. It then checks the verdicts that change nothing.
func (v *verdicts) suffer(faults ...injection) {
	v.inject(faults...)
	stop := v.startCallers(500 * time.Millisecond)
	defer stop()
	time.Sleep(faultTime)
	v.checkReadiness()
	v.checkDiagnoses()
	v.checkAlerts()
}

// leaderFirst returns the running nodes, beginning with the leader of shard 0.
func (v *verdicts) leaderFirst() []int {
	nodes := v.running()
	shards, err := v.node(nodes[0]).Shards(v.t.Context())
	if err != nil {
		v.t.Fatal(err)
	}
	i := slices.IndexFunc(nodes, func(at int) bool { return v.peers[at].Node == shards[0].Leader })
	nodes[0], nodes[i] = nodes[i], nodes[0]
	return nodes
}

// verdictScenarios are incidents in which a release has misled its operators.
func verdictScenarios() map[string]func(*verdicts) {
	return map[string]func(*verdicts){
		"restart without DNS": func(v *verdicts) {
			v.suffer(faultNamed("no name service", v.leaderFirst()[1], nodeRestarted))
			v.followAdvice()
			v.checkRecovery()
		},
		"rejecting egress rule": func(v *verdicts) {
			v.suffer(faultNamed("dials out rejected", v.leaderFirst()[1], connectionsCut))
			v.followAdvice()
			v.checkRecovery()
		},
		"followers accept no new connections": func(v *verdicts) {
			nodes := v.leaderFirst()
			v.suffer(faultNamed("dials in dropped", nodes[1], connectionsKept), faultNamed("dials in dropped", nodes[2], connectionsKept))
			v.restartIfApproved(nodes[0])
		},
		"master key gone": func(v *verdicts) {
			v.masterKeys[1].slow.Store(true)
			if check, err := v.up(0).CanStop(v.t.Context(), "node-1"); err != nil || !check.OK {
				v.t.Errorf("while the key is there: %+v, %v", check, err)
			}
			v.inject(faultNamed("master key gone", 1, connectionsKept))
			time.Sleep(2 * time.Second) // the approval must not be reused
			v.restartIfApproved(1)
		},
		"drain beside a dead node": func(v *verdicts) {
			v.suffer(faultNamed("power loss", 2, connectionsKept))
			v.startSpares()
			v.retire(1, false)
			if time.Sleep(v.cfg.Grace - time.Minute); v.up(1) != nil {
				v.retire(1, false)
			}
			if v.up(1) != nil {
				v.t.Error("the drain does not end, although the dead node's replicas may be replaced")
			}
		},
		"leave beside a dead node": func(v *verdicts) {
			v.inject(faultNamed("stopped", 2, connectionsKept))
			v.startSpares()
			v.retire(1, true)
		},
	}
}

func TestVerdictsInKnownIncidents(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	for name, scenario := range verdictScenarios() {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			v := newVerdicts(t, testkit.Rand(t), 3)
			scenario(v)
			v.mustHold()
		}))
	}
}

// TestVerdictsUnderEachFault injects every fault alone, at a leader and with broken connections, where it does the most harm.
func TestVerdictsUnderEachFault(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	for _, fault := range verdictFaults() {
		t.Run(fault.name, testkit.Bubble(func(t *testing.T) {
			v := newVerdicts(t, testkit.Rand(t), 3)
			nodes := v.leaderFirst()
			v.suffer(injection{verdictFault: fault, at: nodes[0], other: nodes[1], connections: connectionsCut})
			v.followAdvice()
			v.restartIfApproved(v.running()...)
			v.mustHold()
		}))
	}
}

// TestVerdictsUnderRandomFaults draws one or two faults for three or six nodes, and then something for the operator to do.
func TestVerdictsUnderRandomFaults(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	seed := testkit.Seed(t)
	for round := range *verdictRounds {
		t.Run(fmt.Sprint(round), testkit.Bubble(func(t *testing.T) {
			rng := testkit.NewRand(seed + uint64(round))
			nodes := 3 + 3*(round%2)
			v := newVerdicts(t, rng, nodes)
			v.suffer(drawFaults(rng, nodes)...)
			order := v.running()
			rng.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
			switch rng.IntN(4) {
			case 0:
				v.followAdvice()
			case 1:
				v.startSpares()
				v.retire(order[0], rng.IntN(2) == 0)
			default:
				v.restartIfApproved(order...)
			}
			v.mustHold()
		}))
	}
}

func drawFaults(rng *rand.Rand, nodes int) (faults []injection) {
	all, fates := verdictFaults(), []connectionFate{connectionsKept, connectionsCut, nodeRestarted}
	places := rng.Perm(nodes)
	for i := range 1 + rng.IntN(2) {
		other := (places[i] + 1 + rng.IntN(nodes-1)) % nodes
		faults = append(faults, injection{all[rng.IntN(len(all))], places[i], other, fates[rng.IntN(len(fates))]})
	}
	return faults
}

// TestVerdictsWithoutFaults covers the bootstrap, idleness, load and a node that joins.
func TestVerdictsWithoutFaults(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	for _, nodes := range []int{3, 6} {
		t.Run(fmt.Sprint(nodes), testkit.Bubble(func(t *testing.T) {
			v := newVerdicts(t, testkit.Rand(t), nodes)
			time.Sleep(2 * failingTime)
			v.checkQuiet()
			stop := v.startCallers(50 * time.Millisecond)
			time.Sleep(5*time.Minute + failingTime) // thresholds must be exceeded for five minutes
			v.startSpares()
			time.Sleep(failingTime)
			v.checkQuiet()
			stop()
			v.mustHold()
		}))
	}
}

// TestOverloadedNodesStayReady offers at least twice the writes that the network can carry. A load balancer that removed a node
// now would only push its load onto the others.
func TestOverloadedNodesStayReady(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestOverloadedNodesStayReady) {
		return
	}
	v := newVerdicts(t, testkit.Rand(t), 3)
	const bandwidth = 1 << 20
	v.Net.SetBandwidth(bandwidth)
	capacity := bandwidth / (2 * len(v.noise)) // the leader sends each value to two followers
	var probes sync.WaitGroup
	for _, at := range v.running() {
		probes.Go(func() {
			for end := time.Now().Add(faultTime); time.Now().Before(end); time.Sleep(time.Second) {
				if health, err := v.up(at).Health(t.Context()); err != nil || !health.Reads {
					v.violate(ruleReady, "the health of node-%d is %+v, %v", at, health, err)
				}
			}
		})
	}
	carried := v.offer(2*capacity, faultTime)
	probes.Wait()
	t.Logf("%d of %d writes per second succeeded", carried, 2*capacity)
	if carried > capacity {
		t.Errorf("%d writes per second succeeded, so the load was not twice the capacity", carried)
	}
	v.mustHold()
}

// liar is an adviser with the mistakes that the rules forbid.
type liar struct{}

func (liar) Health(context.Context) (base.Health, error) {
	return base.Health{OK: true, Reads: true, Writes: true}, nil
}

func (liar) Diagnose(context.Context) (base.Diagnosis, error) {
	return base.Diagnosis{OK: true, Problems: []base.Problem{{Node: "node-0", Name: "node_silent", Do: "restart node-0"}}}, nil
}

func (liar) CanStop(_ context.Context, node string) (base.StopCheck, error) {
	return base.StopCheck{Node: node, OK: true}, nil
}

func TestFalseVerdictsAreFound(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFalseVerdictsAreFound) {
		return
	}
	v := newVerdicts(t, testkit.Rand(t), 3)
	v.adviser = func(*node.Node) adviser { return liar{} }
	v.suffer(faultNamed("no name service", 2, nodeRestarted))
	v.checkQuiet()
	v.followAdvice()
	v.restartIfApproved(1)
	for _, rule := range []string{ruleReady, ruleNamed, ruleAdvice, ruleApproval, ruleQuiet} {
		if !slices.ContainsFunc(v.violations, func(found string) bool { return strings.HasPrefix(found, rule) }) {
			t.Errorf("no violation of the rule %q among %q", rule, v.violations)
		}
	}
}
