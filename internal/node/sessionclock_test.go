package node

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// The clock of a node is a day ahead, and the cluster has corrected it. The node takes no valid token for expired: a new token
// would remove such tokens on all nodes.
func TestTokensGoByTheCorrectedClock(t *testing.T) {
	t.Parallel()
	n, ahead := openAhead(t)
	ctx := testkit.Context(t)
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

// A node by itself cannot know that its clock is ahead. A token that it makes then removes no other.
func TestClockThatIsAheadRemovesNoToken(t *testing.T) {
	t.Parallel()
	n, ahead := openAhead(t)
	ctx := testkit.Context(t)
	if err := n.PutRole(ctx, access.Role{Name: "r"}); err != nil {
		t.Fatal(err)
	}
	createAt := func(by time.Duration) string {
		ahead.Store(int64(by))
		secret, _, err := n.CreateToken(ctx, "payments", []string{"r"}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return secret
	}
	secret := createAt(0)
	createAt(24 * time.Hour)
	createAt(0)
	if _, err := n.As(ctx, secret, ""); err != nil {
		t.Error(err)
	}
	createAt(48 * time.Hour)
	createAt(48 * time.Hour)
	if tokens, err := n.Tokens(ctx); err != nil || len(tokens) != 2 {
		t.Errorf("after two tokens have confirmed the time: %v, %v", tokens, err)
	}
}

// openAhead opens a node whose clock is ahead by a duration that the test sets.
func openAhead(t *testing.T) (n *Node, ahead *atomic.Int64) {
	ahead = new(atomic.Int64)
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	return openTest(t, cfg), ahead
}
