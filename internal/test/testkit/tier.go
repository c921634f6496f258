package testkit

import (
	"os"
	"testing"
)

const (
	// TierVariable names the environment variable that selects the tier: "default" (also when unset), or "ci", which includes it.
	TierVariable = "TEST_TIER"
	// RowVariable names the environment variable that make test-long and the soak set. With it, no tier skips a test.
	RowVariable = "TEST_ROW"
)

// CITier skips the test in the default tier. It must be the first statement of a top-level test.
func CITier(t testing.TB) {
	t.Helper()
	switch tier := os.Getenv(TierVariable); {
	case tier == "ci", os.Getenv(RowVariable) != "":
	case tier == "", tier == "default":
		t.Skip("CI tier: run .ci/run, or set " + TierVariable + "=ci")
	default:
		t.Fatalf("%s=%q: want default or ci; slower tests need %s=1", TierVariable, tier, RowVariable)
	}
}

// RowOnly skips the test in both tiers, so that only make test-long and the soak run it. It must be the first statement of a
// top-level test.
func RowOnly(t testing.TB) {
	t.Helper()
	if os.Getenv(RowVariable) == "" {
		t.Skip("too slow for CI: run make test-long, or set " + RowVariable + "=1")
	}
}

// Missing ends a test that lacks a program or a permission. It skips the test, but fails a long run, which must leave nothing out.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv(RowVariable) != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}
