package resp

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Release 0.2.0 treated the channels of notifications like any other.
func TestNotificationChannelsCarryPublishedMessages(t *testing.T) {
	if testkit.Simulate(t, TestNotificationChannelsCarryPublishedMessages) {
		return
	}
	s := start(t, Options{Auth: true})
	c := s.logIn(t, "writer", cache.Rule{Allow: cache.MayRead | cache.MayWrite})
	wide := s.logIn(t, "wide", cache.Rule{Allow: cache.MayRead})
	narrow := s.logIn(t, "narrow", cache.Rule{Range: cache.PrimaryPrefix("app:"), Allow: cache.MayRead})
	wide.run("PSUBSCRIBE __key* => [...]")
	narrow.run("SUBSCRIBE __keyevent@0__:del => [...]")
	time.Sleep(3 * feedLinger)
	c.run("PUBLISH __keyevent@0__:del manual => 2")
	wide.expect(`["pmessage" "__key*" "__keyevent@0__:del" "manual"]`)
	c.run("SET app:k v => +OK\nDEL app:k => 1")
	wide.expect(`["pmessage" "__key*" "__keyevent@0__:del" "app:k"]`)
	narrow.expect(`["message" "__keyevent@0__:del" "app:k"]`)

	wide.run("SUBSCRIBE __keyevent@0__:set news => [...]")
	wide.expect(`["subscribe" "news" 3]`)
	c.run("PUBLISH news hello => 1")
	wide.expect(`["message" "news" "hello"]`)
}

// expiringIdentities accepts the name of a role as a password.
type expiringIdentities struct {
	Authenticator
	cache   *cache.Cache
	expired atomic.Bool
}

func (a *expiringIdentities) AuthenticateToken(ctx context.Context, role, _ string) (*cache.Session, error) {
	return a.cache.AsIdentity(ctx, cache.Identity{Name: "ann", Roles: func() ([]string, error) {
		if a.expired.Load() {
			return nil, errors.New("expired")
		}
		return []string{role}, nil
	}})
}

func TestNotificationsEndWithTheIdentity(t *testing.T) {
	if testkit.Simulate(t, TestNotificationsEndWithTheIdentity) {
		return
	}
	identities := &expiringIdentities{cache: cachetest.Open(t, cache.Options{})}
	s := serve(t, identities.cache, Options{Auth: true, Authenticator: identities})
	must(t, s.cache.Admin().PutRole(t.Context(), cache.Role{Name: "reader", Rules: []cache.Rule{{Allow: cache.MayRead}}}))
	c := s.dial()
	c.run("AUTH reader => +OK\nSUBSCRIBE __keyevent@0__:expired => [...]")
	identities.expired.Store(true)
	_, err := s.cache.Put(t.Context(), cache.K("k", ""), nil, cache.TTL(time.Second))
	must(t, err)
	c.expect("-NOAUTH ...")
}
