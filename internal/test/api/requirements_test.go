package api_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// oneMember is a cluster of one node with replicas, which other nodes try to join.
type oneMember struct {
	t       *testing.T
	net     *cachetest.Network
	options cache.Options
	member  *cache.Cache
}

func openOneMember(t *testing.T, opts cache.Options) *oneMember {
	opts.Dir, opts.NodeID, opts.Shards = t.TempDir(), "member", 4
	opts.Storage = cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20}
	opts.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:1000", Insecure: true, ReplicationFactor: 1}
	g := &oneMember{t: t, net: cachetest.NewNetwork(t), options: opts}
	g.member = must(g.open(opts))
	return g
}

// open opens a node that is closed with the test.
func (g *oneMember) open(opts cache.Options) (*cache.Cache, error) {
	c, err := g.net.OpenWith(testkit.Context(g.t), opts)
	if err == nil {
		g.t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

// join opens another node, without replicas unless it has a Dir.
func (g *oneMember) join(opts cache.Options) (*cache.Cache, error) {
	opts.Storage = g.options.Storage
	opts.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: []string{g.options.Cluster.Addr}, NoReplicas: opts.Dir == ""}
	return g.open(opts)
}

// restart closes the member, and opens it with changed options.
func (g *oneMember) restart(change func(*cache.Options)) error {
	_ = g.member.Close() // it may be closed already
	opts := g.options
	change(&opts)
	c, err := g.open(opts)
	if err != nil {
		return err
	}
	g.member = c
	time.Sleep(5 * time.Second)
	return c.Ready(testkit.Context(g.t))
}

// set changes the requirements, as the manual says.
func (g *oneMember) set(change func(*cache.Requirements)) {
	g.t.Helper()
	required := must(g.member.Admin().Requirements(g.t.Context()))
	change(&required)
	if err := g.member.Admin().SetRequirements(g.t.Context(), required); err != nil {
		g.t.Fatal(err)
	}
}

func wantLack(t *testing.T, who string, err error, lacking string) {
	t.Helper()
	if !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), lacking) {
		t.Errorf("%s: %v, want a refusal that names %q", who, err, lacking)
	}
}

// settledAlert returns the message of an alert after the node has had time to raise it; "" if it is not firing.
func settledAlert(t *testing.T, c *cache.Cache, name string) string {
	time.Sleep(5 * time.Second)
	alerts := must(c.Admin().Alerts(t.Context()))
	if i := slices.IndexFunc(alerts, func(a cache.Alert) bool { return a.Name == name }); i >= 0 {
		return alerts[i].Message
	}
	return ""
}

func withAudit(t *testing.T, strict bool, data cache.AuditData) cache.Options {
	return cache.Options{Security: cache.SecurityOptions{Audit: cache.AuditOptions{Dir: t.TempDir(), Strict: strict, Data: data}}}
}

func backUpInto(t *testing.T, c *cache.Cache, dir string) error {
	for _, err := range c.Admin().Backup(t.Context(), dir) {
		if err != nil {
			return err
		}
	}
	return nil
}

func TestStrictAuditIsRequiredOfEveryNode(t *testing.T) {
	testkit.Bubble(func(t *testing.T) {
		g := openOneMember(t, withAudit(t, true, cache.AuditWrites))
		for who, opts := range map[string]cache.Options{
			"a peer without a log":       {},
			"a peer that is not strict":  withAudit(t, false, cache.AuditAll),
			"a peer that records less":   withAudit(t, true, cache.AuditNone),
			"a new member without a log": {Dir: t.TempDir()},
		} {
			_, err := g.join(opts)
			wantLack(t, who, err, "a strict audit log of writes")
		}
		must(must(g.join(withAudit(t, true, cache.AuditAll))).Put(t.Context(), cache.K("a", ""), nil))

		withoutLog := func(o *cache.Options) { o.Security.Audit = cache.AuditOptions{} }
		weaker := g.options
		withoutLog(&weaker)
		if obstacles := cache.Preflight(t.Context(), weaker); len(obstacles) != 1 || !obstacles[0].Certain {
			t.Errorf("the preflight finds %v", obstacles)
		}
		wantLack(t, "the member without its log", g.restart(withoutLog), "cachectl settings")
		if err := g.restart(func(*cache.Options) {}); err != nil {
			t.Fatal(err)
		}

		g.set(func(r *cache.Requirements) { r.StrictAudit, r.AuditWrites = false, false })
		if lines := auditLines(t, g.options.Security.Audit.Dir, `"do":"setrequirements"`, "strict audit off"); len(lines) != 1 {
			t.Errorf("the change is recorded as %q", lines)
		}
		peer := must(g.join(cache.Options{}))
		must(peer.Put(t.Context(), cache.K("a", ""), nil))
		if message := settledAlert(t, peer, "audit_missing"); !strings.Contains(message, "not recorded") {
			t.Errorf("beside a member with a log, the alert is %q", message)
		}
		if err := g.restart(withoutLog); err != nil {
			t.Fatal(err)
		}
		if message := settledAlert(t, peer, "audit_missing"); message != "" {
			t.Errorf("nobody has a log, but the alert is %q", message)
		}
	})(t)
}

func TestRunningPeerStopsServingWhenFinalizationRequiresAudit(t *testing.T) {
	testkit.Bubble(func(t *testing.T) {
		opts := withAudit(t, true, cache.AuditWrites)
		opts.HoldFormat = true
		g, key := openOneMember(t, opts), cache.K("a", "")
		if err := g.restart(func(o *cache.Options) { o.HoldFormat = false }); err != nil {
			t.Fatal(err)
		}
		peer := must(g.join(cache.Options{}))
		must(peer.Put(t.Context(), key, nil))
		if err := g.member.Admin().SetRequirements(t.Context(), cache.Requirements{}); !errors.Is(err, cache.ErrUnavailable) {
			t.Errorf("setting requirements before the finalization: %v", err)
		}
		if err := g.member.Admin().FinalizeUpgrade(t.Context()); err != nil {
			t.Fatal(err)
		}
		if message := settledAlert(t, peer, "audit_missing"); !strings.Contains(message, "calls are rejected") {
			t.Errorf("the alert is %q", message)
		}
		_, putErr := peer.Put(t.Context(), key, nil)
		for _, err := range []error{putErr, peer.Ready(t.Context()), peer.Admin().SetRequirements(t.Context(), cache.Requirements{})} {
			if !errors.Is(err, cache.ErrAuditUnavailable) {
				t.Errorf("a call of the peer: %v", err)
			}
		}
		g.set(func(r *cache.Requirements) { r.StrictAudit, r.AuditWrites = false, false })
		must(peer.Put(t.Context(), key, nil))
	})(t)
}

func TestEncryptedClusterStoresNothingInPlainText(t *testing.T) {
	for _, finalized := range []bool{true, false} {
		t.Run(fmt.Sprint("finalized=", finalized), testkit.Bubble(func(t *testing.T) {
			master, backups := filepath.Join(t.TempDir(), "master.key"), t.TempDir()
			if err := cache.NewKeyFile(master); err != nil {
				t.Fatal(err)
			}
			withKey := cache.Options{Security: cache.SecurityOptions{Encryption: cache.EncryptionOptions{Keys: cache.KeyFile(master)}}}
			opts := withKey
			opts.HoldFormat = !finalized
			g := openOneMember(t, opts)
			keyless := must(g.join(cache.Options{}))
			must(keyless.Put(t.Context(), cache.K("card", ""), []byte("4111")))
			wantLack(t, "a backup without a key", backUpInto(t, keyless, filepath.Join(backups, "plain")), "has no master key")
			if left := must(os.ReadDir(backups)); len(left) > 0 {
				t.Errorf("the refused backup has left %v", left)
			}
			if err := backUpInto(t, must(g.join(withKey)), filepath.Join(backups, "encrypted")); err != nil {
				t.Error(err)
			}

			decrypting := func(o *cache.Options) { o.Security.Encryption.Keys = cache.KeyFile("", master) }
			if finalized {
				_, err := g.join(cache.Options{Dir: t.TempDir()})
				wantLack(t, "a new member without a key", err, "encryption at rest")
				wantLack(t, "the member that decrypts", g.restart(decrypting), "encryption at rest")
				if err := g.restart(func(*cache.Options) {}); err != nil {
					t.Fatal(err)
				}
				g.set(func(r *cache.Requirements) { r.Encryption = false })
			}
			if err := errors.Join(g.restart(decrypting), backUpInto(t, keyless, filepath.Join(backups, "plain"))); err != nil {
				t.Errorf("after the steps for decryption: %v", err)
			}
		}))
	}
}

func TestRetentionOfAPeerAppliesToTheCluster(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		g := openOneMember(t, cache.Options{Requests: cache.RequestOptions{Retention: time.Second}})
		id, key := cache.WithRequestID(cache.NewRequestID()), cache.K("balance", "")
		must(g.join(cache.Options{}))
		if required := must(g.member.Admin().Requirements(t.Context())); required.RequestRetention != time.Second {
			t.Errorf("the default of a peer has raised the retention to %v", required.RequestRetention)
		}
		peer := must(g.join(cache.Options{Requests: cache.RequestOptions{Retention: 24 * time.Hour}}))
		first := must(peer.Put(t.Context(), key, nil, id))
		if err := errors.Join(peer.Close(), g.restart(func(*cache.Options) {})); err != nil {
			t.Fatal(err)
		}
		if message := settledAlert(t, g.member, "options_ignored"); !strings.Contains(message, "requires 24h") {
			t.Errorf("the member's alert is %q", message)
		}
		time.Sleep(2 * time.Minute) // a cluster retains every ID for one
		if again := must(g.member.Put(t.Context(), key, nil, id)); again != first {
			t.Error("the retry was applied again")
		}
		g.set(func(r *cache.Requirements) { r.RequestRetention = time.Second })
		time.Sleep(2 * time.Minute)
		if again := must(g.member.Put(t.Context(), key, nil, id)); again == first {
			t.Error("the ID is still retained after the requirement was lowered")
		}
	})(t)
}

func TestPeerTakesTheLimitsOfTheCluster(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		g := openOneMember(t, cache.Options{Limits: cache.LimitOptions{MaxValueBytes: 2 << 20}})
		wantLimits := func(limits cache.LimitOptions, valueBytes, batchOps int, alerts bool) {
			t.Helper()
			peer := must(g.join(cache.Options{Limits: limits}))
			keys := slices.Repeat([]cache.Key{cache.K("a", "")}, batchOps+1)
			must(peer.Put(t.Context(), keys[0], bytes.Repeat([]byte{1}, valueBytes)))
			must(peer.Put(t.Context(), keys[0], nil))
			must(peer.MultiGet(t.Context(), keys[:batchOps]))
			_, valueErr := peer.Put(t.Context(), keys[0], make([]byte, valueBytes+1))
			_, batchErr := peer.MultiGet(t.Context(), keys)
			if !errors.Is(valueErr, cache.ErrTooLarge) || !errors.Is(batchErr, cache.ErrTooLarge) {
				t.Errorf("with %+v, above the limits: %v, %v", limits, valueErr, batchErr)
			}
			if message := settledAlert(t, peer, "options_ignored"); (message != "") != alerts {
				t.Errorf("with %+v, the alert is %q", limits, message)
			}
		}
		larger := cache.LimitOptions{MaxValueBytes: 3 << 20, MaxBatchOps: 2000}
		wantLimits(cache.LimitOptions{}, 2<<20, 1000, false)
		wantLimits(cache.LimitOptions{MaxValueBytes: 100, MaxBatchOps: 10}, 100, 10, false)
		wantLimits(larger, 2<<20, 1000, true)
		wantLimits(cache.LimitOptions{MaxValueBytes: 3 << 20, MaxBatchOps: 2000, Inferred: true}, 2<<20, 2000, true)
		g.set(func(r *cache.Requirements) { r.MaxValueBytes, r.MaxBatchOps = 0, 5000 })
		wantLimits(larger, 3<<20, 2000, false)
	})(t)
}

func TestOnlySecurityAdministratorsLowerProtections(t *testing.T) {
	testkit.Bubble(func(t *testing.T) {
		g, ctx := openOneMember(t, withAudit(t, true, cache.AuditWrites)), t.Context()
		longer := must(g.member.Admin().Requirements(ctx))
		longer.RequestRetention = 48 * time.Hour
		for i, c := range []struct {
			may     cache.Access
			to      cache.Requirements
			allowed bool
		}{
			{cache.MayMonitor, longer, false},
			{cache.MayOperate, longer, true},
			{cache.MayOperate, cache.Requirements{}, false},
			{cache.MaySecure, cache.Requirements{}, false},
			{cache.MayOperate | cache.MaySecure, cache.Requirements{}, true},
		} {
			role := fmt.Sprint("role-", i)
			if err := g.member.Admin().PutRole(ctx, cache.Role{Name: role, Rules: []cache.Rule{{Allow: c.may}}}); err != nil {
				t.Fatal(err)
			}
			secret, _, err := g.member.Admin().CreateToken(ctx, role, []string{role}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			err = must(g.member.As(ctx, secret)).Admin().SetRequirements(ctx, c.to)
			if c.allowed != (err == nil) || err != nil && !errors.Is(err, cache.ErrPermission) {
				t.Errorf("%v sets %+v: %v", c.may, c.to, err)
			}
		}
	})(t)
}
