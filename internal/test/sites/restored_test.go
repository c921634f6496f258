package sites

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// restoreLatest replaces the machines of a site, and restores its own archive on them. It does not start them.
func restoreLatest(t *testing.T, s *simSite) {
	t.Helper()
	s.wipe()
	_, err := cache.RestoreArchive(t.Context(), s.archive, s.options(0), cache.ArchiveRestoreOptions{})
	must(t, err)
}

// TestRestoredSiteKeepsRequestIDsAsLongAsItsPrimary starts the restored site with a shorter retention than the lost primary had.
func TestRestoredSiteKeepsRequestIDsAsLongAsItsPrimary(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoredSiteKeepsRequestIDsAsLongAsItsPrimary) {
		return
	}
	w := newWorld(t, 1, [2]int{1, 1}, 0)
	a, id := w.sites[0], cache.NewRequestID()
	pay := func(id cache.RequestID) {
		t.Helper()
		if !w.ledger.pay(t.Context(), a, id) {
			t.Fatalf("the site refuses a payment, with the status %+v", a.status())
		}
	}
	pay(id)
	time.Sleep(5 * time.Second)
	restoreLatest(t, a)
	a.nodes[0].retention = time.Minute
	must(t, a.start(false))
	for range 5 {
		time.Sleep(time.Minute)
		pay(cache.NewRequestID())
	}
	pay(id)
	_, err := receipts(t.Context(), a)
	must(t, err)
}

// TestDoctorFindsAReplacedLineageAtOnce asks a standby whose primary was idle, so that it lists the markers only every 30 seconds.
// A switchover would stop the restored primary, and then fail to promote this standby.
func TestDoctorFindsAReplacedLineageAtOnce(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDoctorFindsAReplacedLineageAtOnce) {
		return
	}
	w := newWorld(t, 1, [2]int{1, 1}, 0)
	a, b := w.sites[0], w.sites[1]
	time.Sleep(5 * time.Second)
	restoreLatest(t, a)
	must(t, a.start(false))
	if role := a.role(); role != cache.SitePrimary {
		t.Fatalf("the restored site is %s", role)
	}
	problems, err := b.problems()
	must(t, err)
	for _, p := range problems {
		if p.Name == "standby_unready" && strings.Contains(p.Message, "rebuild the standby") {
			return
		}
	}
	t.Errorf("the doctor finds %+v", problems)
}

// TestRecoveredSiteKnowsItsPair recovers sites whose own lineage is in no archive, and forces them beside the running primary.
func TestRecoveredSiteKnowsItsPair(t *testing.T) {
	testkit.CITier(t)
	for name, script := range map[string][]string{
		"refused newcomer": {"switch b", "wipe a", "recover a", "force a"},
		"drill":            {"switch b", "drill a", "recover a", "force a"},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, 1, traits{}, [2]int{3, 1}, 0)
			w.run(script...)
			if w.violation != "" || !strings.Contains(w.report(), "is running") {
				t.Error(w.report())
			}
		}))
	}
}
