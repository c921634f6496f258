package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// TestAlertOfTokensThatEnd: the alert names the tokens that are used and about to end, and no others.
func TestAlertOfTokensThatEnd(t *testing.T) {
	clock, cfg := testkit.NewClock(time.Time{}), testConfig(vfs.NewMem(), storage.Synced)
	cfg.Clock = clock.Now
	n, ctx := openUnwatched(t, cfg), t.Context()
	if err := n.PutRole(ctx, access.Role{Name: "renewer", Rules: []access.Rule{{Allow: access.MayRenew}}}); err != nil {
		t.Fatal(err)
	}
	if err := n.PutRole(ctx, readers()); err != nil {
		t.Fatal(err)
	}
	sessions := map[string]*Node{}
	for subject, roles := range map[string][]string{"service": {"reader"}, "renewing": {"reader", "renewer"}, "forgotten": {"reader"}} {
		secret, _, err := n.CreateToken(ctx, subject, roles, 24*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if subject == "forgotten" {
			continue
		}
		if sessions[subject], err = n.As(ctx, secret, ""); err != nil {
			t.Fatal(err)
		}
	}
	// pass lets time pass in which the sessions are used and the watcher looks.
	pass := func(hours int, renews bool) string {
		for range hours {
			clock.Advance(time.Hour)
			for name, s := range sessions {
				_, _ = s.Get(ctx, base.K("p", ""), base.ReadOptions{})
				if renews && name == "renewing" {
					if _, err := s.RenewToken(ctx, 12*time.Hour); err != nil {
						t.Error(err)
					}
				}
			}
			for range 60 {
				n.checkTokenExpiry(clock.Now())
			}
		}
		at := slices.IndexFunc(n.metrics.Alerts(), func(a base.Alert) bool { return a.Name == alertToken })
		if at < 0 {
			return ""
		}
		return n.metrics.Alerts()[at].Message
	}
	if got := pass(17, true); got != "" {
		t.Errorf("after 17 of 24 hours: %s", got)
	}
	if got := pass(2, true); !strings.Contains(got, `of "service" at `) || strings.Contains(got, "forgotten") || strings.Contains(got, "renewing") {
		t.Errorf("after 19 of 24 hours: %s", got)
	}
	if got := pass(7, true); !strings.Contains(got, "service") || strings.Contains(got, "renewing") { // it has ended, and nobody has replaced it
		t.Errorf("after 26 hours: %s", got)
	}
	if got := pass(30, true); got != "" {
		t.Errorf("a token that nobody uses any more: %s", got)
	}
	if got := pass(10, false); !strings.Contains(got, "renewing") {
		t.Errorf("a token that is not renewed any more: %s", got)
	}
	for _, token := range n.rules.KnownPolicy().Tokens() {
		if err := n.RevokeToken(ctx, token.ID); err != nil {
			t.Fatal(err)
		}
	}
	if got := pass(1, false); got != "" {
		t.Errorf("revoked tokens: %s", got)
	}
	n.uses.tokens.Range(func(id, _ any) bool { t.Errorf("the use of %v is still kept", id); return true })
}

// TestTokenNearItsLastEnd: a token that cannot be renewed for longer is told of a week before.
func TestTokenNearItsLastEnd(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	day := 24 * time.Hour
	for _, c := range []struct {
		age, left, seen time.Duration
		renewable, want bool
	}{
		{83 * day, 7*day + 1, 0, true, false}, {84 * day, 6 * day, 6 * day, true, true}, {40 * day, 13 * time.Hour, 24 * time.Hour, true, false},
		{40 * day, 5 * time.Hour, 24 * time.Hour, true, true}, {40 * day, 6 * day, 6 * day, false, true}, {40 * day, -1, day, true, true},
	} {
		token := access.Token{Created: now.Add(-c.age), Expires: now.Add(c.left)}
		if got := expiresSoon(&token, c.renewable, c.seen, now); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// TestTokenEndsAfterARestart: the life of a renewed token counts from its renewal, also for a node that was not running then.
func TestTokenEndsAfterARestart(t *testing.T) {
	const day = 24 * time.Hour
	clock, cfg := testkit.NewClock(time.Time{}), testConfig(vfs.NewMem(), storage.Synced)
	cfg.Clock = clock.Now
	n, ctx := openUnwatched(t, cfg), t.Context()
	if err := n.PutRole(ctx, access.Role{Name: "renewer", Rules: []access.Rule{{Allow: access.MayRenew}}}); err != nil {
		t.Fatal(err)
	}
	secret, _, err := n.CreateToken(ctx, "service", []string{"renewer"}, 30*day)
	if err != nil {
		t.Fatal(err)
	}
	use := func() *Node {
		session, err := n.As(ctx, secret, "")
		if err != nil {
			t.Fatal(err)
		}
		_, _ = session.Get(ctx, base.K("p", ""), base.ReadOptions{})
		return session
	}
	clock.Advance(29 * day)
	if _, err := use().RenewToken(ctx, 8*day); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		after time.Duration
		alert bool
	}{{5 * day, false}, {day + time.Hour, true}} {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		clock.Advance(step.after)
		n = openUnwatched(t, cfg)
		use()
		if n.checkTokenExpiry(clock.Now()); n.alerted(alertToken) != step.alert {
			t.Errorf("%v later, the alert is not %v", step.after, step.alert)
		}
	}
}
