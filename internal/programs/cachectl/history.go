package cachectl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	bigint "math/big"
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
)

// historyPageRows is how many rows are aligned together, and so held in memory.
const historyPageRows = 1000

// historyFlags are the flags of history.
type historyFlags struct {
	from        string
	to          string
	prefix      string
	lineage     string
	s3          s3Flags
	keys        keyFlags
	unencrypted bool
}

func historyCommand() command {
	var own historyFlags
	return command{
		name: "history", args: "URL PRIMARY [SECONDARY]", minArgs: 2, maxArgs: 3, longRunning: true, run: own.run,
		short: "Show the past values of a key from an archive",
		details: "Prints the items at --from, and each change up to --to. Without SECONDARY, it covers all keys of PRIMARY.\n" +
			"With --json, each line is an object, and one of kind \"current\" follows the initial items.\n" +
			"Exits with 1 if no such key existed in the period.\n\n" +
			"Runs locally, without a server. URL is s3://bucket/prefix or file:///path.",
		example: "history s3://bank/prod account-ann balance --from 2027-01-31T10:00:00Z --key-file master.key\n" +
			"history file:///mnt/archive account-ann --json",
		flags: func(fs *pflag.FlagSet) {
			own.s3.define(fs)
			nonEmptyFlag(fs, &own.from, "from", "start at this `point`, an RFC 3339 time with a zone or a version (default: the earliest)")
			nonEmptyFlag(fs, &own.to, "to", "end at this `point` (default: the latest)")
			keyFlag(fs, &own.prefix, "prefix", "only secondaries with this `prefix`")
			nonEmptyFlag(fs, &own.lineage, "lineage", "`ID` of the lineage, if the archive has several")
			own.keys.define(fs, "comma-separated key `files` of an encrypted archive")
			fs.BoolVar(&own.unencrypted, "unencrypted", false, "with --key-file, also accept unencrypted archive objects")
		},
	}
}

func (h *historyFlags) run(ctx context.Context, c *call, args []string) error {
	query, err := h.query(args[1:])
	if err != nil {
		return err
	}
	if c.given["timeout"] {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	store, err := h.s3.open(c, args[0])
	if err != nil {
		return err
	}
	defer archiveurl.Close(store)
	show := c.printHistory
	if c.json {
		show = c.printHistoryJSON
	}
	found, err := show(cache.ArchiveHistory(ctx, store, query))
	if err != nil {
		return err
	}
	if !found && !c.json {
		_, _ = fmt.Fprintln(c.errors, "No such key existed in this period.")
	}
	return yesOrNo(found, nil)
}

func (h *historyFlags) query(key []string) (q cache.HistoryQuery, err error) {
	q = cache.HistoryQuery{Lineage: h.lineage, Keys: h.keys.provider(), Unencrypted: h.unencrypted}
	switch {
	case key[0] == "":
		return q, usagef("PRIMARY is empty (unset shell variable?)")
	case len(key) == 1:
		q.Range = scanRange(key, h.prefix)
	case h.prefix != "":
		return q, usagef("specify SECONDARY or --prefix, not both")
	default:
		q.Range = cache.OneKey(keyOf(key))
	}
	if q.From, err = parsePoint("from", h.from); err != nil {
		return q, err
	}
	if q.To, err = parsePoint("to", h.to); err != nil {
		return q, err
	}
	if !q.To.IsZero() && q.To.Before(q.From) {
		return q, usagef("--to is before --from")
	}
	return q, nil
}

// parsePoint parses the time or version in a flag. It returns the zero time if the flag is not set.
func parsePoint(flag, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	at, version, err := cache.ParseRestoreTarget(text)
	if err != nil {
		return at, usagef("--%s: %v", flag, errors.Unwrap(err))
	}
	if version != 0 {
		return version.Time(), nil
	}
	return at, nil
}

// changeJSON is one line of history --json.
type changeJSON struct {
	Kind string    `json:"kind"`
	Time time.Time `json:"time"`
	itemJSON
	Previous itemJSON `json:"previous,omitzero"`
	More     bool     `json:"more,omitempty"`
}

func (c *call) printHistoryJSON(changes iter.Seq2[cache.Change, error]) (found bool, _ error) {
	enc := json.NewEncoder(c.out)
	enc.SetEscapeHTML(false)
	for e, err := range changes {
		if err == nil {
			err = enc.Encode(changeJSON{Kind: e.Kind.String(), Time: e.Item.Version.Time(), itemJSON: toJSON(e.Item), Previous: toJSON(e.Previous), More: e.More})
		}
		if err != nil {
			return found, err
		}
		found = found || e.Kind != cache.EventCurrent
	}
	return found, nil
}

func (c *call) printHistory(changes iter.Seq2[cache.Change, error]) (found bool, _ error) {
	t := newTable(c.out, "TIME", "VERSION", "EVENT", "SECONDARY", "BEFORE", "AFTER", "DELTA", "EXPIRES")
	rows, initial := 0, true
	defer func() {
		if rows > 0 {
			_ = t.end() // c.out remembers the error
		}
	}()
	for e, err := range changes {
		if err != nil {
			return found, err
		}
		t.row(historyCells(&e, initial)...)
		if e.Kind == cache.EventCurrent {
			initial = false
		} else {
			found = true
		}
		rows++
		if rows%historyPageRows == 0 {
			if err := t.end(); err != nil {
				return found, err
			}
		}
	}
	return found, nil
}

func historyCells(e *cache.Change, initial bool) []any {
	kind := e.Kind.String()
	if e.Kind == cache.EventCurrent {
		kind = "start"
	} else if initial {
		kind = "initial"
	}
	_, secondary := keyCells(e.Item.Key)
	before, after, expires := "-", "-", "-"
	if e.Previous.Exists() {
		before = printable(string(e.Previous.Value))
	}
	if e.Kind == cache.EventPut {
		after = printable(string(e.Item.Value))
	}
	if !e.Item.ExpiresAt.IsZero() {
		expires = timeText(e.Item.ExpiresAt)
	}
	return []any{timeText(e.Item.Version.Time()), uint64(e.Item.Version), kind, secondary, before, after, deltaText(before, after), expires}
}

// deltaText returns the difference of two counters, which may exceed an int64, or "-" for other values.
func deltaText(before, after string) string {
	from, errBefore := strconv.ParseInt(before, 10, 64)
	to, errAfter := strconv.ParseInt(after, 10, 64)
	if errBefore != nil || errAfter != nil {
		return "-"
	}
	return fmt.Sprintf("%+d", new(bigint.Int).Sub(bigint.NewInt(to), bigint.NewInt(from)))
}
