package api_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestStandbySwitchesOverAndBack is encrypted, and rotates the data keys on the way.
func TestStandbySwitchesOverAndBack(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbySwitchesOverAndBack) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, func(o *cache.Options) { o.Security.Encryption.Keys = testkit.Keys(1) })
	var calls []retriedCall
	for round := range 3 {
		must(a.Put(ctx, cache.K("brief", ""), nil, cache.TTL(time.Second)))
		must(a.Put(ctx, cache.K("lasting", fmt.Sprint(round)), nil, cache.TTL(time.Hour)))
		runToEnd(a.Admin().RotateKeys(ctx))
		runToEnd(b.Admin().RotateKeys(ctx))
		b.wantCopyOf(a)
		b.restart().wantRole(cache.SiteStandby)
		calls = append(calls, makeRetriedCalls(ctx, a.Cache, 10*round, 10)...)
		last := a.put("last", "x")
		a.switchTo(b)
		a, b = b, a
		wantRetriesIgnored(t, a.Cache, calls)
		if v := a.put("last", "y"); v <= last {
			t.Errorf("version %d follows %d", v, last)
		}
		a.restart().wantRole(cache.SitePrimary)
	}
	b.wantCopyOf(a)
	for range 15 {
		time.Sleep(10 * time.Second)
		if lag := b.status().Lag; lag > 3*time.Second {
			t.Errorf("the lag behind an idle primary is %v", lag)
		}
	}
	a.wantAlerts()
	b.wantAlerts()
	must(cache.VerifyArchive(ctx, a.archive, cache.ArchiveVerifyOptions{Keys: testkit.Keys(1)}))
	a.newStandby(func(o *cache.Options) { o.Security.Encryption.Keys = testkit.Keys(1) }).restart().wantCopyOf(a)
}

func TestStandbyRefusesDataCalls(t *testing.T) {
	if testkit.Simulate(t, TestStandbyRefusesDataCalls) {
		return
	}
	ctx, key := t.Context(), cache.K("first", "")
	a, b := twoSites(t, nil)
	watch := func(s *soloSite, opts ...cache.ReadOption) (cursor string, err error) {
		for e, err := range s.Watch(ctx, cache.All(), opts...) {
			if err != nil {
				return cursor, err
			}
			cursor = e.Cursor()
			must(s.Admin().Demote(ctx))
		}
		return cursor, nil
	}
	nothing := func(*cache.Tx) error { return nil }
	for _, reads := range []bool{true, false} {
		b.opts.Standby.Reads = reads
		b.restart()
		_, _, outcome := b.Outcome(ctx, cache.NewRequestID())
		for _, err := range []error{
			outcome, second(watch(b)), second(b.Update(ctx, nothing)), b.DeleteRange(ctx, cache.All()),
			second(b.MultiPut(ctx, []cache.Op{cache.AddOp(key, 1)})), second(b.Admin().ArchiveBase(ctx)), b.Admin().SetEviction(ctx, nil),
		} {
			wantSiteError(t, err, cache.ErrStandby, "promote")
		}
		for i, err := range []error{
			second(b.Get(ctx, key)), second(b.MultiGet(ctx, []cache.Key{key})), second(b.Count(ctx, cache.All())), b.View(ctx, nothing),
		} {
			if reads && err != nil || !reads && !errors.Is(err, cache.ErrStandby) {
				t.Errorf("read %d with Reads=%v: %v", i, reads, err)
			}
		}
	}
	cursor, err := watch(a)
	wantSiteError(t, err, cache.ErrStandby, "")
	must(b.promote(cache.PromoteOptions{}))
	wantSiteError(t, second(watch(b, cache.From(cursor))), cache.ErrTooOld, "")
}

func TestStandbyFollowsAnAbandonedDrill(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyFollowsAnAbandonedDrill) {
		return
	}
	a, b := twoSites(t, nil)
	wantSiteError(t, second(b.promote(cache.PromoteOptions{})), cache.ErrInvalid, "--force")
	a.archive.down.Store(true)
	wantSiteError(t, second(a.Admin().Demote(t.Context())), cache.ErrUnavailable, "working archive")
	a.archive.down.Store(false)

	a.archive.rate.Store(100) // the probe passes, and the last segment does not
	a.put("large", incompressible(testkit.Rand(t), 100_000))
	wantSiteError(t, second(a.Admin().Demote(t.Context())), cache.ErrUnavailable, "continues in the background")
	a.restart().wantRole(cache.SiteStandby)
	must(a.promote(cache.PromoteOptions{}))
	a.wantRole(cache.SitePrimary)
	a.archive.rate.Store(0)
	time.Sleep(time.Minute)
	b.wantCopyOf(a)

	for range 2 {
		a.switchTo(a)
		a.wantRole(cache.SitePrimary)
	}
	wantSiteError(t, second(b.promote(cache.PromoteOptions{})), cache.ErrInvalid, "")
	b.wantCopyOf(a)
}

func incompressible(rng *rand.Rand, n int) string {
	buf := make([]byte, n)
	for i := range buf {
		buf[i] = byte(rng.Uint32())
	}
	return string(buf)
}

func TestStandbyForcedPromotionSupersedesThePrimary(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyForcedPromotionSupersedesThePrimary) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	calls := makeRetriedCalls(ctx, a.Cache, 0, 10)
	b.wantCopyOf(a)
	b.source.hangs.Store(true)
	a.source.down.Store(true)
	lost := a.put("lost", "1")
	time.Sleep(2 * time.Second)
	status := must(b.promote(cache.PromoteOptions{Force: true}))
	if status.Warning == "" || status.Version >= lost {
		t.Errorf("a promotion without the store: %+v", status)
	}
	wantRetriesIgnored(t, b.Cache, calls)
	a.archive.down.Store(true)
	b.source.hangs.Store(false)
	b.restart()
	time.Sleep(20 * time.Second)
	a.wantRole(cache.SitePrimary)
	all := everyItem(t, a.Cache)
	a.archive.down.Store(false)
	time.Sleep(10 * time.Second)
	a.wantRole(cache.SiteSuperseded)
	a.wantAlerts("site_superseded")
	a.source.down.Store(false)
	if a.status().Version != status.Version || b.status().Warning != "" {
		t.Errorf("old site %+v, new site %+v", a.status(), b.status())
	}
	wantSiteError(t, second(a.promote(cache.PromoteOptions{Force: true})), cache.ErrInvalid, "empty data directories")
	reconcile := &soloSite{t: t, opts: restoreOptions(t, nil)}
	must(cache.RestoreArchive(ctx, a.archive, reconcile.opts, cache.ArchiveRestoreOptions{}))
	if diff := testkit.DiffItems(everyItem(t, reconcile.restart().Cache), all); diff != "" {
		t.Error(diff)
	}

	a = b.newStandby(nil).restart()
	check(b.Close())
	must(a.promote(cache.PromoteOptions{Force: true}))
	b.restart().wantRole(cache.SiteSuperseded)
}

func TestStandbyRivalsLeaveOnePrimary(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyRivalsLeaveOnePrimary) {
		return
	}
	a, b := twoSites(t, nil)
	must(a.Admin().Demote(t.Context()))
	time.Sleep(time.Second)
	a.archive.rate.Store(200) // so that both have planned before either marker exists
	b.source.rate.Store(200)
	var both sync.WaitGroup
	for _, s := range []*soloSite{a, b} {
		both.Go(func() { _, _ = s.promote(cache.PromoteOptions{}) })
	}
	both.Wait()
	a.archive.rate.Store(0)
	b.source.rate.Store(0)
	time.Sleep(10 * time.Second)
	if a.SiteRole() == cache.SitePrimary {
		a, b = b, a
	}
	must(b.promote(cache.PromoteOptions{})) // both may have given up
	a.wantRole(cache.SiteStandby)

	// The demoted site is forced back while it can see nothing of the other's promotion.
	must(b.Admin().Demote(t.Context()))
	b.archive.down.Store(true)
	b.source.down.Store(true)
	must(a.promote(cache.PromoteOptions{}))
	time.Sleep(time.Second)
	must(b.promote(cache.PromoteOptions{Force: true}))
	b.archive.down.Store(false)
	b.source.down.Store(false)
	time.Sleep(10 * time.Second)
	a.wantRole(cache.SiteSuperseded)
	b.wantRole(cache.SitePrimary)
}

// TestForcedPromotionYieldsAfterItsWait forces a second standby while the first gives the old primary time to stop.
func TestForcedPromotionYieldsAfterItsWait(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestForcedPromotionYieldsAfterItsWait) {
		return
	}
	a, b := twoSites(t, encrypted)
	later := a.newStandby(encrypted).restart()
	check(a.Close())
	var earlier sync.WaitGroup
	earlier.Go(func() {
		if _, err := b.promote(cache.PromoteOptions{Force: true}); err == nil {
			t.Error("the earlier promotion has succeeded too")
		}
	})
	time.Sleep(4 * time.Second)
	must(later.promote(cache.PromoteOptions{Force: true, ToVersion: must(later.Admin().StandbyStatus(t.Context())).Version}))
	earlier.Wait()
	time.Sleep(10 * time.Second)
	later.wantRole(cache.SitePrimary)
	b.wantRole(cache.SiteStandby)
}

func TestStandbyDelayStopsBeforeAMistake(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyDelayStopsBeforeAMistake) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, func(o *cache.Options) {
		o.Standby.Delay = 2 * time.Minute
		o.Requests.Retention = time.Minute
	})
	eager := a.newStandby(nil).restart()
	calls := makeRetriedCalls(ctx, a.Cache, 0, 10)
	time.Sleep(30 * time.Second)
	good := a.put("good", "1")
	want := everyItem(t, a.Cache)
	check(a.DeleteRange(ctx, cache.All()))
	time.Sleep(100 * time.Second)
	if status := b.status(); status.Version >= good || status.Lag < status.Delay || status.Bottleneck != "" {
		t.Errorf("a delayed standby: %+v", status)
	}
	b.wantAlerts()
	for text, opts := range map[string]cache.PromoteOptions{
		"requires --force":   {ToVersion: good},
		"after the target":   {Force: true, ToVersion: 5},
		"end of the archive": {Force: true, ToTime: time.Now().Add(time.Hour)},
		"both set":           {Force: true, ToTime: time.Now(), ToVersion: good},
	} {
		wantSiteError(t, second(b.promote(opts)), cache.ErrInvalid, text)
	}
	if status := must(b.promote(cache.PromoteOptions{Force: true, ToVersion: good})); status.Version != good {
		t.Errorf("promoted at %d, want %d", status.Version, good)
	}
	if diff := testkit.DiffItems(everyItem(t, b.Cache), want); diff != "" {
		t.Error(diff)
	}
	time.Sleep(55 * time.Second)
	wantRetriesIgnored(t, b.Cache, calls)
	if status := eager.status(); !strings.Contains(status.Error, "rebuild") {
		t.Errorf("a standby that is past the fork: %+v", status)
	}
	time.Sleep(80 * time.Second)
	wantForgotten(t, b.Cache, calls)
}

func TestStandbyFollowsRolesAndTokensWithoutTheDelay(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyFollowsRolesAndTokensWithoutTheDelay) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, func(o *cache.Options) { o.Standby.Delay = time.Hour })
	rule := cache.EvictionRule{Prefix: "page/", MaxBytes: 1 << 20}
	a.opts.Eviction = []cache.EvictionRule{rule}
	a.restart()
	issue := func(s *soloSite, role string) (secret, id string) {
		check(s.Admin().PutRole(ctx, cache.Role{Name: role, Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayRead}}}))
		secret, token, err := s.Admin().CreateToken(ctx, "app", []string{role}, 0)
		check(err)
		return secret, token.ID
	}
	local, _ := issue(b, "local")
	revoked, id := issue(a, "reader")
	time.Sleep(3 * time.Second)
	session := must(b.As(ctx, revoked))
	wantSiteError(t, second(session.Admin().Promote(ctx, cache.PromoteOptions{Force: true})), cache.ErrPermission, "")
	wantSiteError(t, b.Admin().RevokeToken(ctx, id), cache.ErrStandby, "change it there")
	wantEvictionRules(t, b.restart().Cache, rule)
	must(a.newStandby(nil).restart().As(ctx, revoked))

	check(a.Admin().RevokeToken(ctx, id))
	last, _ := issue(a, "late")
	a.put("late", "1")
	a.switchTo(b)
	b.wantCopyOf(a)
	for _, s := range []*soloSite{a, b} {
		must(s.As(ctx, local))
		must(s.As(ctx, last))
		wantSiteError(t, second(s.As(ctx, revoked)), cache.ErrUnauthenticated, "")
	}
	into := restoreOptions(t, nil)
	must(cache.RestoreArchive(ctx, a.archive, into, cache.ArchiveRestoreOptions{Roles: true}))
	if tokens := must(cachetest.Open(t, into).Admin().Tokens(ctx)); len(tokens) > 0 {
		t.Errorf("a restore has tokens: %v", tokens)
	}
	b.put("later", "1") // a is an hour behind, and still in its own lineage
	b.switchTo(a)
	a.wantCopyOf(b)
}

func TestStandbyReplaysRangeDeletions(t *testing.T) {
	if testkit.Simulate(t, TestStandbyReplaysRangeDeletions) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	fill := func(primary string, keys int) {
		var ops []cache.Op
		for i := range keys {
			ops = append(ops, cache.AddOp(cache.K(primary, fmt.Sprint(i)), 1))
		}
		must(a.MultiPut(ctx, ops))
	}
	sizes := map[string]int{"few": 10, "many": 400, "wide/1": 5, "wide/2": 5, "wide/3": 5}
	for primary, keys := range sizes {
		fill(primary, keys)
	}
	b.wantCopyOf(a)
	check(a.DeleteRange(ctx, cache.PrimaryPrefix("wide/")))
	fill("wide/2", 2)
	for _, primary := range []string{"few", "many"} {
		fill(primary, sizes[primary]+5)
		check(a.DeleteRange(ctx, cache.Primary(primary), cache.WithRequestID(cache.NewRequestID())))
		fill(primary, 3)
	}
	b.wantCopyOf(a)

	backup := filepath.Join(t.TempDir(), "backup")
	runToEnd(b.Admin().Backup(ctx, backup))
	restored := &soloSite{t: t, opts: restoreOptions(t, nil)}
	check(cache.Restore(ctx, backup, restored.opts))
	restored.restart().wantCopyOf(a)
	restored.wantRole(cache.SitePrimary)
}

func TestStandbyStopsAtABrokenSegment(t *testing.T) {
	if testkit.Simulate(t, TestStandbyStopsAtABrokenSegment) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	check(b.Close())
	var versions []cache.Version
	for i := range 3 {
		versions = append(versions, a.put(fmt.Sprint("key", i), "1"))
		time.Sleep(2 * time.Second)
	}
	var segments []string
	for o := range a.archive.List(ctx, "") {
		if strings.Contains(o.Name, "/log/") {
			segments = append(segments, o.Name)
		}
	}
	name := segments[len(segments)-2]
	intact := must(a.archive.Get(ctx, name))
	wantStopped := func(reason string) {
		time.Sleep(20 * time.Second)
		if s := b.status(); !strings.Contains(s.Error, reason) || s.Version < versions[0] || s.Version >= versions[1] {
			t.Errorf("want %q between %v: %+v", reason, versions[:2], s)
		}
		b.wantAlerts("standby_behind")
		wantSiteError(t, second(b.promote(cache.PromoteOptions{Force: true})), cache.ErrInvalid, "--force --to")
	}
	check(a.archive.Put(ctx, name, intact[:len(intact)-1]))
	b.restart()
	wantStopped("checksum")
	check(a.archive.Delete(ctx, name))
	wantStopped("missing")
	check(a.archive.Put(ctx, name, intact))
	time.Sleep(10 * time.Second)
	a.wantRole(cache.SitePrimary)
	b.wantCopyOf(a)
	b.wantAlerts()
	check(a.Close())
	time.Sleep(90 * time.Second)
	b.wantAlerts("standby_behind")
}

func TestStandbyRefusesBadBootstraps(t *testing.T) {
	if testkit.Simulate(t, TestStandbyRefusesBadBootstraps) {
		return
	}
	a := newSoloSite(t, must(cache.DirStore(t.TempDir())), must(cache.DirStore(t.TempDir())), nil)
	wantRefusal := func(text string, tune func(*cache.Options)) {
		t.Helper()
		wantSiteError(t, second(cache.Open(a.newStandby(tune).opts)), cache.ErrInvalid, text)
	}
	wantRefusal("no archive found", nil)
	cachetest.WithFormat(t, 4, a.opts)
	awaitArchived(t, a.restart().Cache)
	wantRefusal("no request IDs", nil)
	wantSiteError(t, second(a.Admin().Demote(t.Context())), cache.ErrUnavailable, "upgrade finalize")
	a.opts.Standby.Bootstrap = true // which must not change a directory with data
	check(a.restart().Admin().FinalizeUpgrade(t.Context()))
	time.Sleep(15 * time.Second)
	a.wantRole(cache.SitePrimary)
	wantRefusal("shard count", func(o *cache.Options) { o.Shards = 5 })
	wantRefusal("not encrypted", func(o *cache.Options) { o.Security.Encryption.Keys = testkit.Keys(1) })
	wantRefusal("Standby.Delay", func(o *cache.Options) { o.Standby.Delay = -1 })
	wantRefusal("Standby.Delay", func(o *cache.Options) { o.Standby.Delay = 8 * 24 * time.Hour })
	wantRefusal("empty cluster", func(o *cache.Options) { o.Cluster.Expect = 3 })
	unrelated := newSoloSite(t, a.archive.ObjectStore, nil, func(o *cache.Options) {
		o.Standby = cache.StandbyOptions{}
		o.Archive.StartBeside = []string{must(a.Admin().ArchiveStatus(t.Context())).Lineage}
	})
	awaitArchived(t, unrelated.restart().Cache)
	wantRefusal("unrelated lineages", nil)
	b := a.newStandby(func(o *cache.Options) {
		o.Standby.Lineage = must(a.Admin().ArchiveStatus(t.Context())).Lineage
		o.Standby.Delay = time.Hour // which reaches back before the finalization
	})
	a.switchTo(b.restart())
	b.wantCopyOf(a)
	wantSiteError(t, second(cachetest.Open(t, cache.Options{}).Admin().Demote(t.Context())), cache.ErrInvalid, "--archive")
}
