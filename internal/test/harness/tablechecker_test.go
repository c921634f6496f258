package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/indexes"
)

// tableChecker compares an indexed table with its model, while clients of an old and a new program use it.
type tableChecker struct {
	violation func(format string, args ...any)
	// faults returns the defects of the tables on a node. It may be nil.
	faults func(*cache.Cache) indexes.Faults
	// alone allows deletions that reach beyond the table.
	alone bool

	chores   choreChecker
	serials  atomic.Int64
	refused  sync.Map // the serials of writes that were not applied
	programs sync.Map // *ticketPrograms by *cache.Cache

	mu   sync.Mutex
	seen map[string]int // how often each situation has come up
}

// ticketPrograms is the tables of both programs on one node. They last as long as the node, so that they can cache too much.
type ticketPrograms struct {
	cache *cache.Cache
	old   *cache.IndexedTable[ticket]
	new   *cache.IndexedTable[ticket]
}

func (k *tableChecker) programsOn(c *cache.Cache) *ticketPrograms {
	if p, ok := k.programs.Load(*c); ok {
		return p.(*ticketPrograms)
	}
	open := func(isNew bool) *cache.IndexedTable[ticket] {
		table, err := cache.NewIndexedTable(c, ticketSchema(isNew))
		if err != nil {
			panic(err)
		}
		if k.faults != nil {
			injectFaults(table, k.faults(c))
		}
		return table
	}
	p, _ := k.programs.LoadOrStore(*c, &ticketPrograms{cache: c, old: open(false), new: open(true)})
	return p.(*ticketPrograms)
}

func injectFaults[T any](table *cache.IndexedTable[T], faults indexes.Faults) {
	inner := reflect.ValueOf(table).Elem().FieldByName("indexes")
	(*indexes.Table[T])(inner.UnsafePointer()).Faults = faults
}

func (k *tableChecker) saw(situation string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.seen == nil {
		k.seen = map[string]int{}
	}
	k.seen[situation]++
}

// unseen returns those of some situations that have not come up.
func (k *tableChecker) unseen(situations ...string) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.DeleteFunc(situations, func(s string) bool { return k.seen[s] > 0 })
}

// scan reads the rows without the indexed table.
func (k *tableChecker) scan(tx *cache.Tx) (rows ticketRows, _ error) {
	for item, err := range tx.RangeScan(cache.PrimaryPrefix(ticketPrefix)) {
		if err != nil {
			return nil, err
		}
		if item.Key.Secondary == "note" {
			continue
		}
		value, err := cache.StrictJSON[ticket]().Decode(item.Value)
		if err != nil {
			return nil, err
		}
		if _, refused := k.refused.Load(value.Serial); refused {
			k.violation("row %v is from a write that was refused", item.Key)
		}
		rows = append(rows, cache.Entry[ticket]{Key: item.Key, Value: value, Version: item.Version, ExpiresAt: item.ExpiresAt})
	}
	return rows, nil
}

func (k *tableChecker) scanNow(ctx context.Context, c *cache.Cache) (rows ticketRows, err error) {
	err = c.View(ctx, func(tx *cache.Tx) (err error) {
		rows, err = k.scan(tx)
		return err
	})
	return rows, err
}

// findings are the violations and situations of one run of a transaction. They count only if that run does.
type findings []func()

func (k *tableChecker) suspect(f *findings, format string, args ...any) {
	*f = append(*f, func() { k.violation(format, args...) })
}

func (k *tableChecker) note(f *findings, situation string) {
	*f = append(*f, func() { k.saw(situation) })
}

func (f findings) report() {
	for _, report := range f {
		report()
	}
}

// read is one action of a reader.
func (k *tableChecker) read(ctx context.Context, rng *rand.Rand, c *cache.Cache) error {
	return oneOf(rng, k.compareSnapshot, k.comparePages, k.compareLookups)(ctx, rng, k.programsOn(c))
}

// compareSnapshot compares lookups with a scan of the same snapshot.
func (k *tableChecker) compareSnapshot(ctx context.Context, rng *rand.Rand, p *ticketPrograms) error {
	var f findings
	var opts []cache.TxOption
	if rng.IntN(8) == 0 {
		opts = append(opts, cache.Pinned())
	}
	err := p.cache.View(ctx, func(tx *cache.Tx) error {
		f = nil
		rows, err := k.scan(tx)
		for _, index := range uniqueTicketIndexes() {
			if err == nil {
				err = k.compareUnique(&f, rng, p.new.In(tx), index, rows)
			}
		}
		for i := 0; i < 4 && err == nil; i++ {
			err = k.compareOrdered(&f, rng, p.new.In(tx), rows)
		}
		if err == nil {
			err = k.compareMerged(&f, rng, p.new.In(tx), rows)
		}
		return err
	}, opts...)
	if err == nil {
		f.report()
	}
	return err
}

func (k *tableChecker) compareUnique(f *findings, rng *rand.Rand, table *cache.IndexedTable[ticket], index cache.UniqueIndex[ticket], rows ticketRows) error {
	for range 12 {
		value := someTicketValue(rng)
		got, err := table.Lookup(context.Background(), index, value)
		if errors.Is(err, cache.ErrIndexNotReady) {
			k.note(f, "index not ready")
			return nil
		}
		if err != nil && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
		var want cache.Entry[ticket]
		if holders := rows.with(index, value); len(holders) > 0 {
			want = holders[0]
			k.note(f, "found by "+index.Name)
		}
		if !reflect.DeepEqual(got, want) {
			k.suspect(f, "a lookup of %s in index %s returns %v, but a scan has %v", value, index.Name, got.Key, want.Key)
		}
	}
	for _, row := range rows {
		if rows.collides(index, row.Key, row.Value) {
			k.suspect(f, "row %v shares a value in the ready index %s", row.Key, index.Name)
		}
	}
	return nil
}

func (k *tableChecker) compareOrdered(f *findings, rng *rand.Rand, table *cache.IndexedTable[ticket], rows ticketRows) error {
	q, limit := someTicketQuery(rng), oneOf(rng, 0, 0, 1, 5)
	var got []hit
	for m, err := range table.Find(context.Background(), q.index, q.keys, q.options(cache.Limit(limit))...) {
		if errors.Is(err, cache.ErrIndexNotReady) {
			return nil
		}
		if err != nil {
			return err
		}
		got = append(got, hitOf(m))
	}
	want := rows.find(q)
	if limit > 0 {
		want = want[:min(limit, len(want))]
	}
	if len(want) > 0 {
		k.note(f, "found by "+q.index.Name)
	}
	if !slices.Equal(got, want) {
		k.suspect(f, "at %d, a search for %v with limit %d differs from a scan. Only the search has %v, and only the scan %v",
			time.Now().UnixMicro(), q, limit, hitsOnlyIn(got, want), hitsOnlyIn(want, got))
	}
	return nil
}

// compareMerged compares Count and FindAny with the rows. It follows the cursors of small pages.
func (k *tableChecker) compareMerged(f *findings, rng *rand.Rand, table *cache.IndexedTable[ticket], rows ticketRows) error {
	ctx, q, limit := context.Background(), someTicketQuery(rng), 1+rng.IntN(20)
	count, err := table.Count(ctx, q.index, q.keys)
	if errors.Is(err, cache.ErrIndexNotReady) {
		return nil
	}
	if err != nil {
		return err
	}
	if want := len(rows.find(q)); count != int64(want) {
		k.suspect(f, "the count of %v is %d, but a scan has %d", q, count, want)
	}
	ranges := someDisjointRanges(rng, q)
	var got []hit
	for cursor, before := "", -1; len(got) > before; {
		before = len(got)
		for m, err := range table.FindAny(ctx, q.index, ranges, q.options(cache.Limit(limit), cache.From(cursor))...) {
			if err != nil {
				return err
			}
			got, cursor = append(got, hitOf(m)), m.Cursor()
		}
	}
	if want := rows.findAny(q, ranges); !slices.Equal(got, want) {
		k.suspect(f, "a search in %v yields %v, but a scan has %v", ranges, got, want)
	} else if len(got) > limit {
		k.note(f, "ranges merged")
	}
	return nil
}

// between calls read between two scans, and returns the rows that have not changed meanwhile.
func (k *tableChecker) between(ctx context.Context, c *cache.Cache, read func() error) (ticketRows, error) {
	before, err := k.scanNow(ctx, c)
	if err == nil {
		err = read()
	}
	if err != nil {
		return nil, err
	}
	after, err := k.scanNow(ctx, c)
	return before.unchangedIn(after), err
}

// comparePages follows cursors outside a transaction. All matches must be in order, and include the rows that have not changed.
func (k *tableChecker) comparePages(ctx context.Context, rng *rand.Rand, p *ticketPrograms) error {
	q, limit := someTicketQuery(rng), 1+rng.IntN(8)
	var got []hit
	stable, err := k.between(ctx, p.cache, func() error {
		for cursor, full := "", true; full; {
			count := 0
			for m, err := range p.new.Find(ctx, q.index, q.keys, q.options(cache.Limit(limit), cache.From(cursor))...) {
				if err != nil {
					return err
				}
				if !slices.Contains(ticketRows{m.Entry}.find(q), hitOf(m)) {
					k.violation("a search for %v yields row %v, which does not match", q, m.Key)
				}
				got = append(got, hitOf(m))
				cursor = m.Cursor()
				count++
			}
			full = count == limit
		}
		return nil
	})
	rebuilt := errors.Is(err, cache.ErrInvalid) && strings.Contains(err.Error(), "rebuilt")
	if rebuilt || errors.Is(err, cache.ErrIndexNotReady) {
		return nil
	}
	if err != nil {
		return err
	}
	for i := 1; i < len(got); i++ {
		if q.compare(got[i-1], got[i]) >= 0 {
			k.violation("pages for %v are out of order: %v", q, got)
		}
	}
	for _, want := range stable.find(q) {
		if !slices.Contains(got, want) {
			k.violation("pages for %v lack the unchanged row %v", q, want.row)
		}
	}
	if len(got) > limit {
		k.saw("several pages")
	}
	return nil
}

// compareLookups is comparePages for a unique index.
func (k *tableChecker) compareLookups(ctx context.Context, rng *rand.Rand, p *ticketPrograms) error {
	index, got := oneOf(rng, uniqueTicketIndexes()...), map[string]cache.Key{}
	stable, err := k.between(ctx, p.cache, func() error {
		for range 8 {
			value := someTicketValue(rng)
			row, err := p.new.Lookup(ctx, index, value)
			if err != nil && !errors.Is(err, cache.ErrNotFound) {
				return err
			}
			if err == nil && !slices.Contains(index.Values(row.Value), value) {
				k.violation("a lookup of %s returns row %v, which does not have it", value, row.Key)
			}
			got[value] = row.Key
		}
		return nil
	})
	if errors.Is(err, cache.ErrIndexNotReady) {
		return nil
	}
	if err != nil {
		return err
	}
	for value, key := range got {
		for _, want := range stable.with(index, value) {
			if key != want.Key {
				k.violation("a lookup of %s returns %v instead of the unchanged row %v", value, key, want.Key)
			}
		}
	}
	return nil
}

// checkIdle builds all indexes of a table that nobody uses, and requires that a repair leaves exactly the model's entries.
func (k *tableChecker) checkIdle(ctx context.Context, rng *rand.Rand, c *cache.Cache) error {
	p := k.programsOn(c)
	for _, index := range []string{"ref", "due", "email", "tag"} {
		if err := k.finishDrop(ctx, p, index); err != nil {
			return err
		}
	}
	if err := k.buildAndRepair(ctx, p); err != nil {
		return err
	}
	var rows ticketRows
	var stored int64
	err := c.View(ctx, func(tx *cache.Tx) (err error) {
		stored = 0
		for _, err := range tx.RangeScan(cache.PrimaryPrefix(cache.TablePrefix + "e" + cache.Tuple(ticketPrefix))) {
			if err != nil {
				return err
			}
			stored++
		}
		rows, err = k.scan(tx)
		return err
	})
	if err == nil && stored != rows.entries() { // which an eviction after the repair can cause, once
		return fmt.Errorf("the table stores %d entries for %d rows, which should have %d", stored, len(rows), rows.entries())
	}
	for i := 0; i < 10 && err == nil; i++ {
		err = k.compareSnapshot(ctx, rng, p)
	}
	return err
}

// finishDrop completes the drop or the suspension of an index, if that was interrupted.
func (k *tableChecker) finishDrop(ctx context.Context, p *ticketPrograms, name string) error {
	tables, err := p.cache.Admin().Tables(ctx)
	for _, table := range tables {
		interrupted := func(index cache.IndexInfo) bool { return index.Name == name && index.State == cache.IndexDropping }
		if slices.ContainsFunc(table.Indexes, interrupted) {
			return p.new.Drop(ctx, name)
		}
	}
	return err
}
