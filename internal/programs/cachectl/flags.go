package cachectl

import (
	"errors"
	"flag"
	"time"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache/internal/base/keytext"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// typedValue adapts a value of package flagvalue to pflag.
type typedValue struct {
	flag.Value
	kind string
}

// Type returns the placeholder that the help shows for the value.
func (v typedValue) Type() string { return v.kind }

func pathFlag(fs *pflag.FlagSet, to *string, name, defaultPath, usage string) {
	fs.Var(typedValue{flagvalue.Path(to, defaultPath), "path"}, name, usage)
}

func durationFlag(fs *pflag.FlagSet, to *time.Duration, name string, defaultValue time.Duration, usage string) {
	f := fs.VarPF(typedValue{flagvalue.Duration(to, defaultValue), "duration"}, name, "", usage)
	if defaultValue == 0 {
		f.DefValue = "" // the help shows no default
	}
}

// nonEmptyFlag defines a flag that must not be empty: with an unset shell variable, a role would cover all keys or a write
// would lose its condition. It must not be repeated either, because the first value, such as a denial, would be lost.
func nonEmptyFlag(fs *pflag.FlagSet, to *string, name, usage string) {
	parsedFlag(fs, to, name, usage, func(value string) (string, error) { return value, nil })
}

// keyFlag is nonEmptyFlag for a part of a key, or a prefix of one.
func keyFlag(fs *pflag.FlagSet, to *string, name, usage string) {
	parsedFlag(fs, to, name, usage, keytext.Parse)
}

func parsedFlag(fs *pflag.FlagSet, to *string, name, usage string, parse func(string) (string, error)) {
	given := false
	value := flagvalue.Of(to, func(value string) (string, error) {
		if given {
			return *to, errors.New("the flag is given twice; separate list items with commas, and add each rule with its own command")
		}
		given = true
		if value == "" {
			return *to, errors.New("it is empty (unset shell variable?); omit the flag if you do not need it")
		}
		return parse(value)
	})
	fs.Var(typedValue{value, "text"}, name, usage)
}

// withDrillFlag adds --drill to commands that read or write keys.
func withDrillFlag(commands []command) []command {
	for i := range commands {
		commands[i].usesCacheKeys = true
	}
	return commands
}

func limitFlag(fs *pflag.FlagSet, to *int, defaultLimit int, usage string) {
	fs.IntVarP(to, "limit", "n", defaultLimit, usage)
}

func staleFlag(fs *pflag.FlagSet, to *bool) {
	fs.BoolVar(to, "stale", false, "read from any replica that is at most 5s behind")
}

func prefixFlag(fs *pflag.FlagSet, to *string) {
	keyFlag(fs, to, "prefix", "only secondaries with this `prefix`; without PRIMARY, only primaries with it")
}

func forceFlag(fs *pflag.FlagSet, to *bool) {
	fs.BoolVar(to, "force", false, "proceed even if fewer replicas remain than the replication factor")
}

// parseTTL parses the value of --ttl. It returns 0 if the flag is not set.
func parseTTL(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	ttl, err := flagvalue.ParseDuration(text)
	if err != nil || ttl <= 0 {
		return 0, usagef("--ttl %q: expected a positive duration such as 30s, 24h or 7d", text)
	}
	return ttl, nil
}
