package harness

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// verdictFault is a fault of the machine at, or of its link to the machine other.
type verdictFault struct {
	name   string
	ofLink bool // other is at fault too
	inject func(v *verdicts, at, other int)
	// cause is a word that the diagnosis must contain if this fault alone keeps its node from serving.
	cause string
}

// What a real dial returns under these faults.
var (
	dropped       = faultnet.DialFault{Hangs: true}
	rejected      = faultnet.DialFault{Err: syscall.ECONNREFUSED}
	noSuchHost    = faultnet.DialFault{Err: &net.DNSError{Err: "no such host", Name: "peer", IsNotFound: true}}
	noDescriptors = faultnet.DialFault{Err: syscall.EMFILE}
	notAccepted   = faultnet.DialFault{Hangs: true, Err: mux.ErrStalled}
	lostHandshake = faultnet.DialFault{Hangs: true, Err: mux.ErrLargePackets}
	untrusted     = faultnet.DialFault{Err: mux.ErrUntrusted}
	turnedAway    = faultnet.DialFault{Err: mux.ErrRejected}
	unaffected    = faultnet.DialFault{}
)

// verdictFaults lists the faults that the checker draws from.
func verdictFaults() []verdictFault {
	dials := func(out, in faultnet.DialFault) func(*verdicts, int, int) {
		return func(v *verdicts, at, _ int) { v.failDials(at, out, in) }
	}
	return []verdictFault{
		{name: "one-way link", ofLink: true, inject: func(v *verdicts, at, other int) { v.Net.OneWay(v.Address(at), v.Address(other)) }},
		{name: "no packets out", inject: (*verdicts).dropAllOutgoing},
		{name: "dials out dropped", inject: dials(dropped, unaffected), cause: "firewall"},
		{name: "dials out rejected", inject: dials(rejected, unaffected), cause: "firewall"},
		{name: "dials in dropped", inject: dials(unaffected, dropped), cause: "firewall"},
		{name: "dials in rejected", inject: dials(unaffected, rejected), cause: "firewall"},
		{name: "no name service", inject: dials(noSuchHost, unaffected), cause: "DNS"},
		{name: "missing name", inject: dials(unaffected, noSuchHost), cause: "DNS"},
		{name: "swapped names", ofLink: true, inject: (*verdicts).swapNames, cause: "DNS"},
		{name: "large packets lost", inject: (*verdicts).loseLargePackets, cause: "MTU"},
		{name: "no descriptors", inject: dials(noDescriptors, notAccepted), cause: "descriptors"},
		{name: "bad certificate", inject: dials(turnedAway, untrusted), cause: "certificate"},
		{name: "full disk", inject: func(v *verdicts, at, _ int) { v.disk(at).Limit(verdictReserve * 3 / 4) }},
		{name: "hung disk", inject: func(v *verdicts, at, _ int) { v.members[at].hang.Begin(testdisk.HangFreeSpace, v.rng) }},
		{name: "master key gone", inject: func(v *verdicts, at, _ int) { v.masterKeys[at].gone.Store(true) }},
		{name: "stopped", inject: func(v *verdicts, at, _ int) { v.Stop(at) }},
		{name: "power loss", inject: func(v *verdicts, at, _ int) { v.Crash(v.rng, 100, at) }},
	}
}

// failDials sets the faults of the dials from a node and of those to it.
func (v *verdicts) failDials(at int, out, in faultnet.DialFault) {
	for other := range v.Nodes() {
		if other != at && out != unaffected {
			v.Net.SetDialFault(v.Address(at), v.Address(other), out)
		}
		if other != at && in != unaffected {
			v.Net.SetDialFault(v.Address(other), v.Address(at), in)
		}
	}
}

func (v *verdicts) dropAllOutgoing(at, _ int) {
	for other := range v.Nodes() {
		if other != at {
			v.Net.OneWay(v.Address(at), v.Address(other))
		}
	}
}

// swapNames makes the name of each of two nodes lead to the other one.
func (v *verdicts) swapNames(a, b int) {
	for from := range v.Nodes() {
		v.Net.SetDialFault(v.Address(from), v.Address(a), faultnet.DialFault{LeadsTo: v.Address(b)})
		v.Net.SetDialFault(v.Address(from), v.Address(b), faultnet.DialFault{LeadsTo: v.Address(a)})
	}
}

// loseLargePackets drops what is too large for a node. Both halves of a TLS handshake are.
func (v *verdicts) loseLargePackets(at, _ int) {
	v.Net.SetLimp(v.Address(at), faultnet.Limp{MaxReceiveBytes: 1400})
	v.failDials(at, lostHandshake, lostHandshake)
}

// losableKey is a master key that can disappear.
type losableKey struct {
	testkit.Keys
	gone atomic.Bool
	slow atomic.Bool
}

func (k *losableKey) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	if k.slow.Load() {
		time.Sleep(500 * time.Millisecond)
	}
	if k.gone.Load() {
		return nil, fmt.Errorf("%w: the master key does not exist", base.ErrInvalid)
	}
	return k.Keys.Unwrap(ctx, wrapped)
}
