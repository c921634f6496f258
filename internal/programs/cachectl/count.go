package cachectl

import (
	"context"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
)

func countCommand() command {
	var own countFlags
	return command{
		name: "count", args: "[PRIMARY]", maxArgs: 1, run: own.run, flags: own.define, suggestFor: []string{"dbsize"},
		short:   "Print the number of keys",
		example: "count\ncount user:1001\ncount --prefix user:",
	}
}

func lsCommand() command {
	var own lsFlags
	return command{
		name: "ls", args: "[PREFIX]", maxArgs: 1, run: own.run, flags: own.define, suggestFor: []string{"list", "primaries"},
		short:   "List primaries in order",
		details: "Prints one primary per line, with shell quotes where needed. Use scan to list the keys of a primary.",
		example: "ls\nls user: --limit 0",
	}
}

// countFlags are the flags of count.
type countFlags struct {
	stale  bool
	prefix string
}

func (o *countFlags) define(fs *pflag.FlagSet) {
	staleFlag(fs, &o.stale)
	prefixFlag(fs, &o.prefix)
}

func (o *countFlags) run(ctx context.Context, c *call, args []string) error {
	if len(args) == 1 && args[0] == "" {
		return usagef("PRIMARY is empty (unset shell variable?); omit it to count all keys")
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		n, err := cl.Count(ctx, scanRange(args, o.prefix), readOptions(o.stale)...)
		if err != nil {
			return err
		}
		return c.say(map[string]int64{"count": n}, "%d\n", n)
	})
}

// lsFlags are the flags of ls.
type lsFlags struct {
	stale, reverse bool
	prefix         string
	limit          int
}

func (o *lsFlags) define(fs *pflag.FlagSet) {
	staleFlag(fs, &o.stale)
	keyFlag(fs, &o.prefix, "prefix", "only primaries with this `prefix`; the same as PREFIX")
	limitFlag(fs, &o.limit, 1000, "maximum `number` of primaries; 0 lists all")
	fs.BoolVar(&o.reverse, "reverse", false, "list in descending order")
}

// run prints text as the primaries arrive, and JSON at the end.
func (o *lsFlags) run(ctx context.Context, c *call, args []string) error {
	if len(args) == 1 && o.prefix != "" {
		return usagef("use either PREFIX or --prefix")
	} else if len(args) == 1 {
		o.prefix = args[0]
	}
	opts := readOptions(o.stale)
	if o.limit > 0 {
		opts = append(opts, cache.Limit(max(o.limit, o.limit+1))) // the extra one shows that there are more
	}
	if o.reverse {
		opts = append(opts, cache.Reverse())
	}
	type entry struct {
		Key cache.Key `json:"key"`
		keyParts
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		entries, n := []entry{}, 0
		for primary, err := range cl.Primaries(ctx, cache.PrimaryPrefix(o.prefix), opts...) {
			if err != nil {
				return err
			}
			if n++; o.limit > 0 && n > o.limit {
				_, _ = fmt.Fprintf(c.errors, "more primaries exist; use --limit 0 to list all\n")
				break
			}
			if key := cache.K(primary, ""); c.json {
				entries = append(entries, entry{key, keyParts{Primary: partsOf(key).Primary}})
			} else if c.printf("%s\n", keyWord(primary)); c.out.err != nil {
				return c.out.err
			}
		}
		if c.json {
			return c.printJSON(entries)
		}
		return nil
	})
}
