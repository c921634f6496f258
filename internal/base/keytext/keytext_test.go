package keytext

import (
	"math"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Scripts contain these words, so their meaning must never change.
func TestWords(t *testing.T) {
	noon := time.Date(2031, 1, 2, 12, 0, 0, 500_000_000, time.UTC)
	for _, c := range []struct{ part, word string }{
		{"user:1001", "user:1001"},
		{"50%", "50%"},
		{"账户", "账户"},
		{"-30", "-30"},
		{"", "''"},
		{"it's here", `'it'\''s here'`},
		{`a\x00`, `'a\x00'`},
		{"=ls", "'=ls'"},
		{base.Tuple(17), "b17"},
		{base.Tuple("order", 17), "%tuple:order,17"},
		{base.Tuple("订单", -5, uint64(math.MaxUint64)), "%tuple:订单,-5,18446744073709551615"},
		{base.Tuple("0042", "", "=", "@home", "ann@bank.test"), "%tuple:=0042,=,==,=@home,ann@bank.test"},
		{base.Tuple("Lee, Ann\x00"), "%tuple:Lee%2C%20Ann%00"},
		{base.Tuple(noon), "%tuple:@2031-01-02T12:00:00.5Z"},
		{base.Tuple("order")[:4] + "\x00x", "%bytes:%27ord%00x"},
		{"a\tb\xff", "%bytes:a%09b%FF"},
		{"a ", "%bytes:a%20"},
		{"--range", "%bytes:--range"},
		{"%tuple:a", "%bytes:%25tuple:a"},
	} {
		if got := Word(c.part); got != c.word {
			t.Errorf("%q is printed as %s, want %s", c.part, got, c.word)
		}
		checkRoundTrip(t, c.part)
	}
	for text, want := range map[string]string{
		"%tuple:17":                            base.Tuple(17),
		"%tuple:Ann Lee,=bob":                  base.Tuple("Ann Lee", "bob"),
		"%tuple:@2031-01-02T20:00:00.50+08:00": base.Tuple(noon),
		"%bytes:a+b%2fc":                       "a+b/c",
		"%TUPLE:a":                             "%TUPLE:a",
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("%s is read as %q, %v; want %q", text, got, err, want)
		}
	}
}

func checkRoundTrip(t *testing.T, part string) {
	t.Helper()
	text := Format(part)
	if got, err := Parse(text); err != nil || got != part {
		t.Fatalf("%q is printed as %s, and read as %q, %v", part, text, got, err)
	}
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		t.Fatalf("%q is printed as %q", part, text)
	}
	if text != part && Quote(text) != text {
		t.Fatalf("the marked form %s needs quotes", text)
	}
}

func TestRandomPartsRoundTrip(t *testing.T) {
	rng := testkit.Rand(t)
	for range 20_000 {
		checkRoundTrip(t, testkit.PrintedPart(rng))
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"plain", "%tuple:order,-17,=0042,@2031-01-02T03:04:05Z", "%bytes:a%00b", "'order\x00a1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		checkRoundTrip(t, text)
		if part, err := Parse(text); err == nil {
			checkRoundTrip(t, part)
			if part == "" && text != "" {
				t.Fatalf("%s is read as the empty string", text)
			}
		}
	})
}
