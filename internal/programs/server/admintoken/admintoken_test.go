package admintoken

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// What an administrator takes away from the role stays away when another server makes its token, unless no
// token could change it then.
func TestAdminRoleStaysAsItIs(t *testing.T) {
	t.Parallel()
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	rights := func(allow cache.Access) cache.Access {
		t.Helper()
		if allow != 0 {
			if err := c.Admin().PutRole(t.Context(), cache.Role{Name: Role, Rules: []cache.Rule{{Range: cache.All(), Allow: allow}}}); err != nil {
				t.Fatal(err)
			}
		}
		token := New(c, filepath.Join(t.TempDir(), "admin.token"), slog.New(slog.DiscardHandler))
		token.First(t.Context()) // of another server of the cluster
		roles, err := c.Admin().Roles(t.Context())
		if err != nil || len(roles) != 1 || !token.warned.IsZero() {
			t.Fatal(roles, err)
		}
		return roles[0].Rules[0].Allow
	}
	all := cache.MayRead | cache.MayWrite | cache.MayOperate | cache.MaySecure | cache.MayAudit
	if got := rights(0); got != all {
		t.Errorf("the first one may %v", got)
	}
	if less := cache.MayOperate | cache.MaySecure; rights(less) != less {
		t.Error("what an administrator took away came back")
	}
	if rights(cache.MayRead) != all {
		t.Error("all are locked out")
	}
	if err := c.Admin().PutRole(t.Context(), cache.Role{Name: Role}); err != nil {
		t.Fatal(err)
	}
	New(c, filepath.Join(t.TempDir(), "not mounted", "admin.token"), slog.New(slog.DiscardHandler)).First(t.Context())
	if roles, err := c.Admin().Roles(t.Context()); err != nil || len(roles[0].Rules) != 0 {
		t.Errorf("after a start without the disk of the token: %v, %v", roles, err)
	}
}

// TestAdminTokenComesBack: the owner of the directory gets a new token by removing the file.
func TestAdminTokenComesBack(t *testing.T) {
	t.Parallel()
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	token := New(c, filepath.Join(t.TempDir(), "missing", "token"), slog.New(slog.DiscardHandler))
	token.ensure(t.Context())
	token.file = filepath.Join(t.TempDir(), "token")
	if err := os.MkdirAll(filepath.Join(token.file+".new", "in-the-way"), 0o700); err != nil { // cannot be removed, as on a read-only disk
		t.Fatal(err)
	}
	token.ensure(t.Context())
	if tokens, err := c.Admin().Tokens(t.Context()); err != nil || len(tokens) != 0 || token.warned.IsZero() {
		t.Errorf("a token that was not written to the file is still valid: %v, %v", tokens, err)
	}
	token.file = filepath.Join(t.TempDir(), "token")
	if err := c.Admin().PutRole(t.Context(), cache.Role{Name: Role}); err != nil { // all rights are lost
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	token.First(ctx)
	stop()
	token.Run(ctx)
	text, err := os.ReadFile(token.file)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.As(testkit.Context(t), strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Admin().PutRole(t.Context(), cache.Role{Name: "r"}); err != nil {
		t.Error(err)
	}
}

// TestRevokedTokenIsReplaced: the file gets another token within seconds, and the role keeps the rights that it was left with, also
// after a restart.
func TestRevokedTokenIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := cache.Open(cache.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		file, log := filepath.Join(t.TempDir(), "token"), slog.New(slog.DiscardHandler)
		keeper := New(c, file, log)
		keeper.First(t.Context())
		if err := c.Admin().PutRole(t.Context(), cache.Role{Name: Role, Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayOperate}}}); err != nil {
			t.Fatal(err)
		}
		for _, keeper := range []*Keeper{keeper, New(c, file, log)} {
			revoked, errFile := os.ReadFile(file)
			tokens, err := c.Admin().Tokens(t.Context())
			if err != nil || errFile != nil || len(tokens) != 1 || c.Admin().RevokeToken(t.Context(), tokens[0].ID) != nil {
				t.Fatal(tokens, err, errFile)
			}
			running, stop := context.WithTimeout(t.Context(), 7*time.Second)
			keeper.Run(running)
			stop()
			if keeper.Holds(strings.TrimSpace(string(revoked))) {
				t.Error("the revoked token is still in the file")
			}
			if roles, err := c.Admin().Roles(t.Context()); err != nil || roles[0].Rules[0].Allow != cache.MayOperate {
				t.Errorf("the rights have come back: %v, %v", roles, err)
			}
		}
	})
}

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func TestTokenNamesItsNode(t *testing.T) {
	t.Parallel()
	for node, want := range map[string]string{"n1": "admin@n1", strings.Repeat("n", 128): "admin@" + strings.Repeat("n", 122)} {
		c, err := cache.Open(cache.Options{NodeID: node})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		New(c, filepath.Join(t.TempDir(), "admin.token"), slog.New(slog.DiscardHandler)).First(t.Context())
		if tokens, err := c.Admin().Tokens(t.Context()); err != nil || len(tokens) != 1 || tokens[0].Subject != want {
			t.Errorf("tokens %+v, %v; want one of %s", tokens, err, want)
		}
	}
}
