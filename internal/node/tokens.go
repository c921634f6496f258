package node

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/access"
)

const (
	alertToken = "token_ends"
	// tokenAlarm is how long before its expiry a token that is in use raises the alert. For a short-lived token, a quarter of its
	// lifetime applies if that is shorter.
	tokenAlarm = 7 * 24 * time.Hour
	// inUseMinutes is for how many minutes after its last use a token counts as in use. 25 hours cover services that run once a day.
	inUseMinutes = 25 * 60
	// shownTokens is the maximum number of tokens that the alert lists.
	shownTokens = 3
)

// tokenUses records when each token was last used on this node. The alert loop removes the entries of deleted tokens, so there are
// about as many entries as tokens.
type tokenUses struct {
	minute atomic.Int64 // a coarse clock, which checkTokenExpiry advances once a minute
	tokens sync.Map     // token ID -> *tokenUse
}

// tokenUse records the last use of one token.
type tokenUse struct {
	uses *tokenUses
	last atomic.Int64 // the value of uses.minute at the last use
}

func (u *tokenUses) of(id string) *tokenUse {
	if use, ok := u.tokens.Load(id); ok {
		return use.(*tokenUse)
	}
	use, _ := u.tokens.LoadOrStore(id, &tokenUse{uses: u})
	return use.(*tokenUse)
}

// mark records a use of the token. Every call of a session runs it, so it writes to shared memory only once a minute. u may be nil.
func (u *tokenUse) mark() {
	if u == nil {
		return
	}
	if now := u.uses.minute.Load(); u.last.Load() != now {
		u.last.Store(now)
	}
}

// checkTokenExpiry raises an alert for tokens that are in use and expire soon. It must be called once a minute.
func (n *Node) checkTokenExpiry(now time.Time) {
	policy := n.rules.KnownPolicy()
	if policy == nil {
		return
	}
	minute, expiring, exists := n.uses.minute.Add(1), []string(nil), map[string]bool{}
	for _, t := range policy.Tokens() {
		exists[t.ID] = true
		found, ok := n.uses.tokens.Load(t.ID)
		if !ok {
			continue
		}
		if minute-found.(*tokenUse).last.Load() > inUseMinutes || !expiresSoon(&t, policy.Grant(t.Roles).AllowsCacheWide(access.MayRenew), policy.Lifetime(&t), now) {
			continue
		}
		expiring = append(expiring, fmt.Sprintf("%s of %q at %s", t.ID, t.Subject, t.Expires.UTC().Format(time.RFC3339)))
	}
	n.uses.tokens.Range(func(id, _ any) bool {
		if !exists[id.(string)] {
			n.uses.tokens.Delete(id)
		}
		return true
	})
	more := ""
	if len(expiring) > shownTokens {
		more = fmt.Sprintf(", and %d more", len(expiring)-shownTokens)
	}
	n.alert(alertToken, "tokens that are in use expire soon, and their clients will then be rejected: "+
		strings.Join(expiring[:min(len(expiring), shownTokens)], ", ")+more, len(expiring) > 0)
}

// expiresSoon reports whether a token expires soon enough to raise the alert. If its holder can still renew the token, the threshold is
// based on renewedFor, the lifetime that the last renewal granted, instead of the time since its creation.
func expiresSoon(t *access.Token, renewable bool, renewedFor time.Duration, now time.Time) bool {
	life := t.Expires.Sub(t.Created)
	if renewable && life < access.MaxTTL {
		life = renewedFor
	}
	return t.Expires.Sub(now) < min(tokenAlarm, life/4)
}
