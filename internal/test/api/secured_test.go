package api_test

import (
	"bytes"
	"context"
	"crypto/fips140"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestFIPS runs tests of encryption, tokens, audit, backups and TLS once more in a process that
// has GODEBUG=fips140=on.
// Time is real, as the process is.
func TestFIPS(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	if fips140.Enabled() {
		return
	}
	testkit.NotShort(t)
	again := []string{"TestFIPS", "TestManyDrawRandomBytes", "TestEncryption", "TestEncryptionInACluster", "TestTokens", "TestAudit", "TestPeersWithCertificates"}
	cmd := exec.CommandContext(testkit.Context(t), os.Args[0], "-test.v", "-test.run=^("+strings.Join(again, "|")+")$")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=on")
	out, err := cmd.CombinedOutput()
	if passed := strings.Count(string(out), "--- PASS: "); err != nil || passed != len(again) {
		t.Errorf("%d of %d tests passed, %v:\n%s", passed, len(again), err, out)
	}
}

// TestManyDrawRandomBytes: in FIPS mode a caller who finds the generator taken seeds another, which nodes
// do once in a while and this test always. It must not end a test that asks for simulated time.
func TestManyDrawRandomBytes(t *testing.T) {
	if testkit.Simulate(t, TestManyDrawRandomBytes) {
		return
	}
	var drawing sync.WaitGroup
	for range 4 {
		drawing.Go(func() {
			drawn := make([]byte, 8<<20)
			if _, err := rand.Read(drawn); err != nil || bytes.Count(drawn, []byte{0}) == len(drawn) {
				t.Errorf("nothing was drawn: %v", err)
			}
		})
	}
	drawing.Wait()
}

// securedNode returns the options of one of three nodes with everything on.
func securedNode(t *testing.T, dir string, addrs []string, i int) cache.Options {
	t.Helper()
	name := fmt.Sprint("n", i)
	o := cache.Options{
		Dir: filepath.Join(dir, name), NodeID: name, Shards: 4,
		Storage: cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20},
		Cluster: cache.ClusterOptions{Addr: addrs[i], Peers: addrs, Expect: len(addrs), Insecure: true},
	}
	key := filepath.Join(dir, name+".key")
	if _, err := os.Stat(key); err != nil {
		if err := cache.NewKeyFile(key); err != nil {
			t.Fatal(err)
		}
	}
	o.Security.Encryption.Keys = cache.KeyFile(key)
	o.Security.Audit.Dir = filepath.Join(dir, name+"-audit")
	return o
}

// openAll opens nodes that wait for one another.
func openAll(t *testing.T, net *cachetest.Network, options func(i int) cache.Options, n int) []*cache.Cache {
	t.Helper()
	ctx, nodes := testkit.Context(t), make([]*cache.Cache, n)
	var opening sync.WaitGroup
	for i := range nodes {
		o := options(i)
		opening.Go(func() {
			c, err := net.OpenWith(ctx, o)
			if err == nil {
				err = c.Ready(ctx)
			}
			if err != nil {
				t.Errorf("node %d: %v", i, err)
			}
			nodes[i] = c
		})
	}
	opening.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return nodes
}

func stopAll(t *testing.T, nodes []*cache.Cache) {
	t.Helper()
	var closing sync.WaitGroup
	for _, c := range nodes {
		closing.Go(func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	closing.Wait()
}

// TestSecuredCluster: a token means the same on every node, for keys of any shard and after all
// have restarted. When it is revoked on one node, all refuse the sessions that it has. A change of tokens
// waits for a second for nodes that do not answer; these learn of it later.
func TestSecuredCluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSecuredCluster) {
		return
	}
	ctx, dir := testkit.Context(t), t.TempDir()
	net, addrs := cachetest.NewNetwork(t), []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}
	options := func(i int) cache.Options { return securedNode(t, dir, addrs, i) }
	nodes := openAll(t, net, options, 3)
	for i := range 12 {
		mustPut(t, nodes[0], cache.K(fmt.Sprint("a-", i), ""))
		mustPut(t, nodes[0], cache.K(fmt.Sprint("b-", i), ""))
	}
	admin := nodes[1].Admin()
	role := cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix("a-"), Allow: cache.MayRead | cache.MayWrite}}}
	if err := admin.PutRole(ctx, role); err != nil {
		t.Fatal(err)
	}
	secret, token, err := admin.CreateToken(ctx, "payments", []string{"teller"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	sessions := make([]*cache.Session, len(nodes))
	for round := range 2 {
		for i, c := range nodes {
			testkit.Eventually(t, settleTimeout, fmt.Sprintf("the token on node %d", i), func() bool {
				sessions[i], err = c.As(ctx, secret)
				return err == nil
			})
			mustObeyRole(ctx, t, sessions[i])
		}
		if round == 0 {
			stopAll(t, nodes)
			nodes = openAll(t, net, options, 3)
		}
	}
	if err := nodes[2].Admin().RevokeToken(ctx, token.ID); err != nil {
		t.Error(err)
	}
	for i, s := range sessions {
		refused := func() bool { return errors.Is(second(s.Get(ctx, cache.K("a-1", ""))), cache.ErrUnauthenticated) }
		if i == 2 && !refused() {
			t.Error("the node that has revoked the token still serves its session")
		}
		testkit.Eventually(t, settleTimeout, fmt.Sprintf("the end of the session on node %d", i), refused)
	}
	stopAll(t, nodes)
	var audits []string
	for i := range nodes {
		audits = append(audits, options(i).Security.Audit.Dir)
	}
	report, err := cache.VerifyAudit(ctx, audits...)
	if err != nil || len(report.Problems) > 0 || len(auditLines(t, audits[2], `"do":"revoketoken"`, token.ID)) != 1 {
		t.Errorf("%+v, %v", report, err)
	}
}

// mustObeyRole wants a session to have what begins with a-, and nothing else.
func mustObeyRole(ctx context.Context, t *testing.T, s *cache.Session) {
	t.Helper()
	for i := range 12 {
		mine, foreign := cache.K(fmt.Sprint("a-", i), ""), cache.K(fmt.Sprint("b-", i), "")
		if _, err := s.Get(ctx, mine); err != nil {
			t.Error(err)
		}
		wantError(t, "get", second(s.Get(ctx, foreign)), cache.ErrPermission)
		wantError(t, "batch", second(s.MultiPut(ctx, []cache.Op{cache.PutOp(mine, []byte("wrong")), cache.PutOp(foreign, nil)})), cache.ErrPermission)
		wantError(t, "view", s.View(ctx, func(tx *cache.Tx) error { return second(tx.Get(foreign)) }), cache.ErrPermission)
		wantError(t, "update", second(s.Update(ctx, func(tx *cache.Tx) error { return tx.Put(foreign, nil) })), cache.ErrPermission)
		if it, err := s.Get(ctx, mine); err != nil || string(it.Value) != "v" {
			t.Errorf("a part of a refused batch was applied: %q, %v", it.Value, err)
		}
	}
	items := 0
	for _, err := range s.RangeScan(ctx, cache.All()) {
		if items++; !errors.Is(err, cache.ErrPermission) {
			t.Errorf("a scan of all keys: %v", err)
		}
	}
	if items != 1 {
		t.Errorf("a scan of all keys yields %d times", items)
	}
}

// teller returns a session that may read and write the primary key a, and its token.
func teller(t *testing.T, c *cache.Cache) (*cache.Session, cache.Token) {
	t.Helper()
	rule := cache.Rule{Range: cache.Primary("a"), Allow: cache.MayRead | cache.MayWrite}
	err := c.Admin().PutRole(t.Context(), cache.Role{Name: "teller", Rules: []cache.Rule{rule}})
	if err != nil {
		t.Fatal(err)
	}
	secret, token, err := c.Admin().CreateToken(t.Context(), "s", []string{"teller"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.As(t.Context(), secret)
	if err != nil {
		t.Fatal(err)
	}
	return s, token
}

// TestRightsEndUnderLongCalls: a scan stops and a transaction is not committed once the token is
// revoked, or its role says something else, also if they began before.
func TestRightsEndUnderLongCalls(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	for i := range 10 {
		mustPut(t, c, cache.K("a", fmt.Sprint(i)))
	}
	for name, end := range map[string]struct {
		how  func(cache.Token) error
		want error
	}{
		"revoked":      {func(token cache.Token) error { return c.Admin().RevokeToken(ctx, token.ID) }, cache.ErrUnauthenticated},
		"another role": {func(cache.Token) error { return c.Admin().PutRole(ctx, cache.Role{Name: "teller"}) }, cache.ErrPermission},
	} {
		scan := func(what string, items func(s *cache.Session, visit func(error) bool)) {
			s, token := teller(t, c)
			seen, last := 0, error(nil)
			items(s, func(err error) bool {
				if seen++; seen == 2 {
					if err := end.how(token); err != nil {
						t.Error(err)
					}
				}
				last = err
				return err == nil
			})
			if seen != 3 || !errors.Is(last, end.want) {
				t.Errorf("%s, %s: %d items, %v", name, what, seen, last)
			}
		}
		scan("scan", func(s *cache.Session, visit func(error) bool) {
			for _, err := range s.RangeScan(ctx, cache.Primary("a")) {
				if !visit(err) {
					return
				}
			}
		})
		scan("scan in a view", func(s *cache.Session, visit func(error) bool) {
			_ = s.View(ctx, func(tx *cache.Tx) error {
				for _, err := range tx.RangeScan(cache.Primary("a")) {
					if !visit(err) {
						return err
					}
				}
				return nil
			})
		})
		scan("update", func(s *cache.Session, visit func(error) bool) {
			_, err := s.Update(ctx, func(tx *cache.Tx) error {
				err := tx.Put(cache.K("a", "late"), nil)
				visit(err)
				visit(err)
				return err
			})
			visit(err)
		})
	}
	if _, err := c.Get(ctx, cache.K("a", "late")); !errors.Is(err, cache.ErrNotFound) {
		t.Errorf("a write was committed whose right had ended: %v", err)
	}
}
