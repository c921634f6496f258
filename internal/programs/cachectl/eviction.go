package cachectl

import (
	"context"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/keytext"
	"github.com/distributedcache/cache/internal/programs/common/evictflag"

	"github.com/spf13/pflag"
)

// evictionFlags are the flags of eviction.
type evictionFlags struct {
	rules      evictflag.Rules
	clearRules bool
}

func (o *evictionFlags) define(fs *pflag.FlagSet) {
	fs.Var(rulesFlag{&o.rules}, "set", "replace all rules with these: PREFIX=SIZE, or *=SIZE for all keys; repeatable")
	fs.BoolVar(&o.clearRules, "clear", false, "remove all rules")
}

// run prints the eviction rules, after replacing them if flags say so.
func (o *evictionFlags) run(ctx context.Context, c *call, _ []string) error {
	method, in := http.MethodGet, any(nil)
	switch {
	case o.clearRules && len(o.rules) > 0:
		return usagef("--set and --clear cannot be combined")
	case slices.ContainsFunc(o.rules, func(r cache.EvictionRule) bool { return !utf8.ValidString(r.Prefix) }): // JSON would change it
		return usagef("a prefix in --set is not valid UTF-8, which the HTTP API cannot carry")
	case o.clearRules || len(o.rules) > 0:
		method, in = http.MethodPost, map[string]any{"rules": append([]cache.EvictionRule{}, o.rules...)}
	}
	now, _, err := ask[struct {
		Rules []cache.EvictionStatus `json:"rules"`
	}](ctx, c, method, "/api/cluster/eviction", in)
	if err != nil {
		return wrongArgument(err, "")
	}
	if len(now.Rules) == 0 {
		return c.say(now, "no eviction rules\n")
	}
	return c.table(now, []string{"PREFIX", "SIZE", "BOUND"}, func(row func(...any)) {
		for _, r := range now.Rules {
			prefix := evictflag.Prefix(r.EvictionRule)
			if !r.All {
				prefix = keytext.Quote(prefix)
			}
			row(prefix, bytesText(r.Bytes), bytesText(r.MaxBytes))
		}
	})
}

// rulesFlag is evictflag.Rules that refuses an empty value, which would look like a change and make none.
type rulesFlag struct{ *evictflag.Rules }

// Set implements pflag.Value.
func (f rulesFlag) Set(s string) error {
	if s == "" {
		return usagef("it is empty (unset shell variable?); use --clear to remove all rules")
	}
	return f.Rules.Set(s)
}
