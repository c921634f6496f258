package server

import (
	"context"
	"fmt"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/identitytest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Only one of three servers has the backup, and each request goes to the next server.
func TestConsoleBackupsBehindALoadBalancer(t *testing.T) {
	testkit.CITier(t)
	var servers []*api
	for _, id := range []string{"n1", "n2", "n3"} {
		servers = append(servers, newAPI(t, func(s *server) { s.nodeID = id }))
	}
	servers[1].want(200, servers[1].do("POST", "/api/storage/backup", `{"path": "monday"}`))
	var listings, verifications atomic.Int64
	balancer := servers[0].forwarder()
	balancer.Rewrite = func(r *httputil.ProxyRequest) {
		turn := int64(0)
		switch {
		case strings.HasSuffix(r.In.URL.Path, "/backups"):
			turn = listings.Add(1) + 1
		case strings.HasSuffix(r.In.URL.Path, "/verify"):
			turn = verifications.Add(1) + 1
		}
		servers[turn%3].forwarder().Rewrite(r)
	}
	driveThrough(t, balancer, "backups", `
		const listed = () => texts('main tbody tr > :nth-child(-n+2)');
		see(await until(listed));
		await press('Verify');
		await press('Confirm');
		await until(() => texts('main tbody tr > :nth-child(5)') !== 'no');
		see(listed());
		await new Promise((r) => setTimeout(r, 5500));
		see(listed());`,
		"monday; n2", "monday; n2", "monday; n2")
}

// largeCluster has 1,024 shards in three groups on four nodes, and one shard lacks a replica.
type largeCluster struct{ admin }

func (largeCluster) Nodes(context.Context) (nodes []cache.NodeInfo, _ error) {
	for i := range 4 {
		nodes = append(nodes, cache.NodeInfo{ID: fmt.Sprint("n", i), State: "active"})
	}
	return nodes, nil
}

func (largeCluster) Shards(context.Context) (shards []cache.ShardInfo, _ error) {
	for i := range 1024 {
		leader := "n0"
		if i >= 24 {
			leader = fmt.Sprint("n", 1+i%2)
		}
		shards = append(shards, cache.ShardInfo{Shard: i, Leader: leader, Replicas: []string{"n0", "n1", "n2"}, State: "serving"})
	}
	shards[7].Missing = 1
	return shards, nil
}

func (largeCluster) PlanDrain(_ context.Context, node string) (cache.DrainPlan, error) {
	if node == "n1" {
		return cache.DrainPlan{Node: node, Copies: 2, Wanted: 3}, nil
	}
	return cache.DrainPlan{Node: node, Moves: make([]cache.Move, 1024), Bytes: 3 << 30, Copies: 3, Wanted: 3}, nil
}

func TestConsoleOfALargeCluster(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, func(s *server) { s.admin = largeCluster{s.admin} })
	drive(t, a, "shards", `
		await until(() => $('.map'));
		see(texts('.banner'));
		see(texts('.map tbody th'));
		see(document.documentElement.scrollHeight < 1000 ? 'one screen' : document.documentElement.scrollHeight);
		location.hash = '#/overview';
		for (const node of ['n0', 'n1']) {
			await until(() => all('button').some((b) => b.textContent === 'Drain') && $('form option') && !$('[aria-disabled]'));
			$('form select').value = node;
			await press('Drain');
			await until(() => $('dialog[open]'));
			see(texts('#consequences p:first-child'));
			await press('Cancel');
		}`,
		"1 of 1024 shards are under-replicated or moving. All shards are available.", "7; 0-6, 8-23; 500 shards; 500 shards", "one screen",
		"1,024 replicas with about 3 GiB will move from n0 to other nodes. Reads and writes continue.",
		"Some shards would be left with 2 replicas instead of 3, so the cluster will refuse this drain. Add a node first.")
}

func TestConsoleNamesAMissingBinding(t *testing.T) {
	testkit.CITier(t)
	issuer := identitytest.StartIssuer(t)
	a, _, _ := newGuardedAPI(t)
	a.server.identitiesFile, a.server.asIdentity = filepath.Join(t.TempDir(), "identities.yaml"), a.store.AsIdentity
	if err := os.WriteFile(a.server.identitiesFile, []byte("oidc: ["+mockEntry(issuer)+"]"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := a.server.openIdentities(); err != nil {
		t.Fatal(err)
	}
	defer a.server.identities.Close()
	drive(t, a, "overview", `
		(await until(() => $('#token'))).value = '`+issuer.Token(identitytest.Claims{"sub": "guest"})+`';
		await press('Sign in');
		see(await until(() => $('[role=alert]')?.textContent));`,
		"The server rejected the token: no binding in the identities file matches sso:guest")
}

// clusterWithPeers is largeCluster with a transient node and a peer without replicas.
type clusterWithPeers struct{ largeCluster }

func (c clusterWithPeers) Nodes(ctx context.Context) ([]cache.NodeInfo, error) {
	nodes, err := c.largeCluster.Nodes(ctx)
	nodes[3].Transient = true
	return append(nodes, cache.NodeInfo{ID: "gateway", State: "active", Transient: true, NoReplicas: true}), err
}

func TestConsoleListsPeersWithoutReplicasApart(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, func(s *server) { s.admin = clusterWithPeers{largeCluster{s.admin}} })
	drive(t, a, "overview", `
		const names = (label) => texts('[aria-label="' + label + '"] tbody tr > :first-child');
		see(await until(() => names('Peers without replicas')));
		see(names('Nodes'));
		see(await until(() => texts('form select option')));
		location.hash = '#/shards';
		await until(() => $('.map'));
		see($('.map').textContent.includes('gateway'));`,
		"gateway", "n0; n1; n2; n3 (transient)", "n0; n1; n2; n3", "false")
}
