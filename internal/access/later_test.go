package access

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// checkFirst fails for rules that the first release, which knew five rights, would refuse: it then served no session at all.
func checkFirst(t *testing.T, rules []Rule) {
	t.Helper()
	if len(rules) > 64 {
		t.Errorf("%d rules", len(rules))
	}
	for _, r := range rules {
		both := r.Allow | r.Deny
		if both == 0 || both > 31 || both > MayWrite|MayRead && r.Range != base.All() || r.Range.Empty() || r.Range.Validate() != nil {
			t.Errorf("an older node refuses all roles because of %+v", r)
		}
	}
}

func randomRole(r *rand.Rand) Role {
	role := Role{Name: "r", Rules: randomRules(r)}
	for range r.IntN(4) {
		role.Rules = append(role.Rules, Rule{Allow: Access(r.IntN(256)), Deny: Access(r.IntN(256) * r.IntN(2))})
	}
	role.Rules = slices.DeleteFunc(role.Rules, func(rule Rule) bool { return rule.validate() != nil || rule.encodesLaterRight() })
	r.Shuffle(len(role.Rules), func(i, j int) { role.Rules[i], role.Rules[j] = role.Rules[j], role.Rules[i] })
	return role
}

// TestLaterRightsOnOlderNodes: nodes of the first release read roles with rights that came later, and
// grant by them what they would without these rights. Newer nodes get the role back.
func TestLaterRightsOnOlderNodes(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	for range 5_000 {
		role := randomRole(r)
		stored := storedRules(role.Rules)
		checkFirst(t, stored)
		without := []Rule{}
		for _, rule := range role.Rules {
			without = append(without, Rule{Range: rule.Range, Allow: rule.Allow & 31, Deny: rule.Deny & 31})
		}
		older, want := grantOf(stored), grantOf(without)
		for range 5 {
			key, scan := testkit.Key(r), base.Range{Start: testkit.Key(r)}
			if r.IntN(2) == 0 {
				scan = base.All()
			}
			for need := MayRead; need <= MayAudit; need <<= 1 {
				if older.Key(key, need) != want.Key(key, need) || older.AllowsCacheWide(need) != want.AllowsCacheWide(need) ||
					need == MayRead && scan != base.All() && older.Range(scan, need) != want.Range(scan, need) ||
					want.Range(scan, MayRead) && !older.Range(scan, MayRead) {
					t.Fatalf("an older node takes %+v for something else: %v on %v and %v", role.Rules, need, key, scan)
				}
			}
		}
		again, err := decodeRole(encodeRole(&role))
		if err != nil || !bytes.Equal(encodeRole(&again), encodeRole(&role)) {
			t.Fatalf("%+v became %+v, %v", role, again, err)
		}
		back, sent := grantOf(again.Rules), grantOf(role.Rules)
		for need := MayRead; need != 0; need <<= 1 {
			if back.AllowsCacheWide(need) != sent.AllowsCacheWide(need) || back.Range(base.All(), need) != sent.Range(base.All(), need) {
				t.Fatalf("%+v became %+v: %v", role, again, need)
			}
		}
	}
}

// TestRulesAboutNoKey: a rule whose primary was forgotten grants nothing, as before there were later rights.
func TestRulesAboutNoKey(t *testing.T) {
	t.Parallel()
	for _, rule := range []Rule{
		{Range: base.Primary(""), Allow: MayRead}, {Range: base.Primary(""), Allow: MayRead | MayWrite},
		{Range: base.Primary(""), Deny: MayWrite}, {Range: base.Primary(""), Allow: MayRead, Deny: MayWrite},
	} {
		role := Role{Name: "r", Rules: []Rule{rule, rule, rule}}
		again, err := decodeRole(encodeRole(&role))
		if err != nil || !slices.Equal(again.Rules, role.Rules) || grantOf(again.Rules).AllowsCacheWide(cacheWideRights) {
			t.Errorf("%+v became %+v, %v", role, again, err)
		}
	}
	p := &Policy{roles: map[string]*role{}}
	if _, err := p.PutRole(Role{Name: "r", Rules: []Rule{{Range: base.Primary(""), Allow: MayWrite, Deny: MayWrite}}}); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a rule that stands for a later right: %v", err)
	}
}

// TestGoldenLaterRights pins how records have the rights that came after the first release.
func TestGoldenLaterRights(t *testing.T) {
	t.Parallel()
	role := Role{Name: "watch", Rules: []Rule{
		{Range: base.PrimaryPrefix("account-"), Allow: MayRead}, {Allow: MayAudit | MayMonitor | MayBackup}, {Allow: MayMonitor, Deny: MayBackup | MayRenew},
	}}
	want, err := os.ReadFile("testdata/role_later_v1.hex")
	if got := hex.EncodeToString(encodeRole(&role)); err != nil || got != strings.TrimSpace(string(want)) {
		t.Errorf("%v, the format changed:\n got %s\nwant %s", err, got, want)
	}
	if again, err := decodeRole(encodeRole(&role)); err != nil || !slices.Equal(again.Rules, role.Rules) {
		t.Errorf("%+v, %v", again, err)
	}
}
