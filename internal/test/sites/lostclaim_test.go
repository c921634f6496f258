package sites

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// promoteUnseen switches to site b, which cannot start its log and takes a payment. The archive with its claim is then deleted,
// so nothing shows the promotion. disappear takes site b away before that, and site a is promoted by force afterward.
func promoteUnseen(t *testing.T, w *world, disappear func(*simSite)) {
	a, b := w.sites[0], w.sites[1]
	time.Sleep(5 * time.Second)
	must(t, a.demote())
	b.archive.down.Store(true)
	must(t, b.promote(cache.PromoteOptions{}))
	if !w.accepts(b) {
		t.Fatal("the promoted site refuses payments")
	}
	disappear(b)
	a.archive.store.deleteAll("")
	must(t, w.force(a))
	time.Sleep(15 * time.Second)
}

// requireTakeover checks that site a alone accepts payments, that the lost ones are listed, and that the pair can switch again.
func requireTakeover(t *testing.T, w *world) {
	a, b := w.sites[0], w.sites[1]
	if w.primary() != a || b.role() != cache.SiteSuperseded {
		t.Fatalf("site a is %s, and site b is %s", a.role(), b.role())
	}
	w.run("rebuild b", "switch b")
	if w.violation != "" || w.refusals > 0 {
		t.Error(w.report())
	}
}

func TestPrimaryWithALostClaimYieldsAtStart(t *testing.T) {
	testkit.CITier(t)
	for _, c := range []struct {
		encrypted bool
		size      int // of the site that yields
	}{{false, 1}, {true, 1}, {true, 3}} {
		t.Run(fmt.Sprintf("%+v", c), testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, 1, traits{encrypted: c.encrypted}, [2]int{1, c.size}, 0)
			b := w.sites[1]
			promoteUnseen(t, w, (*simSite).crash)
			w.repairLinks()
			must(t, b.start(true))
			if w.accepts(b) {
				t.Fatal("the earlier primary accepts a payment after its restart")
			}
			time.Sleep(fenceTime)
			requireTakeover(t, w)
		}))
	}
}

func TestPrimaryWithALostClaimYieldsWhenItsLinksReturn(t *testing.T) {
	testkit.CITier(t)
	for _, encrypted := range []bool{false, true} {
		t.Run(fmt.Sprint("encrypted=", encrypted), testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, 1, traits{encrypted: encrypted}, [2]int{1, 1}, 0)
			promoteUnseen(t, w, func(b *simSite) { b.source.down.Store(true) })
			w.repairLinks()
			time.Sleep(fenceTime)
			requireTakeover(t, w)
		}))
	}
}

// TestLaterClaimsThatStopNoPrimary adds a claim on the parent of the primary's lineage. One without a log may be that of a promotion
// that is about to be withdrawn, or of a restore test. One without the master key is forged.
func TestLaterClaimsThatStopNoPrimary(t *testing.T) {
	testkit.CITier(t)
	for _, forged := range []bool{false, true} {
		t.Run(fmt.Sprint("forged=", forged), testkit.Bubble(func(t *testing.T) {
			w := newWorldWith(t, 1, traits{encrypted: forged}, [2]int{1, 1}, 0)
			a, b := w.sites[0], w.sites[1]
			time.Sleep(5 * time.Second)
			parent := *a.archive.lineage.Load()
			must(t, w.switchTo(b))
			time.Sleep(5 * time.Second)
			const rival = "0000abcd"
			now := time.Now().UnixMicro()
			claim := fmt.Sprintf("sites/%s/site/%016d-%016d-%s-successor", parent, now, now, rival)
			b.source.put(claim, nil)
			if forged {
				b.source.put(fmt.Sprintf("%s/log/%016d-%016d", rival, now+1, now), nil)
			}
			time.Sleep(2 * time.Minute)
			if !w.accepts(b) {
				t.Errorf("site b is %s", b.role())
			}
		}))
	}
}

// TestIdlePrimaryAlertsIfItCannotLookForClaims has a link so slow that a promotion would go unnoticed for minutes.
func TestIdlePrimaryAlertsIfItCannotLookForClaims(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		w := newWorld(t, 1, [2]int{1, 1}, 0)
		a := w.sites[0]
		alertsAfterPauses := func(pause time.Duration) bool {
			a.archive.pause.Store(int64(pause))
			time.Sleep(alertTime)
			return slices.Contains(a.alerts(), "archive_behind")
		}
		if alertsAfterPauses(5 * time.Second) {
			t.Error("a slow link that works raises the alert")
		}
		if !alertsAfterPauses(38 * time.Second) {
			t.Errorf("the alerts are %v", a.alerts())
		}
		if alertsAfterPauses(0) {
			t.Error("the alert outlasts its cause")
		}
	})(t)
}
