package released

import (
	"slices"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The cluster formats of a directory that is not finalized, and of one that 0.3.0 has finalized.
const (
	unfinalizedFormat = 4
	finalizedFormat   = 5
)

// clusterFormat returns the cluster format of a data directory, or unfinalizedFormat for all older ones.
func clusterFormat(t *testing.T, dir string) int {
	t.Helper()
	return max(map[int]int{15: 5, 16: 5, 31: 6, 32: 6, 63: 7, 64: 7, 127: 8, 128: 8, 255: 9, 256: 9}[format(t, dir)], unfinalizedFormat)
}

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

// checkRestored checks that a restored cache has the format of its source, and the eviction rules if that was finalized.
func checkRestored(t *testing.T, c *cache.Cache, format int) {
	t.Helper()
	checkFinalization(t, c, format)
	if format < finalizedFormat {
		return
	}
	rules, err := c.Admin().Eviction(testkit.Context(t))
	if err != nil || len(rules) != 1 || rules[0].EvictionRule != savedRules[0] {
		t.Errorf("eviction rules %v: %v", rules, err)
	}
}

// checkFinalization checks that opening and using a cache has kept its cluster format, and that an operator can finalize it.
func checkFinalization(t *testing.T, c *cache.Cache, format int) {
	t.Helper()
	status, err := c.Admin().UpgradeStatus(testkit.Context(t))
	finalized := format >= finalizedFormat
	if err != nil || max(status.Format, unfinalizedFormat) != format || status.Finalized != finalized || c.UpgradeFinalized() != finalized {
		t.Errorf("status %+v, want format %d: %v", status, format, err)
	}
	if err := c.Admin().FinalizeUpgrade(testkit.Context(t)); err != nil || !c.UsesFormat(status.Nodes[0].NewestFormat) {
		t.Errorf("the upgrade is not finalized: %v", err)
	}
}
