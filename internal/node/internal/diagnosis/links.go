package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// linkDown is the alert that a node raises about another node that it cannot reach, although others can. As a problem, it covers
	// all failed connections between nodes that still serve.
	linkDown = "link_down"
	// nodeIsolated is the problem of a node that cannot serve because of its connections, or that cannot tell which side is at
	// fault.
	nodeIsolated = "node_isolated"
)

// mostSpecific returns the failed attempt with the most specific cause.
func mostSpecific(edges []edge) edge {
	causes := []base.LinkCause{
		base.LinkFailed, base.LinkSilent, base.LinkStalled, base.LinkRefused, base.LinkLargePackets, base.LinkRejected, base.LinkUntrusted,
		base.LinkOtherHost, base.LinkOtherNode, base.LinkNoName, base.LinkNoDescriptors,
	}
	return slices.MaxFunc(edges, func(a, b edge) int { return cmp.Compare(slices.Index(causes, a.Cause), slices.Index(causes, b.Cause)) })
}

// mostSpecificFor is mostSpecific for the failed attempts that involve one node. It prefers attempts that the fault of another
// node does not explain.
func (d *doctor) mostSpecificFor(node string, edges []edge) edge {
	own := slices.DeleteFunc(slices.Clone(edges), func(e edge) bool {
		return slices.ContainsFunc(d.faults, func(f linkFault) bool {
			ofSender := f.outgoing && f.node == e.from
			ofReceiver := !f.outgoing && f.node == e.To
			return (ofSender || ofReceiver) && f.node != node
		})
	})
	if len(own) == 0 {
		return mostSpecific(edges)
	}
	return mostSpecific(own)
}

// explainLink returns the cause of a failed attempt, and advice on what to check. from and to are the names to use for the two ends.
func explainLink(link base.Link, from, to string) (why, do string) {
	switch link.Cause {
	case base.LinkNoDescriptors:
		return from + " is out of file descriptors", Advice(outOfDescriptors)
	case base.LinkNoName:
		return "the name does not resolve (" + link.Error + ")", "check the DNS resolver of " + from + " and the DNS records of " + to
	case base.LinkOtherNode:
		return link.Error[max(0, strings.Index(link.Error, base.WrongNodeMessage)):], "correct the DNS record or the advertised address of " + to
	case base.LinkOtherHost:
		return "the certificate at that address is for another host (" + link.Error + ")",
			"check the DNS record of " + to + ". If it is right, issue a certificate that lists the name, " +
				"or give all nodes the same Security.TLS.ServerName (--tls-server-name)"
	case base.LinkUntrusted:
		return "certificate verification failed (" + link.Error + ")", "install a valid certificate on " + to + ", or add its CA to the CA file of " + from
	case base.LinkRejected:
		return "the certificate of " + from + " is rejected", "install a valid certificate on " + from + ", or add its CA to the CA file of " + to
	case base.LinkLargePackets:
		return "TCP connects, but large packets are lost", Advice(linkMTU)
	case base.LinkStalled:
		return "TCP connects, but the handshake stalls", "check whether the process on " + to + " is frozen or out of file descriptors, and the MTU of the network"
	case base.LinkRefused:
		return "connections are refused", "check the firewall rules between " + from + " and " + to + ", and the advertised addresses"
	}
	return "connections fail (" + link.Error + ")", "check the routes, firewalls and switches between " + from + " and " + to
}

// links reports the failed connections between running nodes.
func (d *doctor) links() {
	blamed := map[string][]linkFault{}
	for _, f := range d.faults {
		blamed[f.node] = append(blamed[f.node], f)
	}
	for i := range d.Reports {
		if faults := blamed[d.Reports[i].Node]; faults != nil {
			d.blockedNode(&d.Reports[i], faults)
		}
	}
	for _, f := range blamed[""] {
		d.brokenLink(f)
	}
	d.linkAlerts()
}

// blockedNode reports a node that cannot open connections, cannot accept them, or both.
func (d *doctor) blockedNode(r *base.NodeReport, faults []linkFault) {
	var edges []edge
	for _, f := range faults {
		edges = append(edges, f.edges...)
	}
	const others = "the other nodes"
	e := d.mostSpecificFor(r.Node, edges)
	what := "accepts no new connections from " + others
	why, do := explainLink(e.Link, others, r.Node)
	if e.from == r.Node {
		what = "cannot open connections to " + others
		why, do = explainLink(e.Link, r.Node, others)
	}
	name, effect := d.linkEffect(r.Node)
	if hidden := d.hiddenBy(r.Node, edges); len(hidden) > 0 {
		effect += "; cannot tell the state of " + abbreviate(hidden)
		do += ". Run cachectl doctor on another node too"
	}
	d.add(r.Node, name, do, "%s at %s is running, but %s: %s%s", r.Node, r.Addr, what, why, effect)
}

// hiddenBy returns the running nodes whose reports are missing because node, which collected the reports, could not connect to them.
// It returns nil for any other node.
func (d *doctor) hiddenBy(node string, edges []edge) (hidden []string) {
	for _, e := range edges {
		ownAttempt := node == d.Self && e.from == node
		if ownAttempt && d.standings[e.To] == running {
			hidden = append(hidden, e.To)
		}
	}
	return hidden
}

// brokenLink reports a failed link between two nodes. If one of them cannot serve, the problem is attributed to that node.
func (d *doctor) brokenLink(f linkFault) {
	e := mostSpecific(f.edges)
	why, do := explainLink(e.Link, e.from, e.To)
	node, name, effect := "", linkDown, ""
	for _, end := range []string{e.To, e.from} {
		if !d.serves(end) {
			node = end
			name, effect = d.linkEffect(end)
		}
	}
	if len(f.edges) > 1 {
		d.add(node, name, do, "no connection can be opened between %s and %s: %s%s", e.from, e.To, why, effect)
		return
	}
	d.add(node, name, do, "%s cannot open connections to %s: %s%s", e.from, e.To, why, effect)
}

// linkEffect returns the name of the problem for a node with failed connections, and a message suffix that describes the
// consequences.
func (d *doctor) linkEffect(node string) (name, effect string) {
	switch {
	case d.serves(node):
		return linkDown, "; an election or a restart would need such connections"
	case d.standings[node] == responded:
		return nodeIsolated, fmt.Sprintf("; %s cannot serve requests", node)
	}
	return nodeIsolated, ""
}

// linkAlerts reports the alerts about links that the connection attempts have not explained, such as those from older releases. Both
// ends of a link raise an alert, but they are reported as one problem.
func (d *doctor) linkAlerts() {
	type pair struct{ a, b string }
	seen := map[pair]bool{}
	for _, f := range d.faults {
		for _, e := range f.edges {
			seen[pair{e.from, e.To}], seen[pair{e.To, e.from}] = true, true
		}
	}
	for _, r := range d.Reports {
		for _, a := range r.Alerts {
			kind, other, _ := strings.Cut(a.Name, ":")
			// An older release reports a node that it cannot reach as down. If that node has responded to us, the link is at fault.
			misjudged := kind == nodeSilent && d.standings[other] == responded && d.Evidence[r.Node].Links == nil && !d.hasAlert(other, diskHangs)
			switch {
			case seen[pair{r.Node, other}]:
				continue
			case kind == linkDown:
				d.add("", linkDown, Advice(linkDown), "%s", a.Message)
			case misjudged:
				d.add("", linkDown, Advice(linkDown), "%s gets no response from %s, which is running", r.Node, other)
			default:
				continue
			}
			seen[pair{r.Node, other}], seen[pair{other, r.Node}] = true, true
		}
	}
}

// hasAlert reports whether a node's report contains an alert.
func (v *View) hasAlert(node, alert string) bool {
	return slices.ContainsFunc(v.report(node).Alerts, func(a base.Alert) bool { return a.Name == alert })
}
