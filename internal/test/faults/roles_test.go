package faults

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A node that has missed the first role of its cluster does not say that there are none. A backup with roles asks the same way.
func TestFirstRoleIsMissed(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFirstRoleIsMissed) {
		return
	}
	w := newWorld(t, new(injector), testkit.Seed(t))
	defer w.close()
	w.victim.clustered = true
	w.start()
	w.addNode(w.victim.name)
	away := w.addNode(w.victim.name)
	w.settle()
	if roles, err := away.Roles(t.Context()); err != nil || len(roles) > 0 {
		t.Fatalf("before the first role: %v, %v", roles, err)
	}
	w.net.Isolate(away.name)
	time.Sleep(patience)
	w.do("the first role", func(ctx context.Context, n *node.Node) error {
		return n.PutRole(ctx, roleWith("first", access.MayRead))
	})
	if roles, err := away.Roles(t.Context()); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("a node that is cut off has the roles %v, %v", roles, err)
	}
	w.net.Heal()
	if roles, err := away.Roles(t.Context()); err != nil || len(roles) != 1 {
		t.Errorf("a node that is back has the roles %v, %v", roles, err)
	}
}

// All nodes lose their power right after a revocation. The token stays revoked in a cluster that is recovered from the node that made the
// call, or from another one, although its disk takes a moment to save the catalog.
func TestRevocationOutlastsARecovery(t *testing.T) {
	testkit.CITier(t)
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), testkit.Bubble(func(t *testing.T) {
			w := newWorld(t, new(injector), testkit.Seed(t))
			defer w.close()
			w.victim.clustered, w.tune = true, slowCatalog
			w.start()
			caller := w.victim
			for range nodes - 1 {
				caller = w.addNode(w.victim.name)
			}
			w.replicated()
			w.grantAndRevoke()
			secret, token, err := caller.CreateToken(t.Context(), "teller", []string{"role-0"}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if err := caller.RevokeToken(t.Context(), token.ID); err != nil {
				t.Fatal(err)
			}
			w.revoked = append(w.revoked, secret)
			w.crash(w.victim)
			w.recover()
			w.audit()
		}))
	}
}

// slowCatalog has the victim take 100 ms longer to save the catalog.
func slowCatalog(m *machine, cfg *node.Config) {
	cfg.Storage.FS = testdisk.Faulty(cfg.Storage.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if m.name == victimName && op.Kind == errorfs.OpCreate && strings.Contains(op.Path, "CATALOG") {
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	}))
}
