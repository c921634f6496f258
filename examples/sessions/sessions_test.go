package sessions_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/examples/sessions"
)

var (
	_ sessions.Cache = (*cache.Cache)(nil)
	_ sessions.Cache = (*cache.Session)(nil)
	_ sessions.Cache = (*client.Client)(nil)

	// What the session manager asks for.
	_ interface {
		Find(token string) ([]byte, bool, error)
		Commit(token string, b []byte, expiry time.Time) error
		Delete(token string) error
		All() (map[string][]byte, error)
		FindCtx(ctx context.Context, token string) ([]byte, bool, error)
		CommitCtx(ctx context.Context, token string, b []byte, expiry time.Time) error
		DeleteCtx(ctx context.Context, token string) error
		AllCtx(ctx context.Context) (map[string][]byte, error)
	} = (*sessions.Store)(nil)
)

// TestStore: sessions begin, change, are listed, and end by themselves or when they are deleted.
func TestStore(t *testing.T) {
	testkit.CITier(t)
	synctest.Test(t, func(t *testing.T) {
		c, err := cache.Open(cache.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Put(t.Context(), cache.K("account/1", ""), nil); err != nil {
			t.Fatal(err)
		}
		s := sessions.New(c, "session/")
		see := func(want string) {
			t.Helper()
			all, err := s.All()
			if got := fmt.Sprintf("%s", all); got != want || err != nil {
				t.Errorf("the sessions are %s, %v, want %s", got, err, want)
			}
			for _, token := range []string{"a", "b"} {
				data, found, err := s.Find(token)
				if want, there := all[token]; found != there || string(data) != string(want) || err != nil {
					t.Errorf("session %s: %q, %t, %v", token, data, found, err)
				}
			}
		}
		commit := func(token, data string, life time.Duration) {
			t.Helper()
			if err := s.Commit(token, []byte(data), time.Now().Add(life)); err != nil {
				t.Fatal(err)
			}
		}
		see("map[]")
		commit("a", "ann", time.Hour)
		commit("b", "bob", time.Hour)
		see("map[a:ann b:bob]")
		time.Sleep(45 * time.Minute)
		commit("b", "bob, again", time.Hour)
		time.Sleep(45 * time.Minute)
		see("map[b:bob, again]")
		for range 2 {
			if err := s.Delete("b"); err != nil {
				t.Error(err)
			}
		}
		see("map[]")
		commit("b", "by a request that was under way", time.Hour)
		see("map[]")
	})
}

// TestForgedTokens: a cookie can have anything in it, which is no fault of the store.
func TestForgedTokens(t *testing.T) {
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s := sessions.New(c, "session/")
	for _, token := range []string{"", "\x00", "../a", strings.Repeat("a", 5000)} {
		if data, found, err := s.Find(token); data != nil || found || err != nil {
			t.Errorf("%.10q: %q, %t, %v", token, data, found, err)
		}
		if err := s.Delete(token); err != nil {
			t.Errorf("%.10q: %v", token, err)
		}
	}
	if err := s.Commit("a", nil, time.Time{}.Add(time.Hour)); err != nil { // long ago
		t.Error(err)
	}
	if _, found, err := s.Find("a"); found || err != nil {
		t.Errorf("a session that has ended: %t, %v", found, err)
	}
}
