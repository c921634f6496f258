package gossip

import (
	"math"
	"time"
)

// CallMeter measures the rate of API calls on this node, for Meta.Calls. If one group has all shards, the node with the most
// calls leads it, because that node's calls then need no forwarding.
type CallMeter struct {
	total uint64 // the call count at the latest observation
	at    time.Time
	rate  float64 // calls per second, averaged over about callWindow
	level uint16
}

const (
	// callWindow is the time over which calls are averaged: shorter bursts move no leader.
	callWindow = 5 * time.Second
	// fewCalls is the rate, in calls per second, up to which it does not matter which node leads.
	fewCalls = 8
)

// Observe records the total number of calls so far, and returns the level of the call rate: its base-2 logarithm, or 0 for rates
// up to fewCalls. The level changes only when the rate is well outside it, because each change is sent to all nodes.
func (m *CallMeter) Observe(total uint64, now time.Time) uint16 {
	past := now.Sub(m.at)
	if m.at.IsZero() || past <= 0 {
		m.total, m.at = total, now
		return m.level
	}
	weight := 1 - math.Exp(-past.Seconds()/callWindow.Seconds())
	m.rate += weight * (float64(total-m.total)/past.Seconds() - m.rate)
	m.total, m.at = total, now
	if m.rate <= fewCalls {
		m.level = 0
	} else if exact := math.Log2(m.rate); math.Abs(exact-float64(m.level)) > 0.75 {
		m.level = uint16(math.Round(exact))
	}
	return m.level
}
