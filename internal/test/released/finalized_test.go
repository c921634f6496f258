package released

import (
	"slices"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// finalizedFormat is the lowest format of a directory whose upgrade from 0.2.0 was finalized.
const finalizedFormat = 15

// lateRequest and lateRole are written after the base of an archive, so only its log has them.
var lateRequest = cache.RequestID{16, 15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1}

const lateRole = "teller"

// savedRules are the eviction rules of the caches that write finalized backups and archives.
var savedRules = []cache.EvictionRule{{Prefix: "page:", MaxBytes: 1 << 20}}

func payLate(t *testing.T, c *cache.Cache) {
	t.Helper()
	sum, _, err := c.Add(testkit.Context(t), cache.K("paid", "once"), 30, cache.WithRequestID(lateRequest))
	if err != nil || sum != 30 {
		t.Fatalf("the payment gives %d, want 30: %v", sum, err)
	}
}

// fillLog writes what the log of an archive records only after finalization.
func fillLog(t *testing.T, c *cache.Cache) {
	t.Helper()
	ctx := testkit.Context(t)
	payLate(t, c)
	if err := c.Admin().PutRole(ctx, cache.Role{Name: lateRole, Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayRead}}}); err != nil {
		t.Fatal(err)
	}
	if err := c.DeleteRange(ctx, cache.PrimaryPrefix("account-2")); err != nil {
		t.Fatal(err)
	}
}

// checkLog checks that a restored cache has the request ID and the role of fillLog.
func checkLog(t *testing.T, c *cache.Cache) {
	t.Helper()
	payLate(t, c)
	roles, err := c.Admin().Roles(testkit.Context(t))
	if err != nil || !slices.ContainsFunc(roles, func(r cache.Role) bool { return r.Name == lateRole }) {
		t.Errorf("roles %v: %v", roles, err)
	}
}

// checkRestored checks that a restored cache is finalized if its source was, and then has the eviction rules.
func checkRestored(t *testing.T, c *cache.Cache, finalized bool) {
	t.Helper()
	checkFinalization(t, c, finalized)
	if !finalized {
		return
	}
	rules, err := c.Admin().Eviction(testkit.Context(t))
	if err != nil || len(rules) != 1 || rules[0].EvictionRule != savedRules[0] {
		t.Errorf("eviction rules %v: %v", rules, err)
	}
}

// checkFinalization checks that opening and using a cache has not finalized it, and that an operator can.
func checkFinalization(t *testing.T, c *cache.Cache, finalized bool) {
	t.Helper()
	if got := c.UpgradeFinalized(); got != finalized {
		t.Errorf("finalized is %t, want %t", got, finalized)
	}
	if err := c.Admin().FinalizeUpgrade(testkit.Context(t)); err != nil || !c.UpgradeFinalized() {
		t.Errorf("the upgrade is not finalized: %v", err)
	}
}
