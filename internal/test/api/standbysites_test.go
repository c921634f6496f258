package api_test

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// wanStore is an archive as one site reaches it.
type wanStore struct {
	cache.ObjectStore
	down  atomic.Bool
	hangs atomic.Bool
	rate  atomic.Int64 // bytes per second of each transfer; 0 is unlimited

	readOnly atomic.Bool
	listings atomic.Int64
	gets     atomic.Int64
	changes  atomic.Int64 // puts and deletes
}

func (s *wanStore) pass(ctx context.Context, bytes int) error {
	var delay time.Duration
	if rate := s.rate.Load(); rate > 0 {
		delay = time.Duration(int64(bytes) * int64(time.Second) / rate)
	}
	if s.hangs.Load() {
		delay = time.Hour
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	}
	if s.down.Load() {
		return errors.New("no route to the store")
	}
	return ctx.Err()
}

func (s *wanStore) Put(ctx context.Context, name string, data []byte) error {
	if err := s.pass(ctx, len(data)); err != nil {
		return err
	}
	if s.readOnly.Load() {
		return fs.ErrPermission
	}
	s.changes.Add(1)
	return s.ObjectStore.Put(ctx, name, data)
}

func (s *wanStore) Delete(ctx context.Context, name string) error {
	s.changes.Add(1)
	return s.ObjectStore.Delete(ctx, name)
}

func (s *wanStore) Get(ctx context.Context, name string) ([]byte, error) {
	s.gets.Add(1)
	data, err := s.ObjectStore.Get(ctx, name)
	return data, cmp.Or(s.pass(ctx, len(data)), err)
}

func (s *wanStore) List(ctx context.Context, prefix string) iter.Seq2[cache.ObjectInfo, error] {
	s.listings.Add(1)
	if err := s.pass(ctx, 0); err != nil {
		return func(yield func(cache.ObjectInfo, error) bool) { yield(cache.ObjectInfo{}, err) }
	}
	return s.ObjectStore.List(ctx, prefix)
}

// soloSite is a standalone node with its links to both archives.
type soloSite struct {
	*cache.Cache
	t       *testing.T
	opts    cache.Options
	archive *wanStore
	source  *wanStore
}

func newSoloSite(t *testing.T, archive, source cache.ObjectStore, tune func(*cache.Options)) *soloSite {
	s := &soloSite{t: t, archive: &wanStore{ObjectStore: archive}, source: &wanStore{ObjectStore: source}}
	s.opts = cache.Options{Dir: t.TempDir(), Shards: 4}
	s.opts.Storage = cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20}
	s.opts.Archive.Store = s.archive
	s.opts.Standby = cache.StandbyOptions{Source: s.source, Reads: true}
	if tune != nil {
		tune(&s.opts)
	}
	return s
}

// twoSites opens a primary and its standby. tune may be nil.
func twoSites(t *testing.T, tune func(*cache.Options)) (a, b *soloSite) {
	a = newSoloSite(t, must(cache.DirStore(t.TempDir())), must(cache.DirStore(t.TempDir())), tune).restart()
	a.put("first", "1")
	awaitArchived(t, a.Cache)
	return a, a.newStandby(tune).restart()
}

// newStandby returns a standby that is not open yet.
func (s *soloSite) newStandby(tune func(*cache.Options)) *soloSite {
	other := newSoloSite(s.t, s.source.ObjectStore, s.archive.ObjectStore, tune)
	other.opts.Standby.Bootstrap = true
	return other
}

func (s *soloSite) restart() *soloSite {
	s.t.Helper()
	if s.Cache != nil {
		check(s.Close())
	}
	s.Cache = cachetest.Open(s.t, s.opts)
	return s
}

func (s *soloSite) put(primary, value string) cache.Version {
	return must(s.Put(s.t.Context(), cache.K(primary, ""), []byte(value)))
}

func (s *soloSite) status() cache.StandbyStatus { return must(s.Admin().StandbyStatus(s.t.Context())) }

func (s *soloSite) promote(opts cache.PromoteOptions) (cache.StandbyStatus, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	return s.Admin().Promote(ctx, opts)
}

// switchTo repeats both calls, as an operator may.
func (s *soloSite) switchTo(other *soloSite) {
	must(s.Admin().Demote(s.t.Context()))
	must(s.Admin().Demote(s.t.Context()))
	must(other.promote(cache.PromoteOptions{}))
	must(other.promote(cache.PromoteOptions{}))
}

// wantCopyOf allows the standby three seconds.
func (s *soloSite) wantCopyOf(primary *soloSite) {
	s.t.Helper()
	time.Sleep(3 * time.Second)
	if diff := testkit.DiffItems(everyItem(s.t, s.Cache), everyItem(s.t, primary.Cache)); diff != "" {
		s.t.Fatalf("the sites differ: %.1000s\n%+v", diff, s.status())
	}
}

func (s *soloSite) wantAlerts(want ...string) {
	s.t.Helper()
	var got []string
	for _, a := range must(s.Admin().Alerts(s.t.Context())) {
		if strings.HasPrefix(a.Name, "archive_") || strings.HasPrefix(a.Name, "standby_") || strings.HasPrefix(a.Name, "site_") {
			got = append(got, a.Name)
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("alerts %v, want %v: %+v", got, want, s.status())
	}
}

func (s *soloSite) wantRole(role cache.SiteRole) {
	s.t.Helper()
	_, err := s.Put(s.t.Context(), cache.K("probe", ""), nil)
	e, _ := errors.AsType[*cache.Error](err)
	refused := errors.Is(err, cache.ErrStandby) && errors.Is(err, cache.ErrUnavailable) && e.Outcome == cache.OutcomeNotApplied
	if s.SiteRole() != role || role == cache.SitePrimary && err != nil || role != cache.SitePrimary && !refused {
		s.t.Fatalf("want the role %s, got %+v, and from a put: %v", role, s.status(), err)
	}
}

func wantSiteError(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, kind, text)
	}
}

func runToEnd(steps iter.Seq2[cache.Progress, error]) {
	for _, err := range steps {
		check(err)
	}
}
