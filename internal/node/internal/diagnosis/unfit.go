package diagnosis

import (
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// stuckSync is the fsync latency from which a disk stalls every quorum that needs it.
const stuckSync = time.Second

// Unfit returns the nodes that cannot be counted toward a quorum if the node named by without is stopped, each with the reason.
// These are the nodes that do not respond, the nodes that respond but cannot replicate, and one end of each link on which no new
// connection can be opened.
func (v *View) Unfit(without string, now time.Time) map[string]string {
	unfit := map[string]string{}
	for i := range v.Reports {
		if why := unfitness(&v.Reports[i], v.Expired, now); why != "" {
			unfit[v.Reports[i].Node] = why
		}
	}
	v.addBrokenLinks(unfit, without)
	for node, evidence := range v.Evidence {
		if evidence.CutOffFor > 0 && unfit[node] == "" {
			unfit[node] = "is cut off from its shards"
		}
	}
	return unfit
}

// unfitness returns why a node's report shows that it cannot be counted toward a quorum, or "" if it can.
func unfitness(r *base.NodeReport, expired map[string]time.Time, now time.Time) string {
	if r.Error != "" {
		return "is unreachable"
	}
	for _, a := range r.Alerts {
		switch a.Name {
		case "storage_failed", "data_damaged":
			return "has a failed disk"
		case "replica_outvoted":
			return "has data that differs from the majority"
		case diskHangs:
			return "has a hung disk"
		case diskSpace:
			return "is out of disk space"
		case outOfDescriptors:
			return "is out of file descriptors"
		case "slow_node:mtu":
			return "is losing large packets"
		case "not_a_member":
			return "is no longer a cluster member"
		}
	}
	end := r.CertificateEnds
	if old, found := expired[r.Node]; end == nil && found {
		end = &old
	}
	switch {
	case end != nil && !now.Before(*end):
		return "has a certificate that expired at " + end.UTC().Format(time.RFC3339)
	case r.Stats.Storage.SyncP99 >= stuckSync:
		return fmt.Sprintf("has an fsync latency of %v", round(r.Stats.Storage.SyncP99))
	}
	return ""
}

// addBrokenLinks adds to unfit one end of each broken link that does not involve the node to be stopped. Both ends work while a
// third node leads, or while their old connections last, but they cannot elect a leader together.
func (v *View) addBrokenLinks(unfit map[string]string, without string) {
	exclude := func(node, other, why string) {
		if node != without && other != without && unfit[node] == "" && unfit[other] == "" {
			unfit[node] = why
		}
	}
	for _, f := range v.linkFaults(v.standings()) {
		for _, e := range f.edges {
			why, _ := explainLink(e.Link, e.from, e.To)
			if f.node == e.To {
				exclude(e.To, e.from, "accepts no new connections: "+why)
			} else {
				exclude(e.from, e.To, "cannot open connections to "+e.To+": "+why)
			}
		}
	}
	for i := range v.Reports {
		for _, a := range v.Reports[i].Alerts {
			if kind, other, _ := strings.Cut(a.Name, ":"); kind == linkDown || kind == linkMTU {
				exclude(v.Reports[i].Node, other, "cannot reach "+other)
			}
		}
	}
}

// CannotRestart returns why a node would fail to start again. It returns "" if the node would start, or if stopping it loses nothing
// because it does not serve or has no replicas. It also returns "" for older releases, which do not report this.
func (v *View) CannotRestart(node string) string {
	if !v.serves(node) || len(v.report(node).Applied) == 0 {
		return ""
	}
	return v.Evidence[node].CannotRestart
}

// NoneServes returns why no node would be able to serve callers if the node named by without were stopped, or "" if some node would.
func NoneServes(reports []base.NodeReport, without string, unfit map[string]string) string {
	var reasons []string
	for i := range reports {
		r := &reports[i]
		if r.Node == without {
			continue
		}
		why := unfit[r.Node]
		for _, a := range r.Alerts {
			switch {
			case why != "":
			case a.Name == "clock_offset":
				why = "cannot lead while its clock is wrong"
			case a.Name == "audit_failed" && !r.Health.Reads:
				why = "rejects requests while its audit log is not writable"
			}
		}
		if why == "" {
			return ""
		}
		reasons = append(reasons, r.Node+" "+why)
	}
	return strings.Join(reasons, ", ")
}
