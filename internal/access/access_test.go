package access

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var now = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

// after returns the Policy with the changes.
func after(t testing.TB, items []base.Item, writes []base.Write, err error) (*Policy, []base.Item) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	kept := map[base.Key]base.Item{}
	for _, it := range items {
		kept[it.Key] = it
	}
	for _, w := range writes {
		if delete(kept, w.Key); w.Kind == base.WritePut {
			kept[w.Key] = base.Item{Key: w.Key, Value: w.Value, Version: 1}
		}
	}
	items = nil
	for _, it := range kept {
		items = append(items, it)
	}
	p, err := New(items)
	if err != nil {
		t.Fatal(err)
	}
	return p, items
}

func randomRules(r *rand.Rand) []Rule {
	rules := make([]Rule, r.IntN(6))
	for i := range rules {
		a, b := testkit.Key(r), testkit.Key(r)
		if a.Compare(b) > 0 {
			a, b = b, a
		}
		ranges := []base.Range{base.All(), base.Primary(a.Primary), base.PrimaryPrefix(a.Primary), {Start: a, End: b}, {Start: a}, {End: a}}
		rules[i] = Rule{Range: ranges[r.IntN(len(ranges))], Allow: Access(r.IntN(4)), Deny: Access(r.IntN(4) * r.IntN(2))}
	}
	return rules
}

// allowed is the definition: some rule allows, and none denies.
func allowed(roles [][]Rule, key base.Key, need Access) bool {
	var allow, deny Access
	for _, rules := range roles {
		for _, rule := range rules {
			if rule.Range.Contains(key) {
				allow |= rule.Allow
				deny |= rule.Deny
			}
		}
	}
	return allow&need == need && deny&need == 0
}

// TestGrantsAgreeWithTheDefinition: what holds changes only at the ends of rules, so a range is
// allowed if its start is, and every such end in it.
func TestGrantsAgreeWithTheDefinition(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	for range 10_000 {
		roles, grants, ends := make([][]Rule, 1+r.IntN(3)), []*Grant{}, []base.Key{}
		for i := range roles {
			roles[i] = randomRules(r)
			grants = append(grants, grantOf(roles[i]))
			for _, rule := range roles[i] {
				ends = append(ends, rule.Range.Start, rule.Range.End)
			}
		}
		g, key, need := union(grants), testkit.Key(r), MayRead<<r.IntN(2)
		if len(ends) > 0 && r.IntN(2) == 0 {
			key = ends[r.IntN(len(ends))]
		}
		if got, want := g.Key(key, need), allowed(roles, key, need); got != want {
			t.Fatalf("%v on %v: %v, want %v by %v", need, key, got, want, roles)
		}
		scan := base.Range{Start: key, End: testkit.Key(r)}
		if r.IntN(4) == 0 {
			scan.End = base.Key{}
		}
		want := allowed(roles, scan.Start, need)
		for _, end := range ends {
			want = want && (!scan.Contains(end) || allowed(roles, end, need))
		}
		if got := g.Range(scan, need); got != want {
			t.Fatalf("%v on %v: %v, want %v by %v", need, scan, got, want, roles)
		}
	}
}

// TestGrantOfSeveralRoles: an unknown role counts for nothing, and a deny of one role beats the
// others.
func TestGrantOfSeveralRoles(t *testing.T) {
	t.Parallel()
	var p *Policy
	var items []base.Item
	p, _ = after(t, nil, nil, nil)
	for i := range 70 { // more than one word of a set
		writes, err := p.PutRole(Role{Name: fmt.Sprint("r", i), Rules: []Rule{{Range: base.Primary(fmt.Sprint(i)), Allow: MayRead}}})
		p, items = after(t, items, writes, err)
	}
	writes, err := p.PutRole(Role{Name: "strict", Rules: []Rule{{Range: base.Primary("69"), Deny: MayRead}}})
	p, _ = after(t, items, writes, err)
	if g := p.Grant([]string{"nobody", "r3", "r3"}); !g.Key(base.K("3", "x"), MayRead) || g.Key(base.K("4", "x"), MayRead) {
		t.Error("one role")
	}
	for range 2 { // the second time it is remembered
		g := p.Grant([]string{"r3", "r69", "strict"})
		if !g.Key(base.K("3", "x"), MayRead) || g.Key(base.K("69", "x"), MayRead) || g.Key(base.K("4", "x"), MayRead) {
			t.Error("three roles")
		}
	}
	if p.Grant(nil).AllowsOnAnyKey(allRights) {
		t.Error("no roles")
	}
}

func addToken(t testing.TB, p *Policy, items []base.Item, subject string, at time.Time) (*NewToken, *Policy, []base.Item) {
	t.Helper()
	made, err := MakeToken(subject, []string{"r"}, time.Hour, at)
	if err != nil {
		t.Fatal(err)
	}
	writes, err := p.AddToken(made, at)
	p, items = after(t, items, writes, err)
	if again, err := p.AddToken(made, at); len(again) != 0 || err != nil { // by an attempt whose outcome was unknown
		t.Fatalf("a token that is there is added again: %v, %v", again, err)
	}
	return made, p, items
}

func TestTokensExpire(t *testing.T) {
	t.Parallel()
	p, items := after(t, nil, []base.Write{{Kind: base.WritePut, Key: base.K(RolePrimary, "r"), Value: encodeRole(&Role{Name: "r"})}}, nil)
	made, p, items := addToken(t, p, items, "s", now)
	known, ok := p.Verify(made.Secret, now.Add(time.Hour-1))
	if !ok || known.Subject != "s" || known.ID != made.ID || !known.Expires.Equal(now.Add(time.Hour)) {
		t.Errorf("%+v, %v", known, ok)
	}
	if _, ok := p.Verify(made.Secret, now.Add(time.Hour)); ok {
		t.Error("an expired token is let in")
	}
	if _, err := p.DeleteRole("r", now); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("the role of a token: %v", err)
	}
	if writes, err := p.DeleteRole("r", now.Add(time.Hour)); err != nil || len(writes) != 1 {
		t.Errorf("the role of an expired token: %v", err)
	}
	_, p, items = addToken(t, p, items, "t", now.Add(2*time.Hour))
	_, p, _ = addToken(t, p, items, "u", now.Add(2*time.Hour)) // which confirms the time
	if tokens := p.Tokens(); len(tokens) != 2 || tokens[0].Subject != "t" {
		t.Errorf("the expired one is still there: %+v", tokens)
	}
}

// TestVerifyTakesNothingElse flips each character of a token.
func TestVerifyTakesNothingElse(t *testing.T) {
	t.Parallel()
	p, items := after(t, nil, []base.Write{{Kind: base.WritePut, Key: base.K(RolePrimary, "r"), Value: encodeRole(&Role{Name: "r"})}}, nil)
	made, p, _ := addToken(t, p, items, "s", now)
	for i := range made.Secret {
		bad := []byte(made.Secret)
		bad[i] ^= 1
		if _, ok := p.Verify(string(bad), now); ok {
			t.Errorf("%s passes for %s", bad, made.Secret)
		}
	}
	for _, bad := range []string{"", "dc1_", made.Secret[:63], made.Secret + "=", strings.ToUpper(made.Secret)} {
		if _, ok := p.Verify(bad, now); ok {
			t.Errorf("%q passes", bad)
		}
	}
}

func TestBounds(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	items := make([]base.Item, 0, MaxRoles+MaxTokens)
	for i := range MaxRoles {
		r := Role{Name: fmt.Sprint("r", i)}
		items = append(items, base.Item{Key: base.K(RolePrimary, r.Name), Value: encodeRole(&r), Version: 1})
	}
	for i := range MaxTokens {
		r := tokenRecord{Token: Token{ID: fmt.Sprintf("%016x", i), Subject: "s", Roles: []string{"r0"}, Created: now, Expires: now.Add(time.Hour)}}
		items = append(items, base.Item{Key: base.K(TokenPrimary, r.ID), Value: encodeToken(&r), Version: 1})
	}
	p, err := New(items)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.PutRole(Role{Name: "one more"}); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("role %d: %v", MaxRoles+1, err)
	}
	if writes, err := p.PutRole(Role{Name: "r0", Rules: []Rule{{Allow: MayRead}}}); err != nil || len(writes) != 1 {
		t.Errorf("a role in the place of another: %v", err)
	}
	made, err := MakeToken("s", []string{"r0"}, 0, now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.AddToken(made, now); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("token %d: %v", MaxTokens+1, err)
	}
	if writes, err := p.AddToken(made, now.Add(2*time.Hour)); err != nil || len(writes) != 1+maxSwept {
		t.Errorf("a token in the place of expired ones: %d writes, %v", len(writes), err)
	}
	wide := Role{Name: "wide"}
	for range MaxRules {
		wide.Rules = append(wide.Rules, Rule{Range: base.Primary(strings.Repeat("x", base.MaxPrimaryBytes)).Prefix(strings.Repeat("y", base.MaxSecondaryBytes)), Allow: MayRead})
	}
	p, items = after(t, nil, nil, nil)
	for i := 0; ; i++ {
		wide.Name = fmt.Sprint("wide", i)
		writes, err := p.PutRole(wide)
		if errors.Is(err, base.ErrTooLarge) && i > 1 {
			if wide.Rules = wide.Rules[:len(wide.Rules)/2]; len(wide.Rules) == 0 {
				break
			}
			continue
		}
		p, items = after(t, items, writes, err)
	}
	for err = nil; err == nil; {
		if made, err = MakeToken(strings.Repeat("s", MaxNameBytes), []string{"wide0"}, time.Hour, now); err != nil {
			t.Fatal(err)
		}
		var writes []base.Write
		if writes, err = p.AddToken(made, now); err == nil {
			p, items = after(t, items, writes, nil)
		}
	}
	if !errors.Is(err, base.ErrTooLarge) || p.bytes > MaxPolicyBytes || len(p.tokens) == 0 {
		t.Errorf("%d bytes, %d tokens, %v", p.bytes, len(p.tokens), err)
	}
	if _, err := p.AddToken(made, now.Add(2*time.Hour)); err != nil {
		t.Errorf("expired tokens keep their room: %v", err)
	}
}

func sampleRole() Role {
	return Role{Name: "teller", Rules: []Rule{
		{Range: base.PrimaryPrefix("account-"), Allow: MayRead | MayWrite}, {Range: base.Primary("account-vip").Prefix("x"), Deny: MayWrite},
		{Allow: MayOperate | MayAudit, Deny: MaySecure},
	}}
}

func sampleToken() tokenRecord {
	t := tokenRecord{Token: Token{ID: "0123456789abcdef", Subject: "payments", Roles: []string{"a", "teller"}, Created: now, Expires: now.Add(time.Hour)}}
	for i := range t.hash {
		t.hash[i] = byte(i)
	}
	return t
}

// TestGolden compares records with those of released versions.
func TestGolden(t *testing.T) {
	t.Parallel()
	r, token := sampleRole(), sampleToken()
	for name, got := range map[string][]byte{"role_v1": encodeRole(&r), "token_v1": encodeToken(&token)} {
		want, err := os.ReadFile("testdata/" + name + ".hex")
		if err != nil || hex.EncodeToString(got) != strings.TrimSpace(string(want)) {
			t.Errorf("%s: %v, the format changed:\n got %x\nwant %s", name, err, got, want)
		}
	}
	if _, err := decodeRole(append([]byte{2}, encodeRole(&r)[1:]...)); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a role of a newer version: %v", err)
	}
}

// FuzzRecords: what decodes is valid, and encodes to the same bytes.
func FuzzRecords(f *testing.F) {
	r, token := sampleRole(), sampleToken()
	f.Add(encodeRole(&r))
	f.Add(encodeToken(&token))
	f.Fuzz(func(t *testing.T, buf []byte) {
		if r, err := decodeRole(buf); err == nil {
			if again := encodeRole(&r); !bytes.Equal(again, buf) || r.validate() != nil {
				t.Errorf("%x became %x", buf, again)
			}
			_ = grantOf(r.Rules).Range(base.All(), MayRead)
		} else if !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
			t.Errorf("untyped error %v", err)
		}
		if r, err := decodeToken(buf); err == nil {
			if again := encodeToken(&r); !bytes.Equal(again, buf) {
				t.Errorf("%x became %x", buf, again)
			}
		}
	})
}

func BenchmarkKey(b *testing.B) {
	rules := make([]Rule, 16)
	for i := range rules {
		rules[i] = Rule{Range: base.PrimaryPrefix(fmt.Sprintf("account-%02d", i)), Allow: MayRead}
	}
	g, key := grantOf(rules), base.K("account-07-4711", "balance")
	for b.Loop() {
		if !g.Key(key, MayRead) {
			b.Fatal("refused")
		}
	}
}
