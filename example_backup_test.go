package cache_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/distributedcache/cache"
)

func ExampleAdmin_Backup() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	c := must(cache.Open(cache.Options{Dir: filepath.Join(tmp, "data")}))
	defer c.Close()
	must(c.Put(ctx, cache.K("p", "s"), []byte("precious")))

	dir := filepath.Join(tmp, "backup")
	var last cache.Progress
	for p, err := range c.Admin().Backup(ctx, dir) {
		if err != nil {
			panic(err)
		}
		last = p
	}
	fmt.Println(last.Done == last.Total, c.Admin().VerifyBackup(ctx, dir))
	// Output: true <nil>
}

func ExampleVerifyBackup() {
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	fmt.Println(cache.VerifyBackup(context.Background(), dir) != nil) // dir is not a backup
	// Output: true
}

func ExampleListBackups() {
	ctx, root := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(root)
	c := must(cache.Open(cache.Options{}))
	defer c.Close()
	dir := filepath.Join(root, "nightly", "monday")
	for _, err := range c.Admin().Backup(ctx, dir) {
		check(err)
	}
	check(c.Admin().VerifyBackup(ctx, dir))
	for _, b := range must(cache.ListBackups(root)) {
		fmt.Println(b.Name, b.Verified != nil)
	}
	check(c.Admin().RemoveBackup(ctx, dir))
	fmt.Println(len(must(cache.ListBackups(root))))
	// Output:
	// nightly/monday true
	// 0
}

func ExampleOptions_backup() {
	dir := must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	c := must(cache.Open(cache.Options{
		Dir:    filepath.Join(dir, "data"),
		Backup: cache.BackupOptions{Dir: filepath.Join(dir, "backups"), Every: 24 * time.Hour, Keep: 14}, // the first backup runs after a minute
	}))
	defer c.Close()
	fmt.Println(c.Err())
	// Output: <nil>
}

func ExampleRestore() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	data, backup, copied := filepath.Join(tmp, "data"), filepath.Join(tmp, "backup"), filepath.Join(tmp, "copy")

	c := must(cache.Open(cache.Options{Dir: data}))
	put := must(c.Put(ctx, cache.K("p", "s"), []byte("precious")))
	for _, err := range c.Admin().Backup(ctx, backup) { // the cache keeps serving meanwhile
		check(err)
	}
	check(c.Close())

	check(cache.VerifyBackup(ctx, backup))
	check(cache.Restore(ctx, backup, cache.Options{Dir: copied}))
	c = must(cache.Open(cache.Options{Dir: copied}))
	defer c.Close()
	item := must(c.Get(ctx, cache.K("p", "s")))
	fmt.Println(string(item.Value), item.Version == put)
	// Output: precious true
}

// This example backs up and restores roles along with the data.
func ExampleRestoreWith() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	c := inMemory()
	defer c.Close()
	check(c.Admin().PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix("account-"), Allow: cache.MayRead}}}))
	backup, parts := filepath.Join(tmp, "backup"), cache.BackupParts{Roles: true}
	for _, err := range c.Admin().BackupWith(ctx, backup, parts) {
		check(err)
	}

	opts := cache.Options{Dir: filepath.Join(tmp, "restored")}
	check(cache.RestoreWith(ctx, backup, opts, parts))
	restored := must(cache.Open(opts))
	defer restored.Close()
	fmt.Println(must(restored.Admin().Roles(ctx))[0].Name)
	// Output: teller
}

func ExampleOptions_archive() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	store := must(cache.DirStore(filepath.Join(tmp, "archive")))
	c := must(cache.Open(cache.Options{Dir: filepath.Join(tmp, "data"), Shards: 1, Archive: cache.ArchiveOptions{Store: store}}))
	for must(c.Admin().ArchiveStatus(ctx)).LastBase.IsZero() { // nothing is restorable before the first base backup
		time.Sleep(10 * time.Millisecond)
	}
	version := must(c.Put(ctx, cache.K("p", "s"), []byte("precious")))
	check(c.Close()) // uploads the last changes

	for _, lineage := range must(cache.InspectArchive(ctx, store)) {
		fmt.Println(lineage.Bases, len(lineage.Gaps), lineage.Intervals[0].To >= version)
	}
	// Output: 1 0 true
}

func ExampleRestoreArchive() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	store := must(cache.DirStore(filepath.Join(tmp, "archive")))

	c := must(cache.Open(cache.Options{Dir: filepath.Join(tmp, "data"), Archive: cache.ArchiveOptions{Store: store}}))
	for must(c.Admin().ArchiveStatus(ctx)).LastBase.IsZero() { // restorable from the first base backup on
		time.Sleep(10 * time.Millisecond)
	}
	good := must(c.Put(ctx, cache.K("p", "s"), []byte("precious")))
	check(c.DeleteRange(ctx, cache.PrimaryPrefix("p"))) // a mistake
	check(c.Close())                                    // uploads the last changes

	report := must(cache.VerifyArchive(ctx, store, cache.ArchiveVerifyOptions{}))
	opts := cache.Options{Dir: filepath.Join(tmp, "restored")}
	must(cache.RestoreArchive(ctx, store, opts, cache.ArchiveRestoreOptions{ToVersion: good}))
	c = must(cache.Open(opts))
	defer c.Close()
	fmt.Println(report.Changes, string(must(c.Get(ctx, cache.K("p", "s"))).Value))
	// Output: 2 precious
}

func ExampleCheck() {
	ctx, dir := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(dir)
	c := must(cache.Open(cache.Options{Dir: dir}))
	must(c.Put(ctx, cache.K("p", "s"), []byte("x")))
	_, err := cache.Check(ctx, dir)
	fmt.Println("while it is open:", errors.Is(err, cache.ErrInUse))
	check(c.Close())

	report, err := cache.Check(ctx, dir)
	fmt.Println(report.Records, len(report.Problems), err)
	// Output:
	// while it is open: true
	// 1 0 <nil>
}

func ExampleRecover() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	left, recovered := filepath.Join(tmp, "left"), filepath.Join(tmp, "recovered")

	// Create the directory of a cluster node. It is the only node, so no data is lost.
	c := must(cache.Open(cache.Options{Dir: left, Shards: 1, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}}))
	must(c.Put(ctx, cache.K("p", "s"), []byte("precious")))
	check(c.Close())

	report := must(cache.Recover(ctx, cache.Remains{Dirs: []string{left}}, cache.Options{Dir: recovered}))
	c = must(cache.Open(cache.Options{Dir: recovered}))
	defer c.Close()
	item := must(c.Get(ctx, cache.K("p", "s")))
	fmt.Println(string(item.Value), report.Complete, report.Notes)
	// Output: precious true []
}

func ExampleAdmin_ArchiveBase() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	store := must(cache.DirStore(filepath.Join(tmp, "archive")))
	c := must(cache.Open(cache.Options{Dir: filepath.Join(tmp, "data"), Shards: 1, Archive: cache.ArchiveOptions{Store: store}}))
	defer c.Close()

	status := must(c.Admin().ArchiveBase(ctx))
	for _, lineage := range must(cache.InspectArchiveWith(ctx, store, cache.ArchiveInspectOptions{Full: true})) {
		fmt.Println(lineage.ID == status.Lineage, len(lineage.Intervals))
	}
	// Output: true 1
}

func ExampleArchiveHistory() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	store := must(cache.DirStore(filepath.Join(tmp, "archive")))
	c := must(cache.Open(cache.Options{Dir: filepath.Join(tmp, "data"), Shards: 1, Archive: cache.ArchiveOptions{Store: store}}))
	must(c.Admin().ArchiveBase(ctx))
	balance := cache.K("account/ann", "balance")
	opened := must(c.Put(ctx, balance, []byte("100")))
	must(c.MultiPut(ctx, []cache.Op{cache.AddOp(balance, -30)}))
	must(c.Delete(ctx, balance))
	check(c.Close())

	for change, err := range cache.ArchiveHistory(ctx, store, cache.HistoryQuery{Range: cache.OneKey(balance), From: opened.Time()}) {
		check(err)
		fmt.Printf("%s %q -> %q\n", change.Kind, change.Previous.Value, change.Item.Value)
	}
	// Output:
	// put "" -> "100"
	// current "" -> ""
	// put "100" -> "70"
	// delete "70" -> ""
}

// A switchover demotes the primary and promotes its standby. It loses nothing.
func ExampleAdmin_Promote() {
	ctx := context.Background()
	must := func(_ any, err error) {
		if err != nil {
			panic(err)
		}
	}
	dir, err := os.MkdirTemp("", "sites")
	must(dir, err)
	defer os.RemoveAll(dir)
	store, err := cache.DirStore(filepath.Join(dir, "archive"))
	must(store, err)

	opts := cache.Options{Dir: filepath.Join(dir, "east"), Archive: cache.ArchiveOptions{Store: store}}
	east, err := cache.Open(opts)
	must(east, err)
	defer east.Close()
	must(east.Admin().ArchiveBase(ctx)) // a standby starts from a base backup

	opts.Dir = filepath.Join(dir, "west")
	opts.Standby.Bootstrap = true
	west, err := cache.Open(opts)
	must(west, err)
	defer west.Close()

	must(east.Put(ctx, cache.K("account", "1"), []byte("100")))
	must(east.Admin().Demote(ctx))
	must(west.Admin().Promote(ctx, cache.PromoteOptions{}))

	item, err := west.Get(ctx, cache.K("account", "1"))
	fmt.Println(east.SiteRole(), west.SiteRole(), string(item.Value), err)
	// Output: standby primary 100 <nil>
}

// With a bound on loss, writes stop while the archive is lost. An operator can suspend the bound.
func ExampleAdmin_SuspendMaxLag() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "bound")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	store, err := cache.DirStore(filepath.Join(dir, "archive"))
	if err != nil {
		panic(err)
	}
	c, err := cache.Open(cache.Options{Dir: filepath.Join(dir, "data"), Archive: cache.ArchiveOptions{Store: store, MaxLag: 30 * time.Second}})
	if err != nil {
		panic(err)
	}
	defer c.Close()

	status, err := c.Admin().SuspendMaxLag(ctx) // from now on, nobody may force the standby
	fmt.Println(status.MaxLagSuspended, c.AcceptsWrites(), err)
	status, err = c.Admin().ResumeMaxLag(ctx)
	fmt.Println(status.MaxLagSuspended, err)
	// Output:
	// true true <nil>
	// false <nil>
}

// Before a switchover, the primary checks that it could follow its standby.
func ExampleAdmin_Standbys() {
	primary, _, _, closeAll := openExampleSites()
	defer closeAll()
	for ; ; time.Sleep(100 * time.Millisecond) { // until the first heartbeat
		standbys, err := primary.Admin().Standbys(context.Background())
		if err != nil {
			panic(err)
		}
		if len(standbys) > 0 {
			fmt.Println(standbys[0].CanBeFollowed)
			break
		}
	}
	// Output: true
}

// openExampleSites opens a primary, and a standby that stays an hour behind. They share one archive.
func openExampleSites() (primary, standby *cache.Cache, store cache.ObjectStore, closeAll func()) {
	must := func(_ any, err error) {
		if err != nil {
			panic(err)
		}
	}
	dir, err := os.MkdirTemp("", "sites")
	must(dir, err)
	store, err = cache.DirStore(filepath.Join(dir, "archive"))
	must(store, err)
	opts := cache.Options{Dir: filepath.Join(dir, "east"), Archive: cache.ArchiveOptions{Store: store}}
	opts.Standby = cache.StandbyOptions{Source: store, Delay: time.Hour}
	primary, err = cache.Open(opts)
	must(primary, err)
	must(primary.Admin().ArchiveBase(context.Background()))
	opts.Dir, opts.Standby.Bootstrap = filepath.Join(dir, "west"), true
	standby, err = cache.Open(opts)
	must(standby, err)
	return primary, standby, store, func() { _, _, _ = primary.Close(), standby.Close(), os.RemoveAll(dir) }
}

// During a drill, the former standby serves only marked calls, and the primary continues.
func ExampleInDrill() {
	ctx, key := context.Background(), cache.K("account", "1")
	primary, standby, _, closeAll := openExampleSites()
	defer closeAll()
	if _, err := standby.Admin().Promote(ctx, cache.PromoteOptions{Drill: true}); err != nil {
		panic(err)
	}
	_, test := standby.Put(cache.InDrill(ctx), key, []byte("test"))
	_, production := standby.Put(ctx, key, []byte("production"))
	fmt.Println(primary.SiteRole(), standby.SiteRole(), test, errors.Is(production, cache.ErrStandby))
	// Output: primary drill <nil> true
}

// A promotion to an earlier point discards a payment. The list has its request ID.
func ExampleLostTransactions() {
	ctx, id := context.Background(), cache.NewRequestID()
	primary, standby, store, closeAll := openExampleSites()
	defer closeAll()
	version, err := primary.Put(ctx, cache.K("account", "1"), []byte("100"), cache.WithRequestID(id))
	if err == nil {
		_, err = primary.Admin().Demote(ctx)
	}
	if err == nil {
		_, err = standby.Admin().Promote(ctx, cache.PromoteOptions{Force: true, ToVersion: version - 1})
	}
	if err == nil {
		_, err = standby.Admin().ArchiveBase(ctx)
	}
	if err != nil {
		panic(err)
	}
	for lost, err := range cache.LostTransactions(ctx, cache.LostQuery{Archive: store}) {
		fmt.Println(lost.RequestID == id, lost.Applied, len(lost.Changes), err)
	}
	// Output: true false 1 <nil>
}
