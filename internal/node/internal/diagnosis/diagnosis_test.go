package diagnosis

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// healthy returns what three nodes with two shards say of themselves.
func healthy() View {
	all := []string{"node1", "node2", "node3"}
	v := View{Self: "node1", Evidence: map[string]Evidence{}}
	for _, n := range all {
		r := base.NodeReport{Node: n, Addr: n + ":9080", Health: base.Health{OK: true, Reads: true, Writes: true}}
		r.Stats.Storage.SyncP99 = 2 * time.Millisecond
		r.HotKeys, r.HotTotal = []base.HotKey{{Key: base.K("a", "b"), Count: 20_000}}, 1_000_000
		v.Reports = append(v.Reports, r)
	}
	for i := range 2 {
		v.Shards = append(v.Shards, base.ShardInfo{Shard: i, Leader: "node1", Replicas: all})
	}
	return v
}

// kill has nodes not answer, and the connections to them fail.
func kill(v *View, cause base.LinkCause, nodes ...int) {
	for _, i := range nodes {
		v.Reports[i] = base.NodeReport{Node: v.Reports[i].Node, Addr: v.Reports[i].Addr, Error: "no response"}
	}
	dial(v, func(_, to string) base.Link {
		if v.report(to).Error == "" {
			return base.Link{}
		}
		return base.Link{Cause: cause}
	})
	for i := range v.Shards {
		v.Shards[i].Missing = len(nodes)
		if len(nodes) > 1 {
			v.Shards[i].Leader = ""
		}
	}
	for i := range v.Reports {
		if r := &v.Reports[i]; r.Error == "" {
			r.Health.OK, r.Health.Reads = len(nodes) < 2, len(nodes) < 2
			r.Alerts = append(r.Alerts, base.Alert{Name: "under_replicated", Message: "copies are missing"})
			if len(nodes) > 1 {
				r.Alerts = append(r.Alerts, base.Alert{Name: "no_majority", Message: "no majority"})
			}
			for _, n := range nodes {
				r.Alerts = append(r.Alerts, base.Alert{Name: "node_silent:" + v.Reports[n].Node, Message: "does not answer"})
			}
		}
	}
}

// dial has each node that answers try to connect to all others.
func dial(v *View, result func(from, to string) base.Link) {
	for _, from := range v.Reports {
		var links []base.Link
		for _, to := range v.Reports {
			if link := result(from.Node, to.Node); from.Node != to.Node && from.Error == "" {
				link.To = to.Node
				links = append(links, link)
			}
		}
		v.Evidence[from.Node] = Evidence{Links: links}
	}
}

func alert(node int, name, message string) func(*View) {
	return func(v *View) {
		v.Reports[node].Alerts = append(v.Reports[node].Alerts, base.Alert{Name: name, Message: message, Active: true})
	}
}

// The error of a connection that is not answered joins several, with line ends between them.
func TestErrorOfANodeIsOneLine(t *testing.T) {
	if why, _ := new(doctor).explainUnreachable("node2", "dial tcp [fd00::2]:9080: i/o timeout\ncontext deadline exceeded"); strings.Contains(why, "\n") {
		t.Error(why)
	}
}

// causeCase is a change to a healthy view, and its diagnosis.
type causeCase struct {
	name   string
	change func(*View)
	ok     bool
	want   []string // name, node, and a part of the message
}

func causeCases() []causeCase {
	return []causeCase{
		{"nothing", func(*View) {}, true, nil},
		{"a node killed", func(v *View) {
			kill(v, base.LinkRefused, 2)
			v.Reports[0].Alerts = v.Reports[0].Alerts[:1]
		}, true,
			[]string{"node_silent node3 its process is not running or a firewall rejects them; 2 shards"}},
		{"no majority", func(v *View) { kill(v, base.LinkRefused, 1, 2) }, false,
			[]string{"no_leader  2 of 3 nodes are down: node2, node3; 2 of 2 shards have lost quorum", "node_silent node2 node2:9080", "node_silent node3 node3:9080"}},
		{"two nodes are silent", func(v *View) { kill(v, base.LinkSilent, 1, 2) }, false,
			[]string{"node_isolated node1 cannot tell whether they are down or it is cut off", "no_leader  no leader that node1 can reach"}},
		{"a dead node beside a full disk", func(v *View) { kill(v, base.LinkSilent, 2); alert(0, "disk_space", "full")(v) }, true,
			[]string{"node_silent node3 unreachable", "disk_space node1 full"}},
		{"an election that does not end", func(v *View) { v.Shards[0].Leader = ""; alert(0, "no_leader", "none")(v) }, false,
			[]string{"no_leader  cannot tell why"}},
		{"a leader killed a moment ago", func(v *View) { kill(v, base.LinkRefused, 0); v.Shards[0].Leader = "" }, false,
			[]string{"no_leader  1 of 2 shards have no leader", "node_silent node1 its process"}},
		{"a cluster that grows", func(v *View) { v.Shards[1].Missing = 1 }, true, []string{"under_replicated  1 of 2 shards are under-replicated"}},
		{"a full disk", alert(0, "disk_space", "writes are refused until there is room again"), true, []string{"disk_space node1 node1: writes are refused"}},
		{"a node with a short name", func(v *View) {
			v.Reports[0].Node = "a"
			alert(0, "disk_space", "writes are refused until there is room again")(v)
		}, true, []string{"disk_space a a: writes are refused"}},
		{"a node of another cluster", func(v *View) { kill(v, "", 2); v.Reports[2].Error = "peer: " + base.WrongClusterMessage }, true,
			[]string{"node_silent node3 it is using the data directory of another cluster"}},
		{"writes that wait for a full disk", func(v *View) { alert(1, "disk_space", "")(v); alert(1, "slow_disk", "")(v) }, true, []string{"disk_space node2 "}},
		{"a clock", alert(1, "clock_offset", "the clock of this node is 2s away"), true, []string{"clock_offset node2 node2: the clock"}},
		{"a certificate", alert(1, "certificate_expires", "the certificate of this node expired"), true, []string{"certificate_expires node2 node2: the certificate"}},
		{"a certificate, seen by others", func(v *View) {
			kill(v, base.LinkUntrusted, 1)
			v.Reports[0].Alerts, v.Reports[2].Alerts = nil, nil
		}, true,
			[]string{"node_isolated node2 certificate verification failed"}},
		{"a node that cannot start for its certificate", func(v *View) {
			kill(v, base.LinkRefused, 1)
			v.Reports[0].Alerts, v.Reports[2].Alerts = nil, nil
			v.Expired = map[string]time.Time{"node2": time.Unix(0, 0), "node3": time.Unix(0, 0)} // node3 answers, as connections last
		}, true,
			[]string{"node_silent node2 rejects them, and its certificate expired at 1970-01-01T00:00:00Z"}},
		{"a slow disk", func(v *View) { v.Reports[2].SlowSync = 150 * time.Millisecond }, true,
			[]string{"slow_disk node3 is above 150ms, node1 2ms, node2 2ms"}},
		{"one slow fsync, or a higher limit", func(v *View) { v.Reports[2].Stats.Storage.SyncP99 = 400 * time.Millisecond }, true, nil},
		{"a hot key", func(v *View) { v.Reports[0].HotKeys[0].Count, v.Reports[0].HotTotal = 1_500_000, 2_000_000 }, true,
			[]string{`hot_key  the key with primary a and secondary b receives 38%`}},
		{"a node that does not serve", func(v *View) { v.Reports[1].Health = base.Health{Problems: []string{"strange"}} }, false,
			[]string{"not_serving node2 node2: strange"}},
		{"shards that wait for their groups", func(v *View) {
			v.Reports[1].RegroupWaits, v.Reports[1].RegroupWaitsFor = "no answer from node7", time.Hour
		}, true, []string{"regroup_waits  cannot be regrouped: no answer from node7"}},
		{"shards that are about to get their groups", func(v *View) {
			v.Reports[1].RegroupWaits, v.Reports[1].RegroupWaitsFor = "copies are still being made", time.Second
		}, true, nil},
		{"the worst first", func(v *View) {
			alert(0, "slow_disk", "the disk is slow")(v)
			alert(1, "unheard_of", "something new")(v)
			alert(2, "storage_failed", "the disk has failed")(v)
		}, true, []string{"storage_failed node3 ", "slow_disk node1 ", "unheard_of node2 "}},
	}
}

// Each cause is named, once, with its node, and with what helps.
func TestCauses(t *testing.T) {
	for _, c := range causeCases() {
		v := healthy()
		c.change(&v)
		d := Of(v)
		matches := slices.EqualFunc(d.Problems, c.want, func(p base.Problem, want string) bool {
			words := strings.SplitN(want, " ", 3)
			return p.Name == words[0] && p.Node == words[1] && strings.Contains(p.Message, words[2]) && (p.Do != "" || p.Name == "unheard_of")
		})
		if !matches || d.OK != c.ok {
			t.Errorf("%s: ok %v, %+v", c.name, d.OK, d.Problems)
		}
	}
}

func TestArchiveProblemsAreReportedOnce(t *testing.T) {
	v := healthy()
	alert(0, "archive_pruning", "access denied")(&v)
	alert(0, "archive_gap", "a gap")(&v)
	alert(1, "archive_behind", "no node is archiving")(&v)
	alert(2, "archive_behind", "no node is archiving")(&v)
	d := Of(v)
	matches := slices.EqualFunc(d.Problems, []string{"no node is archiving", "a gap", "access denied"}, func(p base.Problem, message string) bool {
		return p.Message == message && p.Node == "" && strings.Contains(p.Do, "archive")
	})
	if !matches || !d.OK {
		t.Errorf("ok %v, %+v", d.OK, d.Problems)
	}
}

// A node that answers, but cannot replicate, is as good as gone for a majority; one whose clock is wrong still votes.
func TestUnfit(t *testing.T) {
	now := time.Date(2031, 1, 2, 3, 4, 5, 0, time.UTC)
	before, after := now.Add(-time.Minute), now.Add(time.Minute)
	for _, c := range []struct {
		name        string
		change      func(*View)
		expired     map[string]time.Time
		unfit, none string // of node2 and node3, if node1 stops
	}{
		{"all is well", func(v *View) { v.Reports[1].CertificateEnds = &after }, map[string]time.Time{"node2": before}, "", ""},
		{"a full disk", alert(1, "disk_space", "no room"), nil, "node2 is out of disk space", ""},
		{"a failed disk", alert(1, "storage_failed", "an error"), nil, "node2 has a failed disk", ""},
		{"a wrong MTU", alert(1, "slow_node:mtu", "lost"), nil, "node2 is losing large packets", ""},
		{"a slow network", alert(1, "slow_node:network", "late"), nil, "", ""},
		{"a disk that stands still", func(v *View) { v.Reports[1].Stats.Storage.SyncP99 = 3 * time.Second }, nil, "node2 has an fsync latency of 3s", ""},
		{"no answer", func(v *View) { v.Reports[1].Error = "timeout" }, nil, "node2 is unreachable", ""},
		{"an expired certificate", func(v *View) { v.Reports[1].CertificateEnds = &before }, nil, "node2 has a certificate that expired at 2031-01-02T03:03:05Z", ""},
		{"of an older version", func(*View) {}, map[string]time.Time{"node2": before}, "node2 has a certificate that expired", ""},
		{"nobody would lead", func(v *View) { alert(1, "clock_offset", "off")(v); alert(2, "clock_offset", "off")(v) }, nil, "",
			"node2 cannot lead while its clock is wrong, node3 cannot lead while its clock is wrong"},
		{"a strict audit", func(v *View) {
			alert(1, "audit_failed", "full")(v)
			v.Reports[1].Health.Reads = false
			alert(2, "disk_space", "full")(v)
		}, nil, "node3 is out of disk space", "node2 rejects requests while its audit log is not writable, node3 is out of disk space"},
	} {
		v := healthy()
		c.change(&v)
		v.Expired = c.expired
		got := v.Unfit("node1", now)
		all := ""
		for _, node := range slices.Sorted(maps.Keys(got)) {
			all += node + " " + got[node]
		}
		if !strings.HasPrefix(all, c.unfit) || (all == "") != (c.unfit == "") {
			t.Errorf("%s: %q", c.name, all)
		}
		if none := NoneServes(v.Reports, "node1", got); none != c.none {
			t.Errorf("%s: nobody serves: %q", c.name, none)
		}
	}
}

// The link between node2 and node3 is cut: they are no majority without node1, and each of them may stop.
func TestCutOff(t *testing.T) {
	v := healthy()
	alert(1, "link_down:node3", "cut")(&v)
	alert(2, "link_down:node2", "cut")(&v)
	for without, want := range map[string]map[string]string{"node1": {"node2": "cannot reach node3"}, "node2": {}, "node3": {}} {
		if got := v.Unfit(without, time.Time{}); !maps.Equal(got, want) {
			t.Errorf("without %s: %v", without, got)
		}
	}
}
