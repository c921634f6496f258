package redis

import (
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startGateway serves a new node without replicas in the cluster of another one. Clients know it as host.
func startGateway(t *testing.T, network *cachetest.Network, member *cache.Cache, host string) *testServer {
	t.Helper()
	cluster := cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, NoReplicas: true, Peers: []string{cachetest.AddrOf(t, member)}}
	c, err := network.OpenWith(testkit.Context(t), cache.Options{Cluster: cluster})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	s := serve(t, c, Options{Advertise: host})
	time.Sleep(5 * time.Second)
	return s
}

func TestGatewayIsTheMasterOnlyAsALastResort(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestGatewayIsTheMasterOnlyAsALastResort) {
		return
	}
	const ask = "SENTINEL get-master-addr-by-name mymaster => "
	network := cachetest.NewNetwork(t)
	first := network.Open(t.TempDir())
	gateway := startGateway(t, network, first, "gateway")
	gateway.dialSentinel().run(ask + `["gateway" "6379"]`)

	serve(t, network.Open(t.TempDir(), cachetest.AddrOf(t, first)), Options{Advertise: "data"})
	time.Sleep(5 * time.Second)
	gateway.dialSentinel().run(ask + `["data" "6379"]`)
}

func TestGatewaySweepsIfNoOtherServerDoes(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestGatewaySweepsIfNoOtherServerDoes) {
		return
	}
	network := cachetest.NewNetwork(t)
	data := network.Open(t.TempDir())
	gateway := startGateway(t, network, data, "gateway")
	gateway.pageBytes = collection.MinPageBytes
	gateway.dial().fill("", 30)
	_, err := data.Delete(t.Context(), cache.K("l", "")) // its pages stay behind
	must(t, err)
	before, err := data.Count(t.Context(), pagesOf("l"))
	must(t, err)
	awaitSweeps()
	if after, err := data.Count(t.Context(), pagesOf("l")); before == 0 || after != 0 || err != nil {
		t.Errorf("%d of %d pages are left, %v", after, before, err)
	}
}

func TestGatewaysShareMessagesQueuesAndScripts(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestGatewaysShareMessagesQueuesAndScripts) {
		return
	}
	network := cachetest.NewNetwork(t)
	data := serve(t, network.Open(t.TempDir()), Options{})
	staying, leaving := startGateway(t, network, data.cache, "a"), startGateway(t, network, data.cache, "b")
	subscriber, worker, c := staying.dial(), staying.dial(), data.dial()
	subscriber.run("SUBSCRIBE news => [...]")
	leaving.dial().run("SUBSCRIBE news => [...]")
	worker.write(encode("BLPOP", "jobs", "0"))
	digest := words(leaving.dial().call("SCRIPT", "LOAD", "return redis.call('RPUSH', KEYS[1], 'job')"))[0]
	time.Sleep(4 * time.Second)
	c.run(`PUBSUB NUMSUB news => ["news" 2]`)

	must(t, leaving.cache.Close())
	time.Sleep(4 * time.Second)
	c.run("PUBLISH news x => 1")
	subscriber.expect(`["message" "news" "x"]`)
	startGateway(t, network, data.cache, "c").dial().run("EVALSHA " + digest + " 1 jobs => 1")
	worker.expect(`["jobs" "job"]`)
}
