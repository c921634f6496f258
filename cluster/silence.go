package cluster

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/alerting"
)

// A member that does not answer may be down, or this node may be cut off. This file decides which of the two the evidence
// supports, and raises the alert for that.

const (
	// alertNodeDown ends with the ID of a member that is down.
	alertNodeDown = "node_silent:"
	// alertIsolated is raised by a node that reaches too few members to tell which ones are down.
	alertIsolated = "node_isolated"
)

// silenceVerdict is what this node can say about a member.
type silenceVerdict uint8

const (
	memberUp silenceVerdict = iota
	memberDown
	memberWithdrawn
	// memberReturning: it was down, and runs again but does not serve yet.
	memberReturning
	// memberHalfConnected: it runs, but only connections in one direction work, although this node is part of a majority.
	memberHalfConnected
	// memberUnreached: it runs, and the fault may be that of this node.
	memberUnreached
	// memberUnknown: it is silent, like most others.
	memberUnknown
)

// reach remembers when this node was cut off. Its connections come back one by one, and the last ones say nothing about their members.
type reach struct {
	mu           sync.Mutex // a leaf lock; protects the fields below
	lastMinority time.Time
	majorityFrom time.Time // zero while this node is not connected to a majority
}

// note takes in the present state. It reports whether this node has lately reached only a minority, and whether it has been connected
// to a majority for long enough to judge the others.
func (r *reach) note(minority, majority bool) (wasCutOff, inMajority bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if minority {
		r.lastMinority = now
	}
	if !majority {
		r.majorityFrom = time.Time{}
	} else if r.majorityFrom.IsZero() {
		r.majorityFrom = now
	}
	return now.Sub(r.lastMinority) < heardTimeout, majority && now.Sub(r.majorityFrom) >= stableTime
}

// judgeMembers returns a verdict on each other member, and whether this node reaches fewer than half of those that it watches.
func (c *Cluster) judgeMembers() (verdicts map[string]silenceVerdict, minority bool) {
	view, watched := c.lastGossip.Load(), c.watchedMembers()
	reached, connected := 1, 1 // this node
	for _, id := range watched {
		if c.presence.resultOf(id) != probeAnswered {
			continue
		}
		reached++
		if view.Alive[id] { // gossip needs connections in both directions
			connected++
		}
	}
	minority = 2*reached < len(watched)+1
	wasCutOff, inMajority := c.reach.note(minority, 2*connected > len(watched)+1)
	verdicts = map[string]silenceVerdict{}
	for _, id := range c.Members() {
		runs, refused := c.presence.signsOf(id)
		switch {
		case id == c.cfg.NodeID:
		case !c.isDown(id):
			verdicts[id] = memberUp
		case view.Withdrawn[id]:
			verdicts[id] = memberWithdrawn
		case runs && inMajority && c.reconciler.failures.DownFor(id, stableTime):
			verdicts[id] = memberHalfConnected
			if c.presence.isReturning(id) {
				verdicts[id] = memberReturning
			}
		case runs:
			verdicts[id] = memberUnreached
		case wasCutOff && !refused:
			verdicts[id] = memberUnknown
		default:
			verdicts[id] = memberDown
		}
	}
	return verdicts, minority
}

// silenceAlerts is the state of updateNodeAlerts.
type silenceAlerts struct {
	alerting.Raised
	isolated time.Time // since when this node may be cut off; zero if it is not
}

// updateNodeAlerts raises an alert for each member that is down, or one for this node if it cannot tell. An alert about a
// member ends only when that shows a sign of life, or leaves the cluster.
func (c *Cluster) updateNodeAlerts(a *silenceAlerts) {
	if c.leaving.Load() || c.host.Load().Err() != nil {
		return
	}
	verdicts, minority := c.judgeMembers()
	due := map[string]string{}
	var unreached, unknown []string
	for _, n := range c.catalog.State().Members() {
		if c.sightings.has(n.ID) {
			due[alertOtherCluster+n.ID] = fmt.Sprintf("a node of another cluster responds at %s, the address of node %s, so its clients see other data", n.Addr, n.ID)
		}
		name := alertNodeDown + n.ID
		switch verdicts[n.ID] {
		case memberUp:
		case memberDown, memberReturning:
			due[name] = fmt.Sprintf("node %s at %s is not responding", n.ID, n.Addr)
		case memberWithdrawn:
			due[name] = fmt.Sprintf("node %s at %s is considered down because its disk is not responding", n.ID, n.Addr)
		case memberHalfConnected:
			due[name] = fmt.Sprintf("node %s at %s is running, but is considered down because its connections work in one direction only; run cachectl doctor", n.ID, n.Addr)
		case memberUnreached:
			unreached = append(unreached, n.ID)
		case memberUnknown:
			unknown = append(unknown, n.ID)
			if message := a.Messages[name]; message != "" {
				due[name] = message
			}
		}
	}
	if c.cfg.NoReplicas { // the members raise the alerts about each other
		clear(due)
	}
	switch {
	case !minority || len(unreached)+len(unknown) == 0:
		a.isolated = time.Time{}
	case a.isolated.IsZero():
		a.isolated = time.Now()
	case time.Since(a.isolated) >= noticeTimeout:
		due[alertIsolated] = isolationMessage(unreached, unknown)
	}
	a.SetOnly(c.cfg.Alert, due)
}

func isolationMessage(running, unknown []string) string {
	if len(running) > 0 {
		return fmt.Sprintf("this node cannot reach most others, although probes from %s arrive; check its DNS, routes and firewall rules", strings.Join(running, ", "))
	}
	return fmt.Sprintf("this node cannot reach %s, and cannot tell whether they are down or it is cut off", strings.Join(unknown, ", "))
}
