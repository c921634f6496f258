package sites

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestOperatorScripts has the shortest runs that break a rule on 0.4.0, and one that loses payments whose log is pruned.
func TestOperatorScripts(t *testing.T) {
	testkit.CITier(t)
	replaced := []string{"crash a", "force b", "rebuild a", "switch a", "let time pass a", "start old disks a"}
	for _, c := range []struct {
		name   string
		traits traits
		size   int // of the first site
		script []string
	}{
		{"restore test", traits{}, 1, []string{"test a restore a"}},
		{"encrypted restore test", traits{encrypted: true}, 1, []string{"test a restore a"}},
		{"slow link", traits{encrypted: true}, 1, []string{"slow the links a", "force b"}},
		{"pruning", traits{encrypted: true, prunes: true}, 1, replaced},
		{"lifecycle rule", traits{prunes: true, lifecycle: true}, 1, replaced},
		{"standby behind the retention", traits{prunes: true}, 1, []string{"crash b", "let time pass a", "let time pass a", "rebuild a"}},
		{"inspected restore", traits{}, 1, []string{"crash a", "force b", "restore and inspect a"}},
		{"joining node", traits{keyless: true}, 3, []string{"lose the link to its archive a", "join a node a"}},
	} {
		t.Run(c.name, testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, 1, c.traits, [2]int{c.size, 1}, 0)
			w.run(c.script...)
			if w.violation != "" || w.refusals > 0 {
				t.Error(w.report())
			}
		}))
	}
}

// TestOperatorScriptsWithSettings has the shortest runs that break a rule on 0.5.0.
func TestOperatorScriptsWithSettings(t *testing.T) {
	testkit.CITier(t)
	const outage = "lose the link to its archive a"
	for _, c := range []struct {
		name    string
		size    int // of the first site
		reaches situation
		script  []string
	}{
		{"bound removed in an outage", 1, removedInOutage, []string{"suspend the bound a", outage, "remove the bound a"}},
		{"archive given up", 1, archiveGivenUp, []string{"give up the archive a"}},
		{"status in an outage", 1, stoppedByBound, []string{outage}},
		{"last node with a link", 3, lastLinkAsked, []string{"leave one node its archive a", "ask to stop each node a"}},
		{"failover after a suspension", 1, stoppedByBound, []string{outage, "remove the bound a", "restore the settings a", "fail over a"}},
		{"suspended bound removed", 3, removedWithLink, []string{"suspend the bound a", "remove the bound a"}},
	} {
		t.Run(c.name, testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, 1, traits{maxLag: usualMaxLag, takesAway: true}, [2]int{c.size, 1}, 0)
			w.run(c.script...)
			if w.violation != "" || w.refusals > 0 {
				t.Error(w.report())
			}
			w.reached.require(t, c.reaches)
		}))
	}
}

// TestOperatorScriptsWithMissingLogs has runs in which a site takes over after a log was deleted or pruned.
func TestOperatorScriptsWithMissingLogs(t *testing.T) {
	testkit.CITier(t)
	for _, c := range []struct {
		name   string
		traits traits
		script []string
	}{
		{"deleted ancestor", traits{}, []string{"switch b", "delete a lineage a", "wipe a", "force during a partition a"}},
		{"pruned start of the log", traits{prunes: true}, []string{"let time pass a", "demote a", "wipe a", "force a"}},
		{"deleted claim", traits{}, []string{"crash b", "restore a", "demote a", "delete the archive a", "crash a", "restart b", "force b"}},
		{"deleted keys of an old claim", traits{encrypted: true},
			[]string{"switch b", "delete a lineage a", "crash b", "delete a lineage b", "restart a", "force a"}},
	} {
		t.Run(c.name, testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, 1, c.traits, [2]int{1, 1}, 0)
			w.run(c.script...)
			if w.violation != "" || w.refusals > 0 {
				t.Error(w.report())
			}
		}))
	}
}

// TestDemotedSiteFollowsWithoutItsEndMarker has a successor that forks after the last change of the demoted site.
func TestDemotedSiteFollowsWithoutItsEndMarker(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDemotedSiteFollowsWithoutItsEndMarker) {
		return
	}
	w := newWorldWith(t, 1, traits{}, [2]int{1, 1}, 0)
	w.run("demote a", "crash a", "rebuild b", "delete a lineage a", "force b")
	neededAdvice := strings.Contains(w.report(), "fix:")
	if w.violation != "" || w.refusals > 0 || neededAdvice {
		t.Error(w.report())
	}
}

// TestOperatorFaultsAreFound runs each script twice. It must pass, and fail once a protection is removed.
func TestOperatorFaultsAreFound(t *testing.T) {
	testkit.CITier(t)
	for _, c := range []struct {
		rule   string
		fault  fault
		delay  time.Duration // of the standby
		maxLag time.Duration
		script []string
	}{
		{twoPrimaries, blindRestart, 0, 0, []string{"crash a", "force b", "wipe a"}},
		{discardedPayments, silentTarget, 2 * time.Minute, 0, []string{"crash a", "force during an outage b"}},
		{drillNoticed, drillByForce, 0, 0, []string{"drill b"}},
		{productionStopped, testByForce, 0, 0, []string{"test a restore a"}},
		{falseSuccess, silentDoubt, 0, 0, []string{"lose the link to its archive a", "force b", "wipe a", "repair the links a"}},
		{boundBroken, noWait, 0, usualMaxLag, []string{"force during a partition b"}},
	} {
		for _, fault := range []fault{noFault, c.fault} {
			t.Run(fmt.Sprint(c.rule, "/", fault), testkit.Bubble(func(t *testing.T) {
				w := newWorldWith(t, 1, traits{encrypted: true, maxLag: c.maxLag}, [2]int{1, 1}, c.delay)
				w.fault = fault
				w.run(c.script...)
				want := c.rule
				if fault == noFault {
					want = ""
				}
				if rule, _, _ := strings.Cut(w.violation, ":"); rule != want {
					t.Errorf("got %s", w.report())
				}
			}))
		}
	}
}

// TestRivalStaysFencedWithoutItsArchive deletes the archive that has the claim on a restored site, which then tries to take over.
func TestRivalStaysFencedWithoutItsArchive(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRivalStaysFencedWithoutItsArchive) {
		return
	}
	w := newWorldWith(t, 1, traits{}, [2]int{1, 1}, 0)
	w.run("restore a", "force to its position b", "delete the archive a", "force a")
	if w.violation != "" || !strings.Contains(w.report(), "is running") {
		t.Error(w.report())
	}
}
