package server

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// bootPlan is a first start of up to five servers, and what happens to them.
type bootPlan struct {
	style  string
	nodes  []bootNode
	events []bootEvent // in the order of their times
	// sound means that the settings are as the manual describes them, so one cluster must form unless a disk is lost.
	sound bool
}

// bootNode has the settings of a server.
type bootNode struct {
	seeds       []int
	seedsInFile bool // which implies --expect
	expect      int  // 0 = not set
	clusterPort bool // without seeds, it is a cluster node and not a standalone server
	noShards    bool // --shards is not set
}

// bootEvent starts a server, wipes and restarts it, or partitions the network.
type bootEvent struct {
	at    time.Duration
	kind  string
	nodes []int // the server, or one side of the partition, which is empty to heal it
}

const (
	eventStart     = "start"
	eventWipe      = "wipe"
	eventPartition = "partition"
)

func (p bootPlan) String() string {
	lines := []string{p.style}
	for i, n := range p.nodes {
		lines = append(lines, fmt.Sprintf("%d: %+v", i, n))
	}
	for _, e := range p.events {
		lines = append(lines, fmt.Sprintf("%v: %s %v", e.at, e.kind, e.nodes))
	}
	return strings.Join(lines, "\n")
}

// wiped reports whether a server loses its disk.
func (p bootPlan) wiped(node int) bool {
	return slices.ContainsFunc(p.events, func(e bootEvent) bool { return e.kind == eventWipe && e.nodes[0] == node })
}

func (p bootPlan) has(kind string) bool {
	return slices.ContainsFunc(p.events, func(e bootEvent) bool { return e.kind == kind })
}

// settings returns the configuration file and the flags of a server.
func (n bootNode) settings() (file string, flags []string) {
	var seeds []string
	for _, i := range n.seeds {
		seeds = append(seeds, simHost(i)+":8080")
	}
	switch list := strings.Join(seeds, ","); {
	case list != "" && n.seedsInFile:
		file = fmt.Sprintf("cluster: {seed_nodes: [\"%s\"]}\n", strings.ReplaceAll(list, ",", `","`))
	case list != "":
		flags = append(flags, "--seeds", list)
	case n.clusterPort:
		flags = append(flags, "--cluster-port=9080")
	}
	if n.expect > 0 {
		flags = append(flags, fmt.Sprint("--expect=", n.expect))
	}
	if !n.noShards {
		flags = append(flags, "--shards=2")
	}
	return file, flags
}

// someOf returns at least atLeast of the numbers below n, in random order.
func someOf(rng *rand.Rand, n, atLeast int) []int { return rng.Perm(n)[:atLeast+rng.IntN(n-atLeast+1)] }

func drawBootPlan(rng *rand.Rand) bootPlan {
	count := 2 + rng.IntN(4)
	p := bootPlan{nodes: make([]bootNode, count), sound: true}
	shared := someOf(rng, count, 2)
	switch rng.IntN(5) {
	case 0:
		p.style = "the first has no seeds, and the others list earlier ones"
		p.nodes[0].clusterPort = rng.IntN(2) == 0
		for i := 1; i < count; i++ {
			p.nodes[i] = bootNode{seeds: someOf(rng, i, 1), noShards: rng.IntN(2) == 0}
		}
	case 1:
		p.style = "one file for all"
		for i := range p.nodes {
			p.nodes[i] = bootNode{seeds: shared, seedsInFile: true, noShards: !slices.Contains(shared, i) && rng.IntN(2) == 0}
		}
	case 2:
		p.style = "each file lists the others"
		for i := range p.nodes {
			others := slices.DeleteFunc(rng.Perm(count), func(other int) bool { return other == i })
			p.nodes[i] = bootNode{seeds: others, seedsInFile: true}
		}
	case 3:
		p.style = "the same seeds and --expect for all"
		expect := 2 + rng.IntN(count-1)
		for i := range p.nodes {
			p.nodes[i] = bootNode{seeds: shared, expect: expect}
		}
	default:
		p.style, p.sound = "anything", false
		for i := range p.nodes {
			p.nodes[i] = drawBootNode(rng, count)
		}
	}
	p.events = drawBootEvents(rng, count)
	return p
}

func drawBootNode(rng *rand.Rand, count int) bootNode {
	if rng.IntN(6) == 0 {
		return bootNode{clusterPort: rng.IntN(2) == 0}
	}
	n := bootNode{seeds: someOf(rng, count, 1), seedsInFile: rng.IntN(3) > 0}
	if len(n.seeds) > 1 && rng.IntN(3) == 0 {
		n.expect = 1 + rng.IntN(count+1)
	}
	return n
}

func drawBootEvents(rng *rand.Rand, count int) (events []bootEvent) {
	within := func(limit time.Duration) time.Duration {
		return time.Duration(rng.Int64N(int64(limit))).Round(time.Millisecond)
	}
	spread := []time.Duration{10 * time.Millisecond, time.Second, 8 * time.Second}[rng.IntN(3)]
	for _, i := range rng.Perm(count) {
		events = append(events, bootEvent{within(spread), eventStart, []int{i}})
	}
	if rng.IntN(3) == 0 {
		from := within(spread + time.Second)
		events = append(events, bootEvent{from, eventPartition, someOf(rng, count, 1)}, bootEvent{from + within(20*time.Second), eventPartition, nil})
	}
	for range max(0, rng.IntN(5)-2) {
		victim := rng.IntN(count) * rng.IntN(2) // often the first
		after := []time.Duration{time.Second, 15 * time.Second}[rng.IntN(2)]
		events = append(events, bootEvent{spread + within(after), eventWipe, []int{victim}})
	}
	slices.SortStableFunc(events, func(a, b bootEvent) int { return int(a.at - b.at) })
	return events
}
