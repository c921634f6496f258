package indexes

import (
	"context"
	"iter"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// pass is one walk over the index entries of a table, which deletes the entries of absent rows. The Cleaner schedules passes.
type pass struct {
	Rows
	host      *replication.Host
	store     Store
	allShards bool // walk all shards, and not only those that this node leads
	urgent    bool // do not pause, because stale entries accumulate faster than a paced pass removes them
}

// passResult is what a pass has found.
type passResult struct {
	shards          int   // the number of shards that this node led
	keptOnLedShards int64 // the entries that remain on those shards
	indexes         int
	worked          time.Duration // without the pauses
}

// run deletes the entries whose rows are absent. It stops at the last entry that existed at its start.
func (p *pass) run(ctx context.Context) (result passResult, _ error) {
	led := p.host.LedShards()
	shards := led
	if p.allShards {
		shards = p.host.AllShards
	}
	if len(led) == 0 {
		return result, nil
	}
	stored, err := p.host.Get(ctx, p.host.ShardOf(p.recordKey()), p.recordKey(), base.ReadOptions{})
	table, _ := storedTableOf(stored)
	if err != nil || table.record == nil {
		return result, err
	}
	result = passResult{shards: len(led), indexes: len(table.record.ids(building, ready))}
	lister := lister{began: base.VersionAt(p.host.Now()), keys: maxListingKeys, store: p.store}
	lister.store.Scan = p.scanOf(shards)
	remaining, err := lister.route(ctx, p.entries())
	for more := err == nil && !remaining.rest.Empty(); more; {
		began := time.Now()
		var entries []base.Item
		l, err := lister.list(ctx, &remaining, func(entry base.Item) { entries = append(entries, entry) })
		if err != nil {
			return result, err
		}
		kept, err := p.removeOrphans(ctx, entries)
		if err != nil {
			return result, err
		}
		result.keptOnLedShards += int64(kept * len(led) / len(shards))
		result.worked += time.Since(began)
		more = remaining.advance(l)
		if mostlyStale := 2*kept < len(entries); more && !p.urgent && !mostlyStale {
			pauseAtPace(ctx, time.Since(began), DefaultPace)
		}
	}
	return result, err
}

func (p *pass) scanOf(shards []base.ShardID) func(context.Context, base.Range, base.ReadOptions) iter.Seq2[base.Item, error] {
	return func(ctx context.Context, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
		return p.host.ScanShards(ctx, shards, r, ro)
	}
}

// removeOrphans deletes the entries whose rows are absent, and returns how many of entries remain. It first looks the rows up
// outside a transaction, so that the entries of existing rows cause no conflicts. None of its reads counts as a use for eviction.
func (p *pass) removeOrphans(ctx context.Context, entries []base.Item) (kept int, _ error) {
	var decoded []orphan
	var rows []base.Key
	for _, entry := range entries {
		if row, ok := p.rowOfEntry(entry); ok { // malformed entries are left to Repair
			decoded = append(decoded, orphan{entry: entry, row: row})
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		return len(entries), nil
	}
	items, err := p.host.MultiGet(ctx, rows, base.ReadOptions{KeysOnly: true})
	if err != nil {
		return 0, err
	}
	var orphans []orphan
	for i := range items {
		if !items[i].Exists() {
			orphans = append(orphans, decoded[i])
		}
	}
	var steps errgroup.Group
	if !p.urgent { // an urgent pass has to keep up with many concurrent writers
		steps.SetLimit(1)
	}
	for step := range slices.Chunk(orphans, maxStepKeys) {
		steps.Go(func() error { return p.store.Update(ctx, func(tx *Tx) error { return deleteOrphans(tx, step) }) })
	}
	return len(entries) - len(orphans), steps.Wait()
}

// orphan is an entry whose row was absent.
type orphan struct {
	entry base.Item
	row   base.Key
}

// deleteOrphans deletes the entries that have not changed, and whose rows are still absent.
func deleteOrphans(tx *Tx, orphans []orphan) error {
	tx.IgnoreUse()
	keys := make([]base.Key, 0, 2*len(orphans))
	for _, o := range orphans {
		keys = append(keys, o.entry.Key, o.row)
	}
	items, err := tx.MultiGet(keys)
	if err != nil {
		return err
	}
	var deletions []base.Write
	for i, o := range orphans {
		if entry, row := items[2*i], items[2*i+1]; entry.Version == o.entry.Version && !row.Exists() {
			deletions = append(deletions, deletion(entry.Key))
		}
	}
	return tx.WriteAll(deletions)
}
