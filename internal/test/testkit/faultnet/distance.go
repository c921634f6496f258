package faultnet

import "time"

// SetRoundTrip puts a distance between the machines at two addresses: whatever one sends to the other from now on takes
// exactly half of roundTrip longer. It adds to SetLatency and to any Limp. The nodes need not exist yet.
func (n *Net) SetRoundTrip(a, b string, roundTrip time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.distances[pair{a, b}] = roundTrip / 2
	n.mu.distances[pair{b, a}] = roundTrip / 2
}
