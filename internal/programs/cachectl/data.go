package cachectl

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/base/timetext"

	"github.com/spf13/pflag"
)

// maxStale is how old an answer may be with --stale.
const maxStale = 5 * time.Second

// itemJSON is an item as --json prints it. A value that is not text is in base64.
type itemJSON struct {
	Primary   string        `json:"primary"`
	Secondary string        `json:"secondary"`
	Key       cache.Key     `json:"key,omitzero"` // escaped; only if a part is not text, which JSON would change
	Value     string        `json:"value,omitempty"`
	Encoding  string        `json:"encoding,omitempty"`
	Version   cache.Version `json:"version"` // 0: it does not exist
	ExpiresAt time.Time     `json:"expires_at,omitzero"`
}

func toJSON(item cache.Item) itemJSON {
	out := itemJSON{
		Primary: item.Key.Primary, Secondary: item.Key.Secondary, Version: item.Version, Value: string(item.Value), ExpiresAt: item.ExpiresAt,
	}
	if !utf8.ValidString(item.Key.Primary) || !utf8.ValidString(item.Key.Secondary) {
		out.Key = item.Key
	}
	if !utf8.Valid(item.Value) {
		out.Value, out.Encoding = base64.StdEncoding.EncodeToString(item.Value), "base64"
	}
	return out
}

// withClient runs what reads or writes keys.
func (c *call) withClient(ctx context.Context, fn func(context.Context, *client.Client) error) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	cl, err := client.Open(c.servers, client.Options{TokenFrom: c.tokenSource(), TLS: c.tls, Timeout: c.timeout, StandbyReads: true, Drill: c.drill})
	if err != nil {
		return err
	}
	defer cl.Close()
	return c.withCause(ctx, fn(ctx, cl))
}

// keyOf returns the key that one or two arguments name.
func keyOf(args []string) cache.Key {
	if len(args) == 1 {
		return cache.K(args[0], "")
	}
	return cache.K(args[0], args[1])
}

// readFlags are the flags of get and mget, which scan has too.
type readFlags struct{ stale, withVersion bool }

func (o *readFlags) define(fs *pflag.FlagSet) {
	staleFlag(fs, &o.stale)
	fs.BoolVarP(&o.withVersion, "verbose", "v", false, "show versions and expiry times")
}

func readOptions(stale bool) (opts []cache.ReadOption) {
	if stale {
		opts = append(opts, cache.Stale(maxStale))
	}
	return opts
}

// writeFlags are the flags of put and touch. add and del define some of them in their own words.
type writeFlags struct{ ttl, ifVersion, least, most string }

func (o *writeFlags) define(fs *pflag.FlagSet) {
	o.defineCondition(fs)
	nonEmptyFlag(fs, &o.ttl, "ttl", "expire the key after this `duration`, such as 30m or 7d")
}

func (o *writeFlags) defineCondition(fs *pflag.FlagSet) {
	nonEmptyFlag(fs, &o.ifVersion, "if-version", "write only if the key has this `version`; 0 means that it must not exist")
}

// options returns what the flags ask of writes.
func (o *writeFlags) options() (opts []cache.WriteOption, err error) {
	if o.ttl != "" {
		ttl, err := parseTTL(o.ttl)
		if err != nil {
			return nil, err
		}
		opts = append(opts, cache.TTL(ttl))
	}
	if o.ifVersion != "" {
		v, err := strconv.ParseUint(o.ifVersion, 10, 64)
		if err != nil {
			return nil, usagef("--if-version %q: expected a version number, as printed by put and get --verbose", o.ifVersion)
		}
		opts = append(opts, cache.IfVersion(cache.Version(v)))
	}
	for _, bound := range []struct {
		flag, value string
		option      func(int64) cache.WriteOption
	}{{"min", o.least, cache.Min}, {"max", o.most, cache.Max}} {
		if bound.value == "" {
			continue
		}
		n, err := strconv.ParseInt(bound.value, 10, 64)
		if err != nil {
			return nil, usagef("--%s %q: expected an integer", bound.flag, bound.value)
		}
		opts = append(opts, bound.option(n))
	}
	return opts, nil
}

func (o *readFlags) get(ctx context.Context, c *call, args []string) error {
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		item, err := cl.Get(ctx, keyOf(args), readOptions(o.stale)...)
		if errors.Is(err, cache.ErrNotFound) {
			c.hintAtParts(args)
		}
		if err != nil {
			return err
		}
		switch {
		case c.json:
			return c.printJSON(toJSON(item))
		case o.withVersion:
			return c.printItems([]cache.Item{item}, true)
		}
		_, err = c.out.Write(item.Value) // as it is for pipes, and safe for a terminal
		if err == nil && c.out.terminal {
			c.printf("\n")
		}
		return err
	})
}

// maxValue is more than a server takes.
const maxValue = 16 << 20

func (o *writeFlags) put(ctx context.Context, c *call, args []string) error {
	opts, err := o.options()
	if err != nil {
		return err
	}
	var value []byte
	if len(args) == 3 {
		value = []byte(args[2])
	} else if value, err = io.ReadAll(io.LimitReader(c.in, maxValue)); err != nil {
		return err
	} else if len(value) == 0 { // such as a variable that is not set, in a script without a terminal
		return usagef("no VALUE given and standard input is empty; to store an empty value, pass \"\"")
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		return c.printVersion(cl.Put(ctx, keyOf(args[:2]), value, opts...))
	})
}

// addFlags are the flags of add.
type addFlags struct {
	writeFlags
}

func (o *addFlags) define(fs *pflag.FlagSet) {
	o.defineCondition(fs)
	nonEmptyFlag(fs, &o.ttl, "ttl", "if this creates the counter, expire it after this `duration`")
	nonEmptyFlag(fs, &o.least, "min", "fail if the sum would be below this `number`")
	nonEmptyFlag(fs, &o.most, "max", "fail if the sum would be above this `number`")
}

// run prints the sum, as a script needs it.
func (o *addFlags) run(ctx context.Context, c *call, args []string) error {
	opts, err := o.options()
	if err != nil {
		return err
	}
	delta := int64(1)
	if len(args) == 3 {
		if delta, err = strconv.ParseInt(args[2], 10, 64); err != nil {
			return usagef("DELTA %q: expected an integer such as 1 or -5", args[2])
		}
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		sum, version, err := cl.Add(ctx, keyOf(args[:2]), delta, opts...)
		if err != nil {
			return err
		}
		c.applied = true
		surviveBrokenPipe()
		return c.say(map[string]any{"sum": sum, "version": version}, "%d\n", sum)
	})
}

func (o *writeFlags) touch(ctx context.Context, c *call, args []string) error {
	opts, err := o.options()
	if err != nil {
		return err
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		version, err := cl.Touch(ctx, keyOf(args), opts...)
		if errors.Is(err, cache.ErrNotFound) {
			c.hintAtParts(args)
		}
		return c.printVersion(version, err)
	})
}

// delFlags are the flags of del.
type delFlags struct {
	writeFlags
	prefix        string
	whole, dryRun bool
}

func (o *delFlags) define(fs *pflag.FlagSet) {
	o.defineCondition(fs)
	fs.BoolVar(&o.whole, "range", false, "atomically delete all keys of PRIMARY")
	keyFlag(fs, &o.prefix, "prefix", "with --range, delete only secondaries with this `prefix`")
	fs.BoolVar(&o.dryRun, "dry-run", false, "with --range, count the keys without deleting them")
}

func (o *delFlags) run(ctx context.Context, c *call, args []string) error {
	opts, err := o.options()
	if err != nil {
		return err
	}
	switch {
	case !o.whole && (o.prefix != "" || o.dryRun):
		return usagef("--prefix and --dry-run require --range")
	case o.whole && len(args) > 1:
		return usagef("--range takes only a PRIMARY; use --prefix to select secondaries")
	case o.dryRun && o.ifVersion != "":
		return usagef("--if-version cannot be used with --range")
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		if o.whole {
			return o.deleteRange(ctx, c, cl, args[0], opts)
		}
		version, err := cl.Delete(ctx, keyOf(args), opts...)
		if err == nil && version == 0 {
			c.hintAtParts(args)
		}
		return c.printVersion(version, err)
	})
}

func (c *call) printVersion(v cache.Version, err error) error {
	if err != nil {
		return err
	}
	c.applied = true
	surviveBrokenPipe()
	return c.say(map[string]cache.Version{"version": v}, "%d\n", v)
}

// printItems writes a table. Values that are no text are quoted, so that none can change the terminal.
func (c *call) printItems(items []cache.Item, withVersion bool) error {
	answer := make([]itemJSON, len(items))
	for i := range items {
		answer[i] = toJSON(items[i])
	}
	columns := []string{"PRIMARY", "SECONDARY", "VALUE"}
	if withVersion {
		columns = append(columns, "VERSION", "EXPIRES")
	}
	return c.table(answer, columns, func(row func(...any)) {
		for _, item := range items {
			value, expires := printable(string(item.Value)), "-"
			if !item.Exists() {
				value = "(none)"
			}
			if !item.ExpiresAt.IsZero() {
				expires = timetext.Format(item.ExpiresAt)
			}
			cells := []any{keyWord(item.Key.Primary), keyWord(item.Key.Secondary), value, item.Version, expires}
			row(cells[:len(columns)]...)
		}
	})
}

// shownBytes is how much of a value a table shows.
const shownBytes = 200

func printable(s string) string {
	more := ""
	if len(s) > shownBytes {
		s, more = s[:shownBytes], "..."
	}
	if quoted := strconv.Quote(s); quoted != `"`+s+`"` {
		return quoted + more
	}
	return s + more
}

func scanRange(args []string, prefix string) cache.Range {
	if len(args) == 1 {
		return cache.Primary(args[0]).Prefix(prefix)
	}
	return cache.PrimaryPrefix(prefix)
}

// scanFlags are the flags of scan.
type scanFlags struct {
	readFlags
	prefix            string
	limit             int
	keysOnly, reverse bool
}

func (o *scanFlags) define(fs *pflag.FlagSet) {
	o.readFlags.define(fs)
	prefixFlag(fs, &o.prefix)
	limitFlag(fs, &o.limit, 100, "maximum `number` of items; 0 lists all")
	fs.BoolVar(&o.keysOnly, "keys-only", false, "omit the values")
	fs.BoolVar(&o.reverse, "reverse", false, "list in descending order")
}

func (o *scanFlags) run(ctx context.Context, c *call, args []string) error {
	opts := readOptions(o.stale)
	if o.limit > 0 {
		opts = append(opts, cache.Limit(o.limit))
	}
	if o.keysOnly {
		opts = append(opts, cache.KeysOnly())
	}
	if o.reverse {
		opts = append(opts, cache.Reverse())
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		var items []cache.Item
		for item, err := range cl.RangeScan(ctx, scanRange(args, o.prefix), opts...) {
			if err != nil {
				return err
			}
			items = append(items, item)
		}
		if len(items) == o.limit && o.limit > 0 {
			_, _ = fmt.Fprintf(c.errors, "more items may exist; use --limit 0 to list all\n")
		}
		return c.printItems(items, o.withVersion)
	})
}

func (o *readFlags) mget(ctx context.Context, c *call, args []string) error {
	if len(args)%2 != 0 {
		return usagef("expected PRIMARY SECONDARY pairs, but %q has no secondary (pass \"\" for an empty one)", args[len(args)-1])
	}
	var keys []cache.Key
	for pair := range slices.Chunk(args, 2) {
		keys = append(keys, keyOf(pair))
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		items, err := cl.MultiGet(ctx, keys, readOptions(o.stale)...)
		if err != nil {
			return err
		}
		missing := slices.ContainsFunc(items, func(i cache.Item) bool { return !i.Exists() })
		return yesOrNo(!missing, c.printItems(items, o.withVersion))
	})
}

func mput(ctx context.Context, c *call, args []string) error {
	if len(args)%3 != 0 {
		return usagef("expected PRIMARY SECONDARY VALUE triples, with %s left over", plural(len(args)%3, "argument"))
	}
	var ops []cache.Op
	for three := range slices.Chunk(args, 3) {
		ops = append(ops, cache.PutOp(keyOf(three[:2]), []byte(three[2])))
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		results, err := cl.MultiPut(ctx, ops)
		if err != nil {
			return err
		}
		return c.printVersion(results[0].Version, nil) // all have the same
	})
}

// bigFlags are the flags of big.
type bigFlags struct {
	top int
}

func (o *bigFlags) define(fs *pflag.FlagSet) {
	fs.IntVar(&o.top, "top", 20, "`number` of values")
}

// run reads everything and keeps the largest.
func (o *bigFlags) run(ctx context.Context, c *call, _ []string) error {
	type size struct {
		Key cache.Key `json:"key"`
		keyParts
		Bytes int `json:"bytes"`
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		var all []size
		largest := func() {
			slices.SortFunc(all, func(a, b size) int { return cmp.Compare(b.Bytes, a.Bytes) })
			all = all[:min(len(all), max(o.top, 0))]
		}
		done := c.working("scanning all values")
		for item, err := range cl.RangeScan(ctx, cache.All(), cache.Stale(maxStale)) {
			if err != nil {
				done()
				return err
			}
			if all = append(all, size{item.Key, partsOf(item.Key), len(item.Value)}); len(all) > 2*o.top+1000 {
				largest()
			}
		}
		done()
		largest()
		return c.table(append([]size{}, all...), []string{"SIZE", "PRIMARY", "SECONDARY"}, func(row func(...any)) {
			for _, s := range all {
				row(bytesText(int64(s.Bytes)), keyWord(s.Key.Primary), keyWord(s.Key.Secondary))
			}
		})
	})
}
