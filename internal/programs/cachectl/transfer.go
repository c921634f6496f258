package cachectl

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/base/keytext"
	"github.com/distributedcache/cache/internal/programs/cachectl/transfer"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// ballastBytes is the size of an unused allocation that makes garbage collection less frequent. A transfer has so little
// live data that the collector would run for every batch. Unlike a higher GOGC, it does not multiply the memory of large rows.
const ballastBytes = 16 << 20

// transferFlags holds the flags of import and export.
type transferFlags struct {
	file                                  transfer.FileOptions
	delimiter, encoding, zone             string
	redisURL, redisCA, redisMatch, format string
	bom                                   bool
	consistent                            bool
	toDatabase                            int
	ifAbsent, dryRun                      bool
	prefix                                string
	suspended                             []string
}

func transferCommands() []command {
	var exporting, importing transferFlags
	return []command{{
		name: "export", args: "[PRIMARY]", maxArgs: 1, run: exporting.export, suggestFor: []string{"dump"},
		short: "Write keys to standard output as JSON Lines or CSV",
		details: "JSON Lines preserves any bytes. CSV holds only text, and a cell that looks like a formula gets a leading\n" +
			"apostrophe, which import removes. An export is a snapshot, unless you pass --consistent=false.",
		example: "export > all.jsonl\nexport --prefix user: --format csv --bom > users.csv",
		flags: func(fs *pflag.FlagSet) {
			prefixFlag(fs, &exporting.prefix)
			nonEmptyFlag(fs, &exporting.format, "format", "output `format`: jsonl (default) or csv")
			nonEmptyFlag(fs, &exporting.delimiter, "delimiter", "CSV delimiter `character`: , (default) ; | or tab")
			fs.BoolVar(&exporting.consistent, "consistent", true, "export all keys as of one moment, without blocking writes; if false, read page by page")
			fs.BoolVar(&exporting.bom, "bom", false, "start CSV with a byte order mark, which Excel needs to recognize UTF-8")
		},
	}, {
		name: "import", args: "FILE|-", maxArgs: 1, fileArgs: true, run: importing.runImport, suggestFor: []string{"load", "migrate"},
		short: "Load keys from JSON Lines, CSV or Redis",
		details: "The columns are primary, value and, optionally, secondary and expires_at. Existing keys are overwritten, and\n" +
			"the last of duplicate keys wins. Expired rows, locks and loader leases are skipped. A bad row stops the import.\n" +
			"It is safe to run the import again.\n\n" +
			"With --from, it copies strings, hashes, lists, sets, sorted sets and streams with their TTLs, and lists all other keys.",
		example: "import users.csv --dry-run\nimport - < all.jsonl\nimport customers.csv --primary-column id --value-column email\n" +
			"import --from redis://redis1:6379/0",
		flags: importing.importFlags,
	}}
}

func (t *transferFlags) importFlags(fs *pflag.FlagSet) {
	fs.BoolVar(&t.dryRun, "dry-run", false, "check the input without contacting a cache server")
	fs.BoolVar(&t.ifAbsent, "if-absent", false, "keep existing keys instead of overwriting them")
	fs.StringArrayVar(&t.suspended, "suspend-indexes", nil, "suspend the indexes of this `table` first, so that its rows can be imported; repeatable")
	nonEmptyFlag(fs, &t.format, "format", "input `format`: jsonl or csv (default: detected)")
	nonEmptyFlag(fs, &t.delimiter, "delimiter", "CSV delimiter `character`: , ; | or tab (default: detected)")
	nonEmptyFlag(fs, &t.encoding, "encoding", "`name` of the encoding, such as gb18030 (default: UTF-8 or UTF-16)")
	nonEmptyFlag(fs, &t.zone, "timezone", "time `zone` of expiry times that have none, such as UTC, Local or Asia/Shanghai")
	nonEmptyFlag(fs, &t.file.Primary, "primary-column", "`name` of the column with the primary")
	nonEmptyFlag(fs, &t.file.Secondary, "secondary-column", "`name` of the column with the secondary")
	nonEmptyFlag(fs, &t.file.Value, "value-column", "`name` of the column with the value")
	nonEmptyFlag(fs, &t.file.ExpiresAt, "expires-column", "`name` of the column with the expiry time")
	fs.BoolVar(&t.file.IgnoreUnknown, "ignore-unknown", false, "ignore other columns; implied by the column flags")
	// A plain string cannot fail to parse, so pflag never quotes the password in an error.
	fs.StringVar(&t.redisURL, "from", "", "redis:// or rediss:// `URL` to copy from; the password may be in $REDISCLI_AUTH")
	fs.IntVar(&t.toDatabase, "to-db", 0, "`number` of the Redis database to copy into, from 0 to 15")
	pathFlag(fs, &t.redisCA, "from-ca", "", "CA certificate `file` of a rediss:// server")
	nonEmptyFlag(fs, &t.redisMatch, "match", "copy only the Redis keys that match this `pattern`, such as 'session:*'")
}

// parse converts the flags that describe a file into t.file.
func (t *transferFlags) parse() (err error) {
	o := &t.file
	if o.Format = strings.ToLower(t.format); o.Format != "" && o.Format != transfer.JSONL && o.Format != transfer.CSV {
		return usagef("--format %q: expected jsonl or csv", t.format)
	}
	delimiters := map[string]byte{",": ',', ";": ';', "|": '|', "tab": '\t', `\t`: '\t', "\t": '\t'}
	if o.Delimiter = delimiters[t.delimiter]; o.Delimiter == 0 && t.delimiter != "" {
		return usagef("--delimiter %q: expected , ; | or tab", t.delimiter)
	}
	if t.encoding != "" {
		if o.Encoding, err = transfer.LookupEncoding(t.encoding); err != nil {
			return usagef("--encoding %q: %v", t.encoding, err)
		}
	}
	if t.zone != "" {
		if o.Zone, err = time.LoadLocation(t.zone); err != nil {
			return usagef("--timezone %q: expected UTC, Local or a name such as Asia/Shanghai", t.zone)
		}
	}
	return nil
}

func (t *transferFlags) export(ctx context.Context, c *call, args []string) error {
	if err := t.parse(); err != nil {
		return err
	}
	switch csv := t.file.Format == transfer.CSV; {
	case !csv && (t.bom || t.delimiter != ""):
		return usagef("--bom and --delimiter require --format csv")
	case len(args) == 1 && args[0] == "":
		return usagef("PRIMARY is empty (unset shell variable?); omit it to export all keys")
	}
	defer runtime.KeepAlive(make([]byte, ballastBytes))
	bar, rows := newProgressBar(c.errors, !c.out.terminal), 0
	err := c.withClient(ctx, func(ctx context.Context, cl *client.Client) (err error) {
		defer bar.clear()
		options := transfer.ExportOptions{Format: t.file.Format, Delimiter: t.file.Delimiter, BOM: t.bom}
		items := transfer.WholeCollections(cl.RangeScan(ctx, scanRange(args, t.prefix)), &transfer.Rereader{
			Get:      func(key client.Key) (client.Item, error) { return cl.Get(ctx, key) },
			Snapshot: func(primary string) transfer.Items { return c.snapshotItems(ctx, client.Primary(primary)) },
		})
		if t.consistent {
			items = transfer.WholeCollections(withPagingAdvice(c.snapshotItems(ctx, scanRange(args, t.prefix))), nil)
		}
		rows, err = transfer.Export(c.out, counted(items, bar), options)
		return err
	})
	if err != nil {
		return failed(describe(err).Code, nil, "%s\nthe export is incomplete: %s written", describe(err).Message, plural(rows, "row"))
	}
	if !c.json {
		_, _ = fmt.Fprintf(c.errors, "exported %s\n", plural(rows, "row"))
	}
	return nil
}

// counted advances a bar for each row.
func counted[T any](rows iter.Seq2[T, error], bar *progressBar) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for row, err := range rows {
			if bar.addRow(); !yield(row, err) {
				return
			}
		}
	}
}

// importRun is the state and the result of one import.
type importRun struct {
	transfer.Counts
	Skipped int  `json:"skipped"` // Redis keys that cannot be copied
	DryRun  bool `json:"dry_run"`

	ifAbsent  bool
	toSuspend []string // tables
	suspended []string
	call      *call
	bar       *progressBar
}

func (t *transferFlags) runImport(ctx context.Context, c *call, args []string) error {
	fromRedis := c.given["from"]
	if fromRedis == (len(args) == 1) || !fromRedis && strings.Contains(args[0], "://") {
		return usagef("expected either a FILE, - for standard input, or --from redis://HOST")
	}
	others, source := []string{"from-ca", "match", "to-db"}, "a file"
	if fromRedis {
		source, others = "Redis", []string{
			"format", "delimiter", "encoding", "timezone", "primary-column", "secondary-column", "value-column", "expires-column", "ignore-unknown",
		}
	}
	for _, name := range others {
		if c.given[name] {
			return usagef("--%s does not apply to an import from %s", name, source)
		}
	}
	if slices.Contains(t.suspended, "") {
		return usagef("--suspend-indexes is empty (unset shell variable?)")
	}
	r := &importRun{DryRun: t.dryRun, ifAbsent: t.ifAbsent, toSuspend: t.suspended, call: c, bar: newProgressBar(c.errors, true)}
	if fromRedis {
		return r.fromRedis(ctx, t)
	}
	if err := t.parse(); err != nil {
		return err
	}
	in := c.in
	if args[0] != "-" {
		f, err := os.Open(args[0])
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	}
	if f, ok := in.(*os.File); ok {
		if stat, err := f.Stat(); err == nil && stat.Mode().IsRegular() {
			r.bar.total = stat.Size()
		}
	}
	t.file.Warn = r.warn
	supported := r.collectionCheck(ctx, func(error) {})
	return r.run(ctx, transfer.JoinCollections(transfer.ReadFile(progressReader{in, r.bar}, t.file), supported))
}

// The cluster formats from which servers read lists, sets and sorted sets, and streams.
const (
	collectionsFormat = 5
	streamsFormat     = 8
)

var errNoCollections = errors.New("need a finalized upgrade")

// collectionCheck returns a function that reports whether all servers can read a kind of Redis collection. It asks them once
// for each format, and passes an errNoCollections to refused.
func (r *importRun) collectionCheck(ctx context.Context, refused func(error)) func(collection.Kind) error {
	once := func(what string, format int) func() error {
		return sync.OnceValue(func() error {
			err := r.checkFormat(ctx, what, format)
			if errors.Is(err, errNoCollections) {
				refused(err)
			}
			return err
		})
	}
	streams, others := once("streams", streamsFormat), once("lists, sets and sorted sets", collectionsFormat)
	return func(kind collection.Kind) error {
		if kind == collection.Stream {
			return streams()
		}
		return others()
	}
}

// checkFormat returns an error unless the cluster uses the format that some collections need. It wraps errNoCollections if
// trying again cannot help.
func (r *importRun) checkFormat(ctx context.Context, what string, format int) error {
	if r.DryRun {
		return nil
	}
	status, _, err := ask[cache.UpgradeStatus](ctx, r.call, http.MethodGet, "/api/cluster/upgrade", nil)
	switch {
	case err == nil && status.Format >= format:
		return nil
	case err == nil || describe(err).Code == "no_route":
		return fmt.Errorf("%s %w; upgrade all nodes and run 'cachectl upgrade finalize'", what, errNoCollections)
	case describe(err).Code == "permission_denied":
		return fmt.Errorf("%s %w, and checking that needs the monitor permission", what, errNoCollections)
	}
	return err
}

func (r *importRun) fromRedis(ctx context.Context, t *transferFlags) error {
	address, err := transfer.ParseRedisURL(t.redisURL)
	if err != nil {
		return usagef("--from: %v", err)
	}
	if t.toDatabase < 0 || t.toDatabase >= transfer.Databases {
		return usagef("--to-db %d: expected a number from 0 to %d", t.toDatabase, transfer.Databases-1)
	}
	if db := address.Database(); db != 0 && !r.call.given["to-db"] {
		r.warn(fmt.Sprintf("copying database %d into database 0; pass --to-db to choose another", db))
	}
	o := transfer.RedisOptions{
		Match: t.redisMatch, Timeout: r.call.timeout, Warn: r.warn,
		Progress: func(keys, total int64) { r.bar.done, r.bar.total = keys, total },
		Skip: func(key, kind string) {
			r.Skipped++
			r.warn(fmt.Sprintf("skipped %s %s", kind, keytext.Quote(key)))
		},
	}
	supported := r.collectionCheck(ctx, func(err error) { r.warn(err.Error()) })
	o.Collections = func(kind collection.Kind) (bool, error) {
		err := supported(kind)
		if errors.Is(err, errNoCollections) {
			return false, nil
		}
		return true, err
	}
	o.Password, _ = r.call.env("REDISCLI_AUTH")
	if t.redisCA != "" {
		if !strings.HasPrefix(t.redisURL, "rediss:") {
			return usagef("--from-ca requires a rediss:// URL")
		}
		pem, err := os.ReadFile(t.redisCA)
		if err != nil {
			return fmt.Errorf("reading the CA certificate: %w", err)
		}
		o.TLS = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
		if !o.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return usagef("--from-ca %s contains no PEM certificate", t.redisCA)
		}
	}
	return r.run(ctx, transfer.IntoDatabase(transfer.ReadRedis(ctx, address, o), t.toDatabase))
}

func (r *importRun) warn(message string) {
	r.bar.clear()
	if r.call.json {
		_ = json.NewEncoder(r.call.errors).Encode(map[string]string{"warning": message}) // errors of stderr cannot be reported
		return
	}
	_, _ = fmt.Fprintf(r.call.errors, "warning: %s\n", message)
}

// run imports rows and prints the result.
func (r *importRun) run(ctx context.Context, rows iter.Seq2[transfer.Row, error]) (err error) {
	defer runtime.KeepAlive(make([]byte, ballastBytes))
	c, load := r.call, transfer.Import
	if r.ifAbsent {
		load = transfer.ImportAbsent
	}
	if rows = counted(rows, r.bar); r.DryRun {
		r.Counts, err = load(ctx, nil, rows)
	} else {
		err = c.withClient(ctx, func(ctx context.Context, cl *client.Client) (err error) {
			r.Counts, err = load(ctx, cl, r.afterSuspension(ctx, rows))
			return err
		})
	}
	r.bar.clear()
	for _, table := range r.suspended {
		r.warn(fmt.Sprintf("the indexes of table %q are suspended, and its lookups fail until its program calls Build", table))
	}
	if err != nil {
		return r.failure(err)
	}
	if !r.DryRun {
		c.applied = true
		surviveBrokenPipe()
	}
	if r.Approximate {
		r.warn("the input has too many unsorted keys to count every duplicate")
	}
	return c.say(r, "%s\n", r.summary())
}

// afterSuspension suspends the indexes before it yields the first row. Input that is empty or cannot be read suspends nothing.
func (r *importRun) afterSuspension(ctx context.Context, rows iter.Seq2[transfer.Row, error]) iter.Seq2[transfer.Row, error] {
	return func(yield func(transfer.Row, error) bool) {
		for row, err := range rows {
			for err == nil && len(r.suspended) < len(r.toSuspend) {
				table := r.toSuspend[len(r.suspended)]
				_, _, err = work[any](ctx, r.call, "suspending the indexes", http.MethodPost, tablesPath+"/suspend", map[string]string{"table": table})
				if err == nil {
					r.suspended = append(r.suspended, table)
				}
			}
			if !yield(row, err) {
				return
			}
		}
	}
}

// summary describes a complete import, and accounts for every row that added no key.
func (r *importRun) summary() string {
	verb, written := "imported", "written"
	if r.DryRun {
		verb, written = "would import", "to write"
	}
	var others []string
	if r.Duplicates > 0 {
		others = append(others, plural(r.Duplicates, "duplicate"))
	}
	if r.Expired > 0 {
		others = append(others, fmt.Sprintf("%d already expired", r.Expired))
	}
	if r.Existing > 0 {
		others = append(others, fmt.Sprintf("%d already present", r.Existing))
	}
	if r.Internal > 0 {
		others = append(others, plural(r.Internal, "internal key"))
	}
	summary := verb + " " + plural(r.Rows, "row")
	if len(others) > 0 {
		summary += fmt.Sprintf(" (%s): %s %s", strings.Join(others, ", "), plural(r.Written, "key"), written)
	}
	if r.Skipped > 0 {
		summary += fmt.Sprintf(", skipping %s of other types", plural(r.Skipped, "key"))
	}
	return summary
}

// failure adds the number of rows written to err. It drops the cause, whose advice against repeating a write does not apply.
func (r *importRun) failure(err error) error {
	f := *describe(err)
	f.cause, f.Rows = nil, &r.Rows
	if input, ok := errors.AsType[*transfer.InputError](err); ok {
		if f.Line = input.Line; f.Code == "failed" {
			f.Code = "invalid"
		}
	}
	if errors.Is(err, cache.ErrSchemaMismatch) {
		f.Message += "\nto import rows of an indexed table, pass --suspend-indexes TABLE, and call Build afterward"
	}
	if r.DryRun {
		f.Rows = new(0)
		f.Message += "\ndry run: nothing written, " + plural(r.Rows, "row") + " checked"
	} else {
		f.Message += "\n" + plural(r.Rows, "row") + " written; it is safe to run the import again"
	}
	return &f
}
