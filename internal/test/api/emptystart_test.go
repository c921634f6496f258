package api_test

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// archiveOfLostCache returns an archive with one key, whose cache is gone, and its lineage.
func archiveOfLostCache(t *testing.T) (cache.ObjectStore, string) {
	store := must(cache.DirStore(t.TempDir()))
	c := must(cache.Open(cache.Options{Dir: t.TempDir(), Shards: 2, Archive: cache.ArchiveOptions{Store: store}}))
	defer c.Close()
	must(c.Put(t.Context(), cache.K("balance", ""), []byte("100")))
	return store, must(c.Admin().ArchiveBase(t.Context())).Lineage
}

func TestEmptyStartBesideAnArchiveIsRefused(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		store, lineage := archiveOfLostCache(t)
		net, ctx := cachetest.NewNetwork(t), testkit.Context(t)
		opts := cache.Options{Dir: t.TempDir(), Archive: cache.ArchiveOptions{Store: store}}
		wantRefusal := func(who string, opts cache.Options, lineage string) {
			t.Helper()
			_, err := net.OpenWith(ctx, opts)
			wantLack(t, who, err, "--archive-start-beside="+lineage+")")
		}
		wantRefusal("a standalone node", opts, lineage)
		first := opts
		first.Dir, first.Cluster = t.TempDir(), cache.ClusterOptions{Addr: "127.0.0.1:1000", Insecure: true}
		wantRefusal("a node without peers", first, lineage)
		first.Dir, first.Cluster.Peers, first.Cluster.Expect = t.TempDir(), []string{first.Cluster.Addr}, 1
		wantRefusal("a founder", first, lineage)

		first.Archive.StartBeside = []string{lineage}
		beside := must(net.OpenWith(ctx, first))
		second := must(beside.Admin().ArchiveBase(ctx)).Lineage
		joiner := opts
		joiner.Dir, joiner.Cluster = t.TempDir(), cache.ClusterOptions{Addr: "127.0.0.1:1001", Insecure: true, Peers: first.Cluster.Peers, Expect: 1}
		if err := errors.Join(must(net.OpenWith(ctx, joiner)).Close(), beside.Close()); err != nil {
			t.Fatal(err)
		}
		first.Dir = t.TempDir()
		wantRefusal("after another loss, with the forgotten setting", first, second)

		must(cache.RestoreArchive(ctx, store, opts, cache.ArchiveRestoreOptions{Lineage: lineage})) // into the directory that was refused
		if item := must(cachetest.Open(t, opts).Get(ctx, cache.K("balance", ""))); string(item.Value) != "100" {
			t.Errorf("restored %q", item.Value)
		}
		opts.Archive.StartBeside = []string{"all"}
		wantLack(t, "a value that is no lineage", opts.Validate(), "Archive.StartBeside")
	})(t)
}

// unlistable is a store whose listings fail while it is down.
type unlistable struct {
	cache.ObjectStore
	down *atomic.Bool
}

func (s unlistable) List(ctx context.Context, prefix string) iter.Seq2[cache.ObjectInfo, error] {
	if !s.down.Load() {
		return s.ObjectStore.List(ctx, prefix)
	}
	return func(yield func(cache.ObjectInfo, error) bool) {
		yield(cache.ObjectInfo{}, errors.New("connection refused"))
	}
}

func TestEmptyStartBesideAnUnreachableArchive(t *testing.T) {
	testkit.Bubble(func(t *testing.T) {
		store, lineage := archiveOfLostCache(t)
		var down atomic.Bool
		opts := cache.Options{Dir: t.TempDir(), Shards: 2, Archive: cache.ArchiveOptions{Store: unlistable{store, &down}}}
		const outage = 20 * time.Second
		beginOutage := func() {
			down.Store(true)
			time.AfterFunc(outage, func() { down.Store(false) })
		}
		for _, peers := range [][]string{nil, {"127.0.0.1:1000"}} {
			transient, began := opts, time.Now()
			transient.Dir = t.TempDir()
			transient.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:1000", Insecure: true, Transient: true, Peers: peers, Expect: len(peers)}
			beginOutage()
			_, err := cachetest.NewNetwork(t).OpenWith(testkit.Context(t), transient)
			if wantLack(t, "a transient node", err, lineage); time.Since(began) < outage {
				t.Errorf("a transient node with the peers %v has not waited for the store", peers)
			}
		}
		beginOutage()
		c := cachetest.Open(t, opts)
		time.Sleep(outage + 5*time.Second)
		if message := settledAlert(t, c, "archive_conflict:"+lineage); !strings.Contains(message, "started empty") {
			t.Errorf("a standalone node has the alert %q", message)
		}
	})(t)
}
