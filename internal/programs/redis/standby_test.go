package redis

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestSwitchover(t *testing.T) {
	if testkit.Simulate(t, TestSwitchover) {
		return
	}
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := cache.DirStore(t.TempDir())
	check(nil, err)
	open := func(host string, standby bool) *testServer {
		c := cachetest.Open(t, cache.Options{
			Dir: t.TempDir(), Archive: cache.ArchiveOptions{Store: store}, Standby: cache.StandbyOptions{Bootstrap: standby, Reads: true},
		})
		return serve(t, c, Options{Advertise: host})
	}
	a := open("a", false)
	reader := a.dial()
	reader.run("SET n 1 => +OK\nHSET h f v => 1\nRPUSH list x y => 2")
	worker, subscriber := a.dial(), a.dial()
	worker.write("BLPOP jobs 0\r\n")
	subscriber.do("SUBSCRIBE news")
	time.Sleep(10 * time.Second)
	b := open("b", true)
	time.Sleep(time.Second)
	b.dial().run(`GET n => "1"
		HGET h f => "v"
		LRANGE list 0 -1 => ["x" "y"]
		DBSIZE => 3
		INCR n => -READONLY ...
		PUBLISH news x => -READONLY ...
		SUBSCRIBE news => -READONLY ...
		ROLE => ["slave"...
		INFO => "...role:slave..."`)
	if _, err := b.cache.Get(cache.PrimaryOnly(t.Context()), cache.K("n", "")); !errors.Is(err, cache.ErrStandby) {
		t.Errorf("a read that requires the primary: %v", err)
	}
	listener := b.dialSentinel()
	listener.run("SENTINEL MASTERS => []")
	listener.do("SUBSCRIBE +switch-master")

	check(a.cache.Admin().Demote(t.Context()))
	check(b.cache.Admin().Promote(t.Context(), cache.PromoteOptions{}))
	listener.expect(`["message" "+switch-master" "mymaster ... b 6379"]`)
	reader.expect("closed")
	subscriber.expect("closed")
	if reply := worker.read(); reply != "closed" {
		worker.check("BLPOP", reply, "-READONLY ...")
	}
	a.dialSentinel().run("SENTINEL MASTERS => []")
	b.dial().run("INCR n => 2\nLPOP list => \"x\"")
}

func TestBoundOnLossNamesItself(t *testing.T) {
	if testkit.Simulate(t, TestBoundOnLossNamesItself) {
		return
	}
	dir := filepath.Join(t.TempDir(), "archive")
	store, err := cache.DirStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	c := cachetest.Open(t, cache.Options{Dir: t.TempDir(), Archive: cache.ArchiveOptions{Store: store, MaxLag: 5 * time.Second}})
	client := serve(t, c, Options{}).dial()
	time.Sleep(10 * time.Second)
	client.run("SET n 1 => +OK")
	if err := errors.Join(os.Rename(dir, dir+"-lost"), os.WriteFile(dir, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
	client.run(`INCR n => -READONLY writes are stopped, because the archive ...
		GET n => "1"`)
}

func TestMasterFollowsLeaderZones(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestMasterFollowsLeaderZones) {
		return
	}
	net := cachetest.NewNetwork(t)
	var peers []string
	var last *testServer
	for i, zone := range []string{"a", "b", "b"} {
		c, err := net.OpenWith(t.Context(), cache.Options{
			Dir: t.TempDir(), Shards: 2, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: peers, Zone: zone},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		peers = append(peers, cachetest.AddrOf(t, c))
		last = serve(t, c, Options{Advertise: fmt.Sprint("host", i)})
	}
	for zones, master := range map[string]string{"b a": "host1", "a b": "host0", "": "host0"} {
		if err := last.cache.Admin().SetLeaderZones(t.Context(), strings.Fields(zones)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		last.dialSentinel().run(`SENTINEL GET-MASTER-ADDR-BY-NAME mymaster => ["` + master + `" "6379"]`)
	}
}
