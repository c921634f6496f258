package api_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// wantBalance restores a pair's archive, and returns the result. other may be nil.
func wantBalance(t *testing.T, want string, store, other cache.ObjectStore, what cache.ArchiveRestoreOptions) cache.ArchiveRestored {
	t.Helper()
	s := &soloSite{t: t, opts: restoreOptions(t, testkit.Keys(1))}
	s.opts.Standby.Source = other
	result := must(cache.RestoreArchive(t.Context(), store, s.opts, what))
	s.opts.Standby.Source = nil
	if got := must(s.restart().Get(t.Context(), cache.K("balance", ""))); string(got.Value) != want {
		t.Errorf("%+v restores the balance %s, want %s: %+v", what, got.Value, want, result)
	}
	check(s.Close())
	return result
}

func TestRestoreFollowsSuccessors(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreFollowsSuccessors) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, encrypted)
	var lineages []string
	var points []cache.Version
	pay := func(s *soloSite, balance string) {
		points = append(points, s.put("balance", balance))
		awaitArchived(t, s.Cache)
		lineages = append(lineages, s.lineage())
	}
	pay(a, "100")
	a.switchTo(b)
	pay(b, "120")
	recorded := cache.ArchiveRestoreOptions{Lineage: lineages[0]}
	if got := wantBalance(t, "100", a.archive, nil, recorded); !strings.Contains(got.Warning, lineages[1]) {
		t.Errorf("the result does not name the successor in the other archive: %+v", got)
	}
	b.switchTo(a)
	pay(a, "123")
	time.Sleep(2 * time.Second)
	check(errors.Join(a.Close(), b.Close()))
	for _, what := range []cache.ArchiveRestoreOptions{recorded, {}} {
		if got := wantBalance(t, "123", a.archive, nil, what); got.Lineage != lineages[2] || got.Warning != "" {
			t.Errorf("got %+v, want lineage %s", got, lineages[2])
		}
	}
	list := must(cache.InspectArchive(ctx, a.archive))
	if first := list[0]; first.Successor != lineages[1] || first.End == 0 || first.Fork != first.End || list[1].Predecessor != lineages[1] {
		t.Errorf("the lineages are %+v", list)
	}

	deleteObjects(t, b.archive, lineages[1]+"/bases/")
	deleteObjects(t, a.archive, lineages[2]+"/bases/")
	wantSiteError(t, second(cache.RestoreArchive(ctx, a.archive, restoreOptions(t, testkit.Keys(1)), recorded)), cache.ErrInvalid, "--standby-source")
	wantBalance(t, "123", a.archive, b.archive, recorded)
	for i, balance := range []string{"100", "120", "123"} {
		for _, lineage := range []string{"", lineages[0], lineages[2]} {
			wantBalance(t, balance, a.archive, b.archive, cache.ArchiveRestoreOptions{Lineage: lineage, ToVersion: points[i]})
		}
	}
}

func TestEndedLineagesArePruned(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEndedLineagesArePruned) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, func(o *cache.Options) {
		encrypted(o)
		o.Archive.Retention = 2 * time.Minute
	})
	first := a.lineage()
	point := a.put("balance", "100")
	a.switchTo(b)
	time.Sleep(90 * time.Second)
	must(b.Admin().ArchiveBase(ctx)) // which prunes
	time.Sleep(time.Second)
	wantBalance(t, "100", a.archive, nil, cache.ArchiveRestoreOptions{ToVersion: point})
	time.Sleep(3 * time.Minute)
	must(b.Admin().ArchiveBase(ctx))
	time.Sleep(time.Second)
	for o := range a.archive.List(ctx, first) {
		if !strings.Contains(o.Name, "/site/") && !strings.Contains(o.Name, "/keys/") { // those stop its old disks
			t.Errorf("%s is left", o.Name)
		}
	}
	if list := must(cache.InspectArchive(ctx, a.archive)); len(list) > 0 {
		t.Errorf("the archive still lists %+v", list)
	}
	b.switchTo(a)
	a.restart().wantRole(cache.SitePrimary)
	b.wantCopyOf(a)
}

func lostTransactions(s *soloSite) (list []cache.LostTransaction, _ error) {
	for lost, err := range cache.LostTransactions(s.t.Context(), cache.LostQuery{Archive: s.archive, Other: s.source, Keys: testkit.Keys(1)}) {
		if err != nil {
			return list, err
		}
		list = append(list, lost)
	}
	return list, nil
}

func TestLostTransactions(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLostTransactions) {
		return
	}
	ctx := t.Context()
	b, a := twoSites(t, encrypted)
	b.switchTo(a)
	pay := func(s *soloSite, id cache.RequestID) cache.Version {
		ops := []cache.Op{cache.AddOp(cache.K("ann", ""), -5), cache.AddOp(cache.K("bob", ""), 5)}
		return must(s.MultiPut(ctx, ops, cache.WithRequestID(id)))[0].Version
	}
	pay(a, cache.NewRequestID())
	b.wantCopyOf(a)
	if list, err := lostTransactions(a); len(list) > 0 || err != nil {
		t.Errorf("after a switchover: %v, %v", list, err)
	}

	a.archive.down.Store(true)
	ids := []cache.RequestID{cache.NewRequestID(), cache.NewRequestID(), {}}
	versions := []cache.Version{pay(a, ids[0]), pay(a, ids[1]), a.put("plain", "1")}
	wantSiteError(t, second(a.Put(ctx, cache.K("ann", ""), nil, cache.IfVersion(1), cache.WithRequestID(cache.NewRequestID()))), cache.ErrVersionMismatch, "")
	check(a.Close())
	b.force()
	pay(b, ids[1])
	time.Sleep(20 * time.Minute) // the new primary has forgotten the ID by then
	wantSiteError(t, second(lostTransactions(b)), cache.ErrIndeterminate, "has not uploaded")

	a.archive.down.Store(false)
	a.restart()
	time.Sleep(5 * time.Second)
	list := must(lostTransactions(b))
	if !slices.EqualFunc(list, ids, func(got cache.LostTransaction, id cache.RequestID) bool { return got.RequestID == id }) {
		t.Fatalf("got %+v, want the IDs %v", list, ids)
	}
	for i, got := range list {
		if got.Version != versions[i] || got.Applied != (i == 1) || len(got.Changes) != []int{2, 2, 1}[i] {
			t.Errorf("transaction %d: %+v", i, got)
		}
	}
	if got := list[1].Changes[1].Item; got.Key.Primary != "bob" || string(got.Value) != "15" {
		t.Errorf("the last change is %+v", got)
	}
	for _, err := range cache.LostTransactions(ctx, cache.LostQuery{Archive: b.archive, Keys: testkit.Keys(1)}) {
		wantSiteError(t, err, cache.ErrIndeterminate, "none of these archives")
	}
}

// TestLostTransactionsAroundDamage damages the log of each site where it has the second of three lost payments.
func TestLostTransactionsAroundDamage(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLostTransactionsAroundDamage) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, encrypted)
	b.wantCopyOf(a)
	pay := func(s *soloSite, id cache.RequestID) (segments []string) {
		awaitArchived(t, s.Cache)
		before := logSegments(s)
		must(s.MultiPut(ctx, []cache.Op{cache.AddOp(cache.K("ann", ""), 5)}, cache.WithRequestID(id)))
		awaitArchived(t, s.Cache)
		return slices.DeleteFunc(logSegments(s), func(name string) bool { return slices.Contains(before, name) })
	}
	ids := []cache.RequestID{cache.NewRequestID(), cache.NewRequestID(), cache.NewRequestID()}
	kept := a.put("kept", "1")
	check(b.Close())
	pay(a, ids[0])
	original := pay(a, ids[1])
	pay(a, ids[2])
	b.opts.Standby.Delay = time.Hour
	must(b.restart().Admin().Promote(ctx, cache.PromoteOptions{Force: true, ToVersion: kept}))
	retry := pay(b, ids[1])
	time.Sleep(15 * time.Second)                              // for the old primary to end its log
	lostPayments := func() ([]cache.LostTransaction, error) { // awaitArchived writes too
		list, err := lostTransactions(b)
		return slices.DeleteFunc(list, func(lost cache.LostTransaction) bool { return lost.RequestID.IsZero() }), err
	}
	if list := must(lostPayments()); len(list) != len(ids) || !list[1].Applied {
		t.Fatalf("without damage: %+v", list)
	}

	wantAfterDamage := func(s *soloSite, segments []string, want ...cache.RequestID) {
		t.Helper()
		for _, name := range segments {
			check(s.archive.Put(ctx, name, []byte("damaged")))
		}
		list, err := lostPayments()
		if !slices.EqualFunc(list, want, func(got cache.LostTransaction, id cache.RequestID) bool { return got.RequestID == id }) {
			t.Errorf("got %+v, want the IDs %v", list, want)
		}
		wantSiteError(t, err, cache.ErrIndeterminate, "checksum mismatch")
	}
	wantAfterDamage(b, retry, ids...)
	wantAfterDamage(a, original, ids[0], ids[2])
}

// logSegments returns the names of the log objects in a site's archive.
func logSegments(s *soloSite) (names []string) {
	for object, err := range s.archive.List(s.t.Context(), "") {
		if check(err); strings.Contains(object.Name, "/log/") {
			names = append(names, object.Name)
		}
	}
	return names
}
