package server

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var bootPlans = flag.Int("bootplans", 100, "plans of TestManyRandomBootstraps")

// The rule: servers that can reach each other end in one cluster, or an error or alert says why not. None exits over a
// setting that nobody made.
func TestRandomBootstraps(t *testing.T) {
	testkit.CITier(t)
	runRandomBootstraps(t, 6)
}

func TestManyRandomBootstraps(t *testing.T) {
	testkit.RowOnly(t)
	runRandomBootstraps(t, *bootPlans)
}

func runRandomBootstraps(t *testing.T, plans int) {
	rng := testkit.Rand(t)
	for i := range plans {
		plan, seed := drawBootPlan(rng), rng.Uint64()
		t.Run(fmt.Sprint(i), testkit.Bubble(func(t *testing.T) { runBootPlan(t, plan, seed) }))
	}
}

// Each of these plans once broke the rule, and has one right outcome.
func TestKnownBootstraps(t *testing.T) {
	testkit.CITier(t)
	first, second := bootNode{}, bootNode{seeds: []int{0}}
	file := func(seeds ...int) bootNode { return bootNode{seeds: seeds, seedsInFile: true} }
	explicit := func(expect int, seeds ...int) bootNode { return bootNode{seeds: seeds, expect: expect} }
	serves := func(o bootOutcome) bool { return o.cluster != "" }
	exits := func(text string) func(bootOutcome) bool {
		return func(o bootOutcome) bool { return o.exited != nil && strings.Contains(o.exited.Error(), text) }
	}
	namesExpect := func(o bootOutcome) bool { return o.exited == nil && o.loggedError("--expect") }
	for name, c := range map[string]struct {
		nodes []bootNode
		wipe  bool                   // the first
		want  func(bootOutcome) bool // of the first
	}{
		"one file lists two of three":           {[]bootNode{file(1, 2), file(1, 2), file(1, 2)}, false, serves},
		"one file lists three of five":          {[]bootNode{file(2, 3, 4), file(2, 3, 4), file(2, 3, 4), file(2, 3, 4), file(2, 3, 4)}, false, serves},
		"only one has chosen its expect":        {[]bootNode{explicit(3, 1, 2), file(1, 2), file(1, 2)}, false, serves},
		"an explicit mismatch":                  {[]bootNode{explicit(2, 1, 2), explicit(4, 1, 2), explicit(4, 1, 2)}, false, exits("it expects 4 nodes")},
		"the files contradict each other":       {[]bootNode{file(1), file(0, 2), file(0, 1)}, false, namesExpect},
		"all only join":                         {[]bootNode{explicit(0, 1), explicit(0, 0)}, false, namesExpect},
		"the first returns as a cluster":        {[]bootNode{{clusterPort: true}, second, second}, true, exits("is still a member of cluster")},
		"the first returns as a standalone one": {[]bootNode{first, second, second}, true, serves},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			plan := bootPlan{style: name, nodes: c.nodes}
			for i := range c.nodes {
				plan.events = append(plan.events, bootEvent{0, eventStart, []int{i}})
			}
			if c.wipe {
				plan.events = append(plan.events, bootEvent{10 * time.Second, eventWipe, []int{0}})
			}
			server := runBootPlan(t, plan, testkit.Seed(t))[0]
			if o := server.outcome(); !c.want(o) || c.wipe != strings.Contains(server.logged(), "this node has no Peers (--seeds)") {
				t.Errorf("%+v\n%s", o, server.logged())
			}
		}))
	}
}

// Two founders have no quorum once one has lost its disk. The other has agreed to their cluster, but cannot open yet.
func TestFounderLosesItsDisk(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFounderLosesItsDisk) {
		return
	}
	w := newSimWorld(t, testkit.Seed(t))
	for range 2 {
		file, flags := bootNode{seeds: []int{0, 1}, expect: 2}.settings()
		w.add(file, flags...).start()
	}
	lost, survivor := w.servers[0], w.servers[1]
	testkit.Eventually(t, time.Minute, "the decision", func() bool { return strings.Contains(survivor.logged(), "cluster created") })
	lost.wipe()
	lost.start()
	time.Sleep(90 * time.Second)
	if o := survivor.outcome(); !o.loggedError("start all with empty data directories") {
		t.Fatalf("%+v\n%s", o, survivor.logged())
	}

	// The advice works.
	lost.wipe()
	survivor.wipe()
	lost.start()
	survivor.start()
	time.Sleep(10 * time.Second)
	if faults := (bootPlan{}).faultsOfSoundStart(w.servers, []bootOutcome{lost.outcome(), survivor.outcome()}); len(faults) > 0 {
		t.Error(faults)
	}
}

// bootOutcome is what an operator sees of a server.
type bootOutcome struct {
	exited  error
	cluster string // its ID, or for a standalone server its name; empty if it does not serve
	alerts  []cache.Alert
	errors  []string // the lines of its log with that level
}

func (s *simServer) outcome() (o bootOutcome) {
	for line := range strings.Lines(s.logged()) {
		if strings.Contains(line, " level=ERROR ") {
			o.errors = append(o.errors, line)
		}
	}
	var who struct {
		ClusterID string `json:"cluster_id"`
	}
	if o.exited = s.exitError(); o.exited != nil || s.call("GET", "/api/auth/whoami?details=true", "", &who) != nil {
		return o
	}
	if o.cluster = who.ClusterID; o.cluster == "" {
		o.cluster = s.name
	}
	var active struct{ Alerts []cache.Alert }
	_ = s.call("GET", "/api/monitoring/alerts", "", &active) // a missing alert fails the test
	o.alerts = active.Alerts
	return o
}

func (o bootOutcome) hasAlert(names ...string) bool {
	return slices.ContainsFunc(o.alerts, func(a cache.Alert) bool {
		kind, _, _ := strings.Cut(a.Name, ":")
		return slices.Contains(names, kind)
	})
}

func (o bootOutcome) loggedError(text string) bool {
	return slices.ContainsFunc(o.errors, func(line string) bool { return strings.Contains(line, text) })
}

// runBootPlan runs the events of a plan, waits until the rule holds, and returns the servers.
func runBootPlan(t *testing.T, plan bootPlan, seed uint64) []*simServer {
	w := newSimWorld(t, seed)
	for _, n := range plan.nodes {
		file, flags := n.settings()
		w.add(file, flags...)
	}
	began := time.Now()
	for _, e := range plan.events {
		time.Sleep(e.at - time.Since(began))
		switch e.kind {
		case eventPartition:
			w.partition(e.nodes...)
		case eventWipe:
			w.servers[e.nodes[0]].wipe()
			w.servers[e.nodes[0]].start()
		default:
			w.servers[e.nodes[0]].start()
		}
	}
	var faults []string
	for range 9 { // a waiting server may take a minute to call that an error
		time.Sleep(10 * time.Second)
		var outcomes []bootOutcome
		for _, s := range w.servers {
			outcomes = append(outcomes, s.outcome())
		}
		if faults = plan.faults(w.servers, outcomes); len(faults) == 0 {
			return w.servers
		}
	}
	for _, s := range w.servers {
		t.Logf("log of %s:\n%s", s.name, s.logged())
	}
	t.Fatalf("%s\nin the plan: %v", strings.Join(faults, "\n"), plan)
	return nil
}

// faults returns how the outcomes break the rule.
func (p bootPlan) faults(servers []*simServer, outcomes []bootOutcome) (faults []string) {
	if p.sound && !p.has(eventWipe) {
		return p.faultsOfSoundStart(servers, outcomes)
	}
	for i, o := range outcomes {
		switch {
		case o.exited != nil && !p.justifiesExit(i, o.exited):
			faults = append(faults, fmt.Sprintf("%s exits over a setting that nobody made: %v", servers[i].name, o.exited))
		case o.exited == nil && o.cluster == "" && len(o.errors) == 0:
			faults = append(faults, servers[i].name+" waits without an error")
		}
		for _, seed := range p.nodes[i].seeds {
			split := o.cluster != "" && outcomes[seed].cluster != "" && o.cluster != outcomes[seed].cluster
			if split && !o.hasAlert("other_cluster", "seed_outside") {
				faults = append(faults, fmt.Sprintf("%s and its seed %s serve different data without an alert", servers[i].name, servers[seed].name))
			}
		}
	}
	return faults
}

// faultsOfSoundStart demands one cluster that works, and that nobody was told to change --expect.
func (p bootPlan) faultsOfSoundStart(servers []*simServer, outcomes []bootOutcome) (faults []string) {
	for i, o := range outcomes {
		switch {
		case o.exited != nil:
			faults = append(faults, fmt.Sprintf("%s exits over a setting that nobody made: %v", servers[i].name, o.exited))
		case o.cluster == "" || o.cluster != outcomes[0].cluster:
			faults = append(faults, servers[i].name+" is not in the cluster of node1")
		case o.loggedError("--expect"), o.hasAlert("other_cluster", "seed_outside"):
			faults = append(faults, fmt.Sprintf("%s raises a false alarm: %v %v", servers[i].name, o.errors, o.alerts))
		}
	}
	if len(faults) > 0 {
		return faults
	}
	err := servers[0].call("PUT", "/api/kv/account/balance", "100", nil)
	for _, s := range servers {
		var balance int
		if err == nil {
			err = s.call("GET", "/api/kv/account/balance", "", &balance)
		}
		if err != nil || balance != 100 {
			return []string{fmt.Sprintf("%s reads %d: %v", s.name, balance, err)}
		}
	}
	return nil
}

// justifiesExit reports whether somebody has done what the error of a server complains of.
func (p bootPlan) justifiesExit(i int, err error) bool {
	n, text := p.nodes[i], err.Error()
	switch {
	case strings.Contains(text, "it expects"):
		return n.expect > 0 && slices.ContainsFunc(n.seeds, func(seed int) bool { return p.nodes[seed].expect > 0 && p.nodes[seed].expect != n.expect })
	case strings.Contains(text, "the peers belong to two clusters"):
		return true
	case strings.Contains(text, "is still a member of cluster"):
		return p.wiped(i)
	}
	return false
}
