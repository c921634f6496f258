package faultnet

import (
	"cmp"
	"math"
	"math/rand/v2"
	"time"
)

// leastResend is after how long TCP on Linux first sends a packet again. The time doubles with each loss.
const leastResend = 200 * time.Millisecond

// Limp is a fault in the network of one machine, which still works. The zero Limp is a sound machine.
type Limp struct {
	Delay time.Duration // added in each direction
	Loss  float64       // the probability that a piece has to be sent again, which holds up its connection
	// SendBytesPerSec and ReceiveBytesPerSec are bounds like that of SetBandwidth.
	SendBytesPerSec, ReceiveBytesPerSec int
	// MaxSendBytes and MaxReceiveBytes are a wrong MTU: a longer piece never arrives, and its connection stands still until it times out.
	MaxSendBytes, MaxReceiveBytes int
}

// SomeLimp returns a random Limp.
func SomeLimp(rng *rand.Rand) Limp {
	limps := []Limp{{Delay: time.Second >> rng.IntN(6)}, {Loss: rng.Float64() / 3}, {MaxSendBytes: 1400}, {MaxReceiveBytes: 1400}}
	return limps[rng.IntN(len(limps))]
}

// SetLimp changes the network of the machine at an address.
func (n *Net) SetLimp(addr string, limp Limp) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.limps[addr] = limp
}

// limp returns by how much the machines of a link delay a piece. A piece that never arrives halts the link.
func (l *link) limp(p piece) time.Duration {
	from, to := l.net.mu.limps[l.pair.from], l.net.mu.limps[l.pair.to]
	delay, loss := from.Delay+to.Delay+l.net.mu.distances[l.pair], max(from.Loss, to.Loss)
	for pause := leastResend; loss > 0 && delay < deadPeerAfter && l.rand.Float64() < loss; pause *= 2 {
		delay += pause
	}
	if !l.dark && (delay >= deadPeerAfter || len(p.data) > cmp.Or(from.MaxSendBytes, to.MaxReceiveBytes, math.MaxInt)) {
		l.dark = true
		l.net.timeOut(l.conn)
	}
	return delay
}
