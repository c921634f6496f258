// Package evictflag parses eviction rules in the flag syntax of the server and cachectl: PREFIX=SIZE, such as page:=2GiB.
package evictflag

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/keytext"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// All is the prefix of a rule for all keys.
const All = "*"

// Rules is a repeatable flag. Each value is one rule, or several with commas between.
type Rules []cache.EvictionRule

// String implements flag.Value.
func (r *Rules) String() string {
	var texts []string
	for _, rule := range *r {
		texts = append(texts, fmt.Sprintf("%s=%dB", Prefix(rule), rule.MaxBytes))
	}
	return strings.Join(texts, ",")
}

// Type returns the placeholder that the help of cachectl shows.
func (r *Rules) Type() string { return "rule" }

// Set implements flag.Value.
func (r *Rules) Set(s string) error {
	for _, text := range flagvalue.List(s) {
		rule, err := parse(text)
		if err != nil {
			return err
		}
		*r = append(*r, rule)
	}
	return nil
}

// Prefix returns the prefix of a rule as it is typed.
func Prefix(rule cache.EvictionRule) string {
	if rule.All {
		return All
	}
	text := keytext.Format(rule.Prefix)
	if strings.Contains(text, ",") || strings.HasSuffix(text, All) { // which mean something in a list of rules
		return keytext.FormatBytes(rule.Prefix)
	}
	return text
}

func parse(text string) (rule cache.EvictionRule, err error) {
	at := strings.LastIndex(text, "=")
	if at < 0 {
		return rule, fmt.Errorf("expected PREFIX=SIZE, such as page:=2GiB, got %q", text)
	}
	switch prefix := text[:at]; {
	case prefix == "":
		return rule, errors.New("the prefix is empty (unset shell variable?); use '*=SIZE' to make every key evictable")
	case prefix == All:
		rule.All = true
	case strings.HasSuffix(prefix, All) || strings.HasSuffix(prefix, " "):
		return rule, fmt.Errorf("%q would be matched literally; use the prefix %q", prefix, strings.TrimRight(prefix, "* "))
	default:
		if rule.Prefix, err = keytext.Parse(prefix); err != nil {
			return rule, fmt.Errorf("the prefix %s: %w", prefix, err)
		}
	}
	rule.MaxBytes, err = parseSize(text[at+1:])
	return rule, err
}

var sizeText = regexp.MustCompile(`^ *(\d+(?:\.\d+)?) *(?:([KMGT])(I?))?B$`)

// parseSize requires a unit, because a forgotten one would evict nearly everything.
func parseSize(text string) (int64, error) {
	if m := sizeText.FindStringSubmatch(strings.ToUpper(text)); m != nil {
		size, _ := new(big.Rat).SetString(m[1])
		unit := big.NewRat(1000+24*int64(len(m[3])), 1)
		for range len(m[2]) * (strings.Index("KMGT", m[2]) + 1) {
			size.Mul(size, unit)
		}
		if n := new(big.Int).Quo(size.Num(), size.Denom()); n.IsInt64() && n.Sign() > 0 {
			return n.Int64(), nil
		}
	}
	return 0, fmt.Errorf("expected a positive size with a unit, such as 500MB or 2GiB, got %q", text)
}
