package faults

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/testkit"
)

// A node that has missed the first role of its cluster does not say that there are none. A backup with roles asks the same way.
func TestFirstRoleIsMissed(t *testing.T) {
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
