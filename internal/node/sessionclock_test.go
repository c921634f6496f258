package node

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/testkit"
	"github.com/distributedcache/cache/storage"
)

// The clock of a node is a day ahead, and the cluster has corrected it. The node takes no valid token for expired: a new token
// would remove such tokens on all nodes.
func TestTokensGoByTheCorrectedClock(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	cfg := testConfig(testkit.NewCrashFS(), storage.Synced)
	cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	n, ctx := openTest(t, cfg), testkit.Context(t)
	made := n.PutRole(ctx, access.Role{Name: "r"})
	secret, _, err := n.CreateToken(ctx, "payments", []string{"r"}, time.Hour)
	if err = errors.Join(made, err); err != nil {
		t.Fatal(err)
	}
	n.host.CorrectClock(-24 * time.Hour)
	ahead.Store(int64(24 * time.Hour))
	if _, _, err := n.CreateToken(ctx, "orders", []string{"r"}, time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := n.As(ctx, secret, ""); err != nil {
		t.Error(err)
	}
}
