package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestClientTakesTheNextToken: a program whose token is replaced in its file, and then revoked, misses no call.
func TestClientTakesTheNextToken(t *testing.T) {
	a, admin, _ := newGuardedAPI(t)
	ctx, key, file := testkit.Context(t), cache.K("p", "s"), filepath.Join(t.TempDir(), "token")
	as := []string{"Authorization", "Bearer " + admin}
	a.want(200, a.do("PUT", "/api/auth/roles/service", `{"rules":[{"allow":["read","write","renew"]}]}`, as...))
	next := func() string {
		made := decode[tokenJSON](t, a.want(200, a.do("POST", "/api/auth/tokens", `{"subject":"s","roles":["service"],"ttl":"1h"}`, as...)))
		if err := os.WriteFile(file, []byte(made.Token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return made.ID
	}
	id := next()
	var asked atomic.Int64
	read := client.TokenFile(file)
	c := newClient(t, client.Options{TokenFrom: func(ctx context.Context) (string, error) { asked.Add(1); return read(ctx) }}, a.url)
	for range 3 {
		if _, err := c.Put(ctx, key, []byte("v")); err != nil {
			t.Fatal(err)
		}
	}
	if expires, err := c.RenewToken(ctx, 48*time.Hour); err != nil || time.Until(expires) < 47*time.Hour {
		t.Errorf("renewed until %v, %v", expires, err)
	}
	if asked.Load() != 1 {
		t.Errorf("the file was read %d times", asked.Load())
	}
	old := id
	next()
	a.want(200, a.do("DELETE", "/api/auth/tokens/"+old, "", as...))
	if _, err := c.Get(ctx, key); err != nil || asked.Load() != 2 {
		t.Errorf("with the next token: %v; the file was read %d times", err, asked.Load())
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	missing := newClient(t, client.Options{TokenFrom: read}, a.url)
	if _, err := missing.Get(ctx, key); !errors.Is(err, cache.ErrUnauthenticated) || !strings.Contains(err.Error(), file) {
		t.Errorf("without the file: %v", err)
	}
	for _, o := range []client.Options{{Token: "x", TokenFrom: read}, {TokenFrom: read}} {
		servers := []string{a.url}
		if o.Token == "" {
			servers = []string{"http://cache.example:8080"} // the token would go there in the clear
		}
		if _, err := client.Open(servers, o); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("%+v: %v", servers, err)
		}
	}
}
