package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"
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

func TestHashesAreReportedOnce(t *testing.T) {
	if testkit.Simulate(t, TestHashesAreReportedOnce) {
		return
	}
	s := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: cache.HardMaxBatchOps}}), Options{})
	c, listener := s.dial(), s.dial()
	listener.run("PSUBSCRIBE __keyevent@0__:* => [...]")
	expect := func(events ...string) {
		t.Helper()
		time.Sleep(30 * time.Second)
		c.run("SET end 1 => +OK\nDEL end => 1")
		for _, event := range append(events, "del end") {
			kind, key, _ := strings.Cut(event, " ")
			listener.expect(fmt.Sprintf(`["pmessage" "__keyevent@0__:*" "__keyevent@0__:%s" %q]`, kind, key))
		}
	}
	for _, fields := range []int{2, 5000} { // the second takes several sweeps
		c.call(append([]string{"HSET", "h"}, numbered(fields, "f%d v")...)...)
		c.run("EXPIRE h 10 => 1")
		expect("expired h")
	}
	c.run(`HSET h a 1 b 2 c 3 => 3` + "\nDC.PUT h brief v PX 100 => ...\nHDEL h a => 1")
	expect()
	c.run("HDEL h b c => 2")
	expect("del h")
	c.run("HSET h a 1 b 2 => 2\nSET h text => +OK\nDEL h => 1")
	expect("del h")
}
