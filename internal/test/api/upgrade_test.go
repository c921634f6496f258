package api_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// upgradeTest opens nodes with and without HoldFormat.
type upgradeTest struct {
	*testing.T
	net  *cachetest.Network
	root string
}

func newUpgradeTest(t *testing.T) *upgradeTest {
	return &upgradeTest{T: t, net: cachetest.NewNetwork(t), root: t.TempDir()}
}

func (u *upgradeTest) must(err error) {
	u.Helper()
	if err != nil {
		u.Fatal(err)
	}
}

func (u *upgradeTest) standalone(n int, hold bool) cache.Options {
	id := fmt.Sprint("n", n)
	return cache.Options{
		Dir: filepath.Join(u.root, id), NodeID: id, Shards: 2, HoldFormat: hold,
		Storage: cache.StorageOptions{MemTableBytes: 1 << 20, DiskReserveBytes: -1},
	}
}

// member returns the options of a node whose cluster is bootstrapped by node 1.
func (u *upgradeTest) member(n int, hold bool) cache.Options {
	opts := u.standalone(n, hold)
	opts.Cluster = cache.ClusterOptions{Addr: fmt.Sprint("127.0.0.1:", n), Insecure: true}
	if n > 1 {
		opts.Cluster.Peers = []string{"127.0.0.1:1"}
	}
	return opts
}

func (u *upgradeTest) open(opts cache.Options) *cache.Cache {
	u.Helper()
	c, err := u.net.OpenWith(testkit.Context(u), opts)
	u.must(err)
	u.Cleanup(func() { _ = c.Close() })
	u.must(c.Ready(testkit.Context(u)))
	return c
}

// want checks the status through each node, and the format of every directory that is open.
func (u *upgradeTest) want(format int, nodes ...*cache.Cache) {
	u.Helper()
	dataFormat := map[int]int{4: 7, 5: 15, 6: 31, 7: 63, 8: 127, 9: 255}[format]
	rollback := map[int]string{4: "0.6.0", 5: "0.6.0", 6: "0.6.0", 7: "0.6.0", 8: "0.6.0"}[format]
	finalized := format >= 5
	for _, c := range nodes {
		local := c.UpgradeFinalized()
		s, err := c.Admin().UpgradeStatus(u.Context())
		u.must(err)
		if local != finalized || s.Finalized != finalized || s.Finalizing || s.Format != format || s.RollbackTo != rollback {
			u.Fatalf("UpgradeFinalized is %t and the status %+v, want format %d", local, s, format)
		}
		if s.Pending != (format < 9) || !c.UsesFormat(format) || c.UsesFormat(format+1) {
			u.Fatalf("Pending or UsesFormat does not match format %d: %+v", format, s)
		}
		reports, err := c.Admin().Reports(u.Context(), 1)
		u.must(err)
		for _, r := range reports {
			if r.Error == "" && r.Build.DataFormat != dataFormat {
				u.Fatalf("%s has data format %d, want %d", r.Node, r.Build.DataFormat, dataFormat)
			}
		}
	}
}

func (u *upgradeTest) wantVeto(format int, c *cache.Cache, reasons ...string) {
	u.Helper()
	err := c.Admin().FinalizeUpgrade(u.Context())
	var failure *cache.Error
	if !errors.Is(err, cache.ErrUnavailable) || !errors.As(err, &failure) || failure.Outcome != cache.OutcomeNotApplied {
		u.Fatalf("FinalizeUpgrade: %v, want ErrUnavailable and not applied", err)
	}
	for _, reason := range reasons {
		if !strings.Contains(err.Error(), reason) {
			u.Errorf("%q does not contain %q", err, reason)
		}
	}
	u.want(format, c)
}

// eachFormat runs a test in simulated time, with the directory of node 1 in each of the formats.
func eachFormat(t *testing.T, formats []int, test func(u *upgradeTest, format int)) {
	for _, format := range formats {
		t.Run(fmt.Sprint("format=", format), testkit.Bubble(func(t *testing.T) {
			u := newUpgradeTest(t)
			cachetest.WithFormat(t, format, u.standalone(1, false))
			test(u, format)
		}))
	}
}

func TestFinalizeStandalone(t *testing.T) { eachFormat(t, []int{4, 5, 6, 7, 8}, finalizeStandalone) }

func finalizeStandalone(u *upgradeTest, format int) {
	t := u.T
	c := u.open(u.standalone(1, true))
	u.wantVeto(format, c, "n1 holds the format")
	u.must(c.Close())

	c = u.open(u.standalone(1, false))
	u.must(c.Admin().PutRole(t.Context(), cache.Role{Name: "watcher", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayMonitor}}}))
	watcher, err := c.AsPrincipal(t.Context(), cache.Principal{Name: "ann", Roles: []string{"watcher"}})
	u.must(err)
	_, err = watcher.Admin().UpgradeStatus(t.Context())
	u.must(err)
	if err := watcher.Admin().FinalizeUpgrade(t.Context()); !errors.Is(err, cache.ErrPermission) {
		t.Errorf("FinalizeUpgrade with MayMonitor: %v", err)
	}
	u.want(format, c)
	for range 2 {
		u.must(c.Admin().FinalizeUpgrade(t.Context()))
		u.want(9, c)
	}
	events, err := c.Admin().Events(t.Context(), 1)
	if err != nil || events[0].Message != "finalizeupgrade" {
		t.Errorf("events: %v, %v", events, err)
	}
	u.must(c.Close())
	u.want(9, u.open(u.standalone(1, true)), u.open(u.standalone(2, false)))
	u.want(8, u.open(u.standalone(3, true)))
}

func TestFinalizeCluster(t *testing.T) {
	testkit.CITier(t)
	eachFormat(t, []int{4, 5, 6, 7, 8}, finalizeCluster)
}

func finalizeCluster(u *upgradeTest, format int) {
	t := u.T
	// Neither becoming a cluster nor the empty directory of a new member finalizes.
	a, b := u.open(u.member(1, false)), u.open(u.member(2, false))
	time.Sleep(15 * time.Second)
	c := u.open(u.member(3, true))
	time.Sleep(30 * time.Second)
	u.want(format, a, b, c)

	u.must(b.Close())
	u.wantVeto(format, a, "n2 has not confirmed", "n3 holds the format")
	b = u.open(u.member(2, false))
	u.wantVeto(format, c, "n3 holds the format")
	u.must(c.Close())
	c = u.open(u.member(3, false))
	time.Sleep(15 * time.Second)
	u.want(format, a, b, c)

	u.must(b.Admin().FinalizeUpgrade(t.Context()))
	u.want(9, a, b, c)
	u.want(9, u.open(u.member(4, true)))
	u.must(c.Close())
	u.must(a.Admin().FinalizeUpgrade(t.Context()))
}

// A new cluster starts finalized, unless any one of the nodes that bootstrap it holds the format.
func TestFormatOfANewCluster(t *testing.T) {
	for hold, format := range map[bool]int{false: 9, true: 8} {
		t.Run(fmt.Sprint("hold=", hold), testkit.Bubble(func(t *testing.T) {
			u := newUpgradeTest(t)
			nodes := make([]*cache.Cache, 3)
			var opening errgroup.Group
			for i := range nodes {
				opts := u.member(i+1, hold && i == 1)
				opts.Cluster.Expect = len(nodes)
				opts.Cluster.Peers = []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}
				opening.Go(func() (err error) {
					nodes[i], err = u.net.OpenWith(t.Context(), opts)
					if err == nil {
						t.Cleanup(func() { _ = nodes[i].Close() })
					}
					return err
				})
			}
			u.must(opening.Wait())
			time.Sleep(5 * time.Second)
			u.want(format, nodes...)
		}))
	}
}

// A restored or recovered directory has the format of its source.
func TestFormatSurvivesRestoreAndRecovery(t *testing.T) {
	eachFormat(t, []int{4, 5, 6, 7, 8, 9}, func(u *upgradeTest, format int) {
		ctx, source := u.Context(), u.member(1, false)
		source.Archive.Store = newBucket()
		c := u.open(source)
		time.Sleep(5 * time.Second)
		awaitArchived(u.T, c)
		backup := filepath.Join(u.root, "backup")
		for _, err := range c.Admin().Backup(ctx, backup) {
			u.must(err)
		}
		u.must(c.Close())

		n := 1
		for name, restore := range map[string]func(cache.Options) error{
			"backup": func(o cache.Options) error { return cache.Restore(ctx, backup, o) },
			"archive": func(o cache.Options) error {
				return second(cache.RestoreArchive(ctx, source.Archive.Store, o, cache.ArchiveRestoreOptions{}))
			},
			"recovery": func(o cache.Options) error {
				return second(cache.Recover(ctx, cache.Remains{Dirs: []string{source.Dir}}, o))
			},
		} {
			for _, hold := range []bool{false, true} {
				n++
				opts := u.standalone(n, hold)
				if !hold && name != "recovery" {
					opts.Shards = 3
				}
				err := restore(opts)
				if format < 9 || !hold {
					u.must(err)
					u.want(format, u.open(opts))
				} else if !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), "HoldFormat") {
					u.Errorf("%s of the newest format with HoldFormat: %v", name, err)
				}
			}
		}
	})
}

// A standby that holds the format follows a primary of the previous format, and keeps following once that is finalized.
func TestStandbyHoldsTheFormat(t *testing.T) {
	if testkit.Simulate(t, TestStandbyHoldsTheFormat) {
		return
	}
	a, b := twoSites(t, func(o *cache.Options) { o.HoldFormat = true })
	b.wantCopyOf(a)
	a.opts.HoldFormat = false
	check(a.restart().Admin().FinalizeUpgrade(t.Context()))
	a.put("after", "finalization")
	b.wantCopyOf(a)
	u := upgradeTest{T: t}
	u.want(9, a.Cache)
	u.want(8, b.Cache)
}
