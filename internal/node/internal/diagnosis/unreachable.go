package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// nodes reports the nodes that did not respond, unless a problem with their connections already explains that.
func (d *doctor) nodes() {
	after := ""
	if missing := d.underReplicatedShards(); missing > 0 && !slices.ContainsFunc(d.Shards, func(s base.ShardInfo) bool { return s.Leader == "" }) {
		after = fmt.Sprintf("; %d shards are under-replicated until it returns", missing)
	}
	var silent []string
	for _, r := range d.Reports {
		end, expired := d.Expired[r.Node]
		switch standing := d.standings[r.Node]; {
		case standing == responded:
		case standing == running && len(d.failedTo(r.Node)) > 0:
		case expired:
			why, _ := d.explainUnreachable(r.Node, r.Error)
			d.add(r.Node, nodeSilent, "renew the certificate of "+r.Node+", replace its files, and start the node if it is not running",
				"%s at %s is unreachable: %s, and its certificate expired at %s, which prevents it from starting%s", r.Node, r.Addr, why, end.UTC().Format(time.RFC3339), after)
		case standing == unknown:
			silent = append(silent, r.Node)
		default:
			why, do := d.explainUnreachable(r.Node, r.Error)
			d.add(r.Node, nodeSilent, do, "%s at %s is unreachable: %s%s", r.Node, r.Addr, why, after)
		}
	}
	if len(silent) > 0 {
		d.reportUnknown(silent)
	}
}

// failedTo returns the failed attempts to connect to a node.
func (d *doctor) failedTo(node string) []edge {
	return slices.DeleteFunc(edgesTo(d.edges(), node), func(e edge) bool { return e.Cause == "" })
}

// explainUnreachable returns the likely reason why a request to a node failed with err, and advice for the operator.
func (d *doctor) explainUnreachable(node, err string) (why, do string) {
	err = strings.ReplaceAll(err, "\n", "; ") // errors.Join separates errors with newlines
	failed, ifDown := d.failedTo(node), "If "+node+" is not running, check its log and start it with its data directory. "+d.adviceIfLost(node)
	switch {
	case strings.Contains(err, base.WrongClusterMessage):
		return "it is using the data directory of another cluster",
			"if " + node + " was restored to replace this cluster, keep its data, and stop this cluster and restart its peers without replicas. Otherwise " +
				"stop " + node + " and start it with its own data directory, or with an empty one to receive its replicas again"
	case d.standings[node] == running:
		return "it accepts connections, but did not respond (" + err + ")", "check again in a few seconds, then check the log, the CPU and the disk of " + node
	case len(failed) == 0:
		return "its process or the network has failed (" + err + ")", "check the host of " + node + " and its network. " + ifDown
	}
	switch e := d.mostSpecificFor(node, failed); e.Cause {
	case base.LinkRefused:
		return "connections are refused, so its process is not running or a firewall rejects them",
			"check its log for the cause, then start " + node + " with its data directory. If it is running, check the firewall rules. " + d.adviceIfLost(node)
	case base.LinkSilent, base.LinkFailed:
		return "its process or the network has failed (" + e.Error + ")", "check the host of " + node + ", its network and the firewall rules. " + ifDown
	default:
		why, do = explainLink(e.Link, e.from, node)
		return why, do + ". " + ifDown
	}
}

// reportUnknown reports silent nodes when only a minority has responded, so that it is unclear which side is cut off.
func (d *doctor) reportUnknown(silent []string) {
	var failed []edge
	for _, node := range silent {
		failed = append(failed, d.failedTo(node)...)
	}
	why, do := "they do not respond", Advice(linkDown)
	if len(failed) > 0 {
		why, do = explainLink(mostSpecific(failed).Link, d.Self, "the other nodes")
	}
	ifLost := "see docs/disaster-recovery.md"
	if d.canBeRebuilt() {
		ifLost = d.afterQuorumLoss()
	}
	d.add(d.Self, nodeIsolated, "run cachectl doctor on the other nodes. If they are running, "+do+". If they are not, start them. If they are permanently lost, "+ifLost,
		"%s cannot reach %d of %d nodes (%s), and cannot tell whether they are down or it is cut off: %s", d.Self, len(silent), len(d.Reports), abbreviate(silent), why)
}

// shards reports the shards without a leader. Either they have lost their quorum, their nodes cannot connect, or an election is
// under way.
func (d *doctor) shards() {
	var numbers, nodes []string
	lost := false // some shard has lost its quorum
	for _, s := range d.Shards {
		if s.Leader != "" {
			continue
		}
		d.leaderless = append(d.leaderless, s)
		numbers, nodes = append(numbers, fmt.Sprint(s.Shard)), append(nodes, s.Replicas...)
		stopped := len(d.withStanding(down, s.Replicas))
		lacksMajority := stopped > 0 && 2*stopped >= len(s.Replicas)
		lost = lost || lacksMajority
	}
	if len(d.leaderless) == 0 {
		return
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	count, which := fmt.Sprintf("%d of %d shards", len(d.leaderless), len(d.Shards)), " ("+abbreviate(numbers)+")"
	if len(numbers) == len(d.Shards) {
		which = ""
	}
	away := d.withStanding(down, nodes)
	cutOff := slices.ContainsFunc(d.problems, func(p base.Problem) bool { return p.Name == nodeIsolated || p.Name == linkDown })
	overdue := slices.ContainsFunc(nodes, func(node string) bool { return d.hasAlert(node, noLeader) })
	switch {
	case lost:
		d.add("", noLeader, "start "+strings.Join(away, " or ")+" to restore quorum, or repair the network if they are running. If they are permanently lost, "+d.afterQuorumLoss(),
			"%s; %s have lost quorum and serve only stale reads%s", Down(away, len(d.Reports)), count, which)
	case cutOff:
		d.add("", noLeader, "fix the cause of the failed connections, and leave the running nodes as they are",
			"%s have no leader that %s can reach%s, while connections between nodes fail; their replicas are on %s", count, d.Self, which, abbreviate(nodes))
	case overdue:
		d.add("", noLeader, "read the logs of these nodes, and check their disks and CPUs",
			"%s have had no leader for 10 seconds and serve only stale reads%s; cannot tell why, since a majority of their nodes (%s) is reachable", count, which, abbreviate(nodes))
	default:
		d.add("", noLeader, "wait a few seconds for an election, and check again",
			"%s have no leader and serve only stale reads%s; a majority of their nodes (%s) is reachable", count, which, abbreviate(nodes))
	}
}

// withStanding returns the nodes that have the wanted standing.
func (d *doctor) withStanding(wanted standing, nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return d.standings[node] != wanted })
}
