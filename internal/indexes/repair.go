package indexes

import (
	"context"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// maxProblems bounds the problems that a repair describes.
const maxProblems = 100

// Problems describes the rows that cannot be indexed: the first maxProblems errors, and their total number.
type Problems struct {
	First []error
	Count int64
}

// note adds a problem, unless it is nil.
func (p *Problems) note(problem error) {
	if problem != nil {
		p.merge(Problems{First: []error{problem}, Count: 1})
	}
}

func (p *Problems) merge(other Problems) {
	p.First = append(p.First, other.First[:min(len(other.First), maxProblems-len(p.First))]...)
	p.Count += other.Count
}

// Repair adds the missing index entries of each row, and then removes the entries that belong to no row.
func (t *Table[T]) Repair(ctx context.Context, store Store, opts Options) (Progress, Problems, error) {
	j := &job[T]{Table: t, store: store, opts: opts, name: repairJob}
	err := j.repair(ctx)
	return j.progress, j.problems, err
}

func (j *job[T]) repair(ctx context.Context) error {
	var after base.Key
	err := j.store.View(ctx, func(tx *Tx) error {
		j.targets = nil
		r, err := j.repairable(tx)
		if r == nil {
			return err
		}
		for _, name := range j.opts.Only {
			if index := r.find(name); index == nil || !index.maintained() {
				return j.notBuilt(name)
			}
		}
		after, err = j.start(tx, r, r.ids(building, ready), j.opts.Resume)
		return err
	})
	if err != nil || len(j.targets) == 0 {
		return err
	}
	entries := j.entries()
	if entries.Contains(after) {
		entries = entries.After(after, false)
	} else if err := j.walk(ctx, j.Range().After(after, false), j.SecondaryPrefix, j.indexRows); err != nil {
		return err
	}
	if err := j.walk(ctx, entries, "", j.removeStale); err != nil || j.opts.CheckOnly {
		return err
	}
	return j.transact(ctx, j.finishRepair)
}

// finishRepair deletes the checkpoint. For a guarded table it also rewrites the record, even if that is unchanged. The new version
// makes all programs check their index functions again, which is necessary because the entries now follow the functions of the
// repairing program.
func (j *job[T]) finishRepair(tx *Tx, b *binding[T]) error {
	done, err := j.replaceCheckpoint(tx, b)
	switch {
	case err != nil:
		return err
	case !b.guarded():
		return tx.WriteAll([]base.Write{done})
	case j.problems.Count > 0:
		return j.storeRecord(tx, b.record, b.record, done)
	}
	return j.storeRecord(tx, b.record, j.verified(tx, b), done)
}

// repairable returns the record if writers maintain any index, and nil if there is nothing to repair. It returns an error if the
// table has rows but no such index, as after an import, because that needs a build.
func (t *Table[T]) repairable(tx *Tx) (*record, error) {
	b, err := t.readRecord(tx)
	switch {
	case err != nil:
		return nil, err
	case b != nil && b.mismatch != nil:
		return nil, b.mismatch
	case b != nil && len(b.live) > 0:
		return b.record, nil
	case len(t.Indexes) == 0:
		return nil, nil
	case b == nil:
		if empty, err := t.isEmpty(tx); empty || err != nil {
			return nil, err
		}
	}
	return nil, t.notBuilt(t.Indexes[0].Name)
}

// removeStale is the step that deletes stale entries: those whose row is gone, or has different index keys.
func (j *job[T]) removeStale(tx *Tx, b *binding[T], keys []base.Key) (result stepResult, _ error) {
	items, err := tx.MultiGet(keys)
	if err != nil {
		return result, err
	}
	items = slices.DeleteFunc(items, func(item base.Item) bool {
		leftOut := func(index liveIndex[T]) bool {
			return !j.opts.selects(index.Name) && strings.HasPrefix(item.Key.Primary, index.prefix)
		}
		return !item.Exists() || slices.ContainsFunc(b.live, leftOut)
	})
	var deletions []base.Write
	for chunk := range slices.Chunk(items, fetchRows) {
		stale, err := j.staleAmong(tx, b, chunk)
		if err != nil {
			return result, err
		}
		deletions = append(deletions, stale...)
	}
	result.keys = len(keys)
	result.progress = Progress{Entries: int64(len(items)), Removed: int64(len(deletions))}
	if j.opts.CheckOnly {
		return result, nil
	}
	return result, tx.WriteAll(deletions)
}

// staleAmong returns the writes that delete the stale entries among stored.
func (t *Table[T]) staleAmong(tx *Tx, b *binding[T], stored []base.Item) (deletions []base.Write, _ error) {
	var rows, keys []base.Key
	var indexes [][]liveIndex[T] // for each of keys, a slice with only its index
	for _, item := range stored {
		at := slices.IndexFunc(b.live, func(index liveIndex[T]) bool { return strings.HasPrefix(item.Key.Primary, index.prefix) })
		row, ok := t.rowOfEntry(item)
		if at < 0 || !ok {
			deletions = append(deletions, deletion(item.Key))
			continue
		}
		rows = append(rows, row)
		keys = append(keys, item.Key)
		indexes = append(indexes, b.live[at:at+1])
	}
	items, err := tx.MultiGet(rows)
	for i, row := range items {
		if !row.Exists() || !t.mayProduce(indexes[i], row, keys[i]) {
			deletions = append(deletions, deletion(keys[i]))
		}
	}
	return deletions, err
}

func (r Rows) rowOfEntry(stored base.Item) (_ base.Key, ok bool) {
	if stored.Key.Secondary == "" {
		return r.decodeRow(string(stored.Value))
	}
	_, row, ok := r.decodeOrdered(stored.Key.Secondary)
	return row, ok
}

// mayProduce reports whether a row may have the entry key. It returns true for a row that cannot be decoded, since another program
// may be able to decode it.
func (t *Table[T]) mayProduce(indexes []liveIndex[T], row base.Item, key base.Key) bool {
	produced, err := t.entriesOf(indexes, row.Key, row.Value)
	return err != nil || produced.has(key)
}
