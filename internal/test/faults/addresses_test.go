package faults

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// nameServer leads from the names of machines to their IP addresses. The name of a machine that is down keeps its address.
type nameServer struct{ records sync.Map }

// record is the address of a name. Caches have the former address for a while.
type record struct {
	ip, former string
	from       time.Time
}

func (s *nameServer) set(name, ip string, delay time.Duration) {
	s.records.Store(name, record{ip, s.lookUp(name), time.Now().Add(delay)})
}

// lookUp returns the address of a name, and any other address as it is.
func (s *nameServer) lookUp(name string) string {
	found, _ := s.records.Load(name)
	switch r, ok := found.(record); {
	case !ok:
		return name
	case time.Now().Before(r.from):
		return r.former
	default:
		return r.ip
	}
}

// resolving is a network that looks a name up for each connection. Any node may answer, as with a wildcard certificate.
type resolving struct {
	*faultnet.Endpoint
	names *nameServer
}

func (r resolving) Dial(ctx context.Context, addr string, kind byte) (net.Conn, error) {
	node, name := mux.SplitTarget(addr)
	return r.Endpoint.Dial(ctx, mux.Target(node, r.names.lookUp(name)), kind)
}

// schedule gives addresses to machines that are about to start: their own, or any that no running node has. All names lead
// to the right machines at the time that it returns.
func (o *operator) schedule(machines ...*machine) (known time.Time) {
	placed, moves, delay := slices.DeleteFunc(o.all(), down), o.rng.IntN(2) == 0, 2*o.aWhile()
	for _, m := range machines {
		taken := func(other *machine) bool { return other.ip == m.ip }
		for again := moves || m.ip == m.name; again || slices.ContainsFunc(placed, taken); again = false {
			m.ip = fmt.Sprint("ip-", o.rng.IntN(maxMachines))
		}
		if placed = append(placed, m); o.names.lookUp(m.name) != m.ip {
			o.note("%s is at %s, and its name leads there in %v", m.name, m.ip, delay)
			o.names.set(m.name, m.ip, delay)
			known = time.Now().Add(delay)
		}
	}
	return known
}

// onThreeMachines runs a test with machines on which no node runs yet. Nodes advertise their names, and found a cluster together.
func onThreeMachines(t *testing.T, test func(o *operator, a, b, c *machine)) {
	seed := testkit.Seed(t)
	synctest.Test(t, func(t *testing.T) {
		o := newOperator(t, seed)
		defer o.close()
		a, b, c := o.victim, o.addMachine(), o.addMachine()
		for _, m := range o.all() {
			m.clustered, m.peers = true, []string{a.name, b.name, c.name}
		}
		o.tune = func(m *machine, cfg *node.Config) {
			cfg.Cluster.Expect, cfg.Cluster.Network = 3, resolving{m.endpoint, &o.names}
		}
		test(o, a, b, c)
	})
}

// swap has two machines exchange their addresses. Their names follow later.
func (o *operator) swap(a, b *machine) {
	a.ip, b.ip = b.ip, a.ip
	o.names.set(a.name, a.ip, patience)
	o.names.set(b.name, b.ip, patience)
}

func TestNamesLagAfterARestart(t *testing.T) {
	testkit.CITier(t)
	onThreeMachines(t, func(o *operator, a, b, c *machine) {
		o.openAll(a, b, c)
		o.crash(b)
		o.crash(c)
		o.swap(b, c)
		o.openAll(b, c)
		o.settle()
		o.mustServe()
	})
}

func TestNamesLagAtTheFounding(t *testing.T) {
	testkit.CITier(t)
	onThreeMachines(t, func(o *operator, a, b, c *machine) {
		o.names.set(c.name, b.ip, 0)
		o.names.set(c.name, c.ip, patience)
		o.openAll(a, b, c)
		o.settle()
		o.mustServe()
	})
}

func TestNameOfThePeerLeadsToTheNewNode(t *testing.T) {
	testkit.CITier(t)
	onThreeMachines(t, func(o *operator, a, b, c *machine) {
		o.openAll(a, b, c)
		added := o.addMachine("seed")
		o.names.set("seed", added.ip, 0)
		o.names.set("seed", a.ip, patience)
		o.openAll(added)
		o.turnTo(added)
		o.mustServe()
	})
}

func TestNameOfADeadNodeLeadsToAnother(t *testing.T) {
	testkit.CITier(t)
	onThreeMachines(t, func(o *operator, a, b, c *machine) {
		o.openAll(a, b, c)
		o.crash(c)
		o.names.set(c.name, b.ip, 0)
		time.Sleep(callTimeout)
		found, err := a.Diagnose(o.t.Context())
		if err != nil || !strings.Contains(fmt.Sprint(found.Problems), fmt.Sprintf("%s is unreachable: %s: %q", c.name, base.WrongNodeMessage, b.name)) {
			o.t.Errorf("wrong diagnosis: %+v, %v", found.Problems, err)
		}
		if o.canStop(b) {
			o.t.Error("a second node of three may stop")
		}
	})
}
