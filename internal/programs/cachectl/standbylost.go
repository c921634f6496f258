package cachectl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
)

// shownKeys is how many keys of a transaction the table shows.
const shownKeys = 3

// lostJSON is one line of standby lost --json.
type lostJSON struct {
	Lineage   string           `json:"lineage"`
	Version   cache.Version    `json:"version"`
	Time      time.Time        `json:"time"`
	RequestID cache.RequestID  `json:"request_id,omitzero"`
	Applied   bool             `json:"applied"`
	Changes   []lostChangeJSON `json:"changes"`
}

type lostChangeJSON struct {
	Kind string `json:"kind"`
	itemJSON
	End itemJSON `json:"end,omitzero"` // of a range deletion
}

// lost lists the transactions that a failover has discarded. It exits with 1 unless all have been applied again.
func (s *standbyFlags) lost(ctx context.Context, c *call, urls []string) error {
	if c.given["timeout"] {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	var stores [2]cache.ObjectStore
	for i, url := range urls {
		store, err := s.s3.open(c, url)
		if err != nil {
			return err
		}
		defer archiveurl.Close(store)
		stores[i] = store
		s.s3.Endpoint = cmp.Or(s.secondEndpoint, s.s3.Endpoint)
	}
	show, end := c.lostPrinter()
	var all, applied int
	for t, err := range cache.LostTransactions(ctx, cache.LostQuery{Archive: stores[0], Other: stores[1], Keys: s.keys.provider()}) {
		if errors.Is(err, cache.ErrIndeterminate) {
			printErr := end(all, applied, false)
			c.printError(failed("incomplete", nil, "%v", errors.Unwrap(err)))
			return yesOrNo(false, printErr)
		}
		if err == nil {
			err = show(&t)
		}
		if err != nil {
			return err
		}
		all++
		if t.Applied {
			applied++
		}
	}
	return yesOrNo(applied == all, end(all, applied, true))
}

// lostPrinter returns the functions that print a transaction, and the totals.
func (c *call) lostPrinter() (show func(*cache.LostTransaction) error, end func(all, applied int, complete bool) error) {
	if c.json {
		enc := json.NewEncoder(c.out)
		enc.SetEscapeHTML(false)
		return func(t *cache.LostTransaction) error { return enc.Encode(toLostJSON(t)) }, func(int, int, bool) error { return nil }
	}
	table, rows := newTable(c.out, "TIME", "VERSION", "REQUEST ID", "APPLIED", "KEYS"), 0
	show = func(t *cache.LostTransaction) error {
		table.row(lostCells(t)...)
		rows++
		if rows%historyPageRows == 0 {
			return table.end()
		}
		return nil
	}
	return show, func(all, applied int, complete bool) error {
		if rows > 0 {
			_ = table.end() // c.out remembers the error
		}
		if complete {
			c.printf("%s lost, %d applied again\n", plural(all, "transaction"), applied)
		} else {
			c.printf("cannot tell whether this is all: %s found, %d applied again\n", plural(all, "transaction"), applied)
		}
		return c.out.err
	}
}

func toLostJSON(t *cache.LostTransaction) lostJSON {
	out := lostJSON{Lineage: t.Lineage, Version: t.Version, Time: t.Version.Time(), RequestID: t.RequestID, Applied: t.Applied, Changes: []lostChangeJSON{}}
	for _, e := range t.Changes {
		out.Changes = append(out.Changes, lostChangeJSON{Kind: e.Kind.String(), itemJSON: toJSON(e.Item), End: toJSON(cache.Item{Key: e.End})})
	}
	return out
}

func lostCells(t *cache.LostTransaction) []any {
	id, applied := "-", "-"
	if !t.RequestID.IsZero() {
		id, applied = t.RequestID.String(), map[bool]string{true: "yes", false: "no"}[t.Applied]
	}
	var keys []string
	for _, e := range t.Changes[:min(len(t.Changes), shownKeys)] {
		primary, secondary := keyCells(e.Item.Key)
		keys = append(keys, fmt.Sprint(primary, " ", secondary))
	}
	if more := len(t.Changes) - shownKeys; more > 0 {
		keys = append(keys, fmt.Sprintf("and %d more", more))
	}
	return []any{timeText(t.Version.Time()), uint64(t.Version), id, applied, strings.Join(keys, ", ")}
}
