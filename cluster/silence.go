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
	// alertNodeDown, followed by a member's ID, is raised while that member is down.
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
	// memberReturning means that the member was down, and is running again but not serving yet.
	memberReturning
	// memberHalfConnected means that the member is running, but its connections work in only one direction, although this node
	// is connected to a majority.
	memberHalfConnected
	// memberUnreached means that the member is running, but counts as down, and the fault may lie with this node.
	memberUnreached
	// memberUnknown means that the member is silent, but so are most others, so this node may be the one that is partitioned.
	memberUnknown
)

// reach remembers when this node was partitioned from the majority. Its connections recover one by one afterward, so a member that
// is still unreachable must not be blamed at once.
type reach struct {
	mu           sync.Mutex // a leaf lock; protects the fields below
	lastMinority time.Time  // when this node last reached only a minority
	majorityFrom time.Time  // since when this node has been connected to a majority; zero if it is not
}

// note records the current connectivity. It reports whether this node has recently reached only a minority, and whether it has
// been connected to a majority for long enough to judge the others.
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
	reached, connected := 1, 1 // both counts include this node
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
	isolated time.Time // when this node began to appear partitioned; zero if it does not
}

// updateNodeAlerts raises an alert for each member that is down, or alertIsolated if this node cannot tell. An alert about a
// member is cleared only when the member shows a sign of life or leaves the cluster.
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
