package indexes

import (
	"errors"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

// maxStepEntries bounds the index entries of one transaction, so that it handles fewer rows if each has many entries.
const maxStepEntries = 4096

// plannedRow is a row with the index entries that it should have.
type plannedRow[T any] struct {
	item    base.Item
	entries entries[T]
	err     error // why the row cannot be decoded, or why an index function failed
}

// indexRows is the step that adds the missing index entries of rows. At a row that cannot be indexed, a build fails, whereas a repair
// records the problem and continues.
func (j *job[T]) indexRows(tx *Tx, b *binding[T], keys []base.Key) (result stepResult, _ error) {
	rows, stored, err := j.plan(tx, j.targetsIn(b), keys)
	if err != nil {
		return result, err
	}
	for i := range rows {
		row := &rows[i]
		writes, problem, err := j.missingEntries(tx, row, stored)
		if err != nil {
			return result, err
		}
		if !j.opts.CheckOnly {
			err = tx.WriteAll(writes)
		}
		switch tooLarge := errors.Is(err, base.ErrTooLarge); {
		case tooLarge && result.progress.Added > 0:
			return result, nil // the next step starts with this row
		case tooLarge:
			problem = fmt.Errorf("row %v has more entries than fit a transaction: %w", row.item.Key, err)
			writes = nil
		case err != nil:
			return result, err
		}
		if problem != nil && j.name == buildJob {
			return result, problem
		}
		for _, w := range writes {
			stored[w.Key] = base.Item{Key: w.Key, Value: w.Value, Version: base.PendingVersion}
		}
		result.keys++
		result.problems.note(problem)
		result.progress.Added += int64(len(writes))
		if row.item.Exists() {
			result.progress.Rows++
		}
	}
	return result, nil
}

// plan reads rows from the start of keys, up to maxStepEntries entries, and returns them with the currently stored entries. A build
// does not read the entries of an ordered index that is still building, since few of them exist yet.
func (j *job[T]) plan(tx *Tx, indexes []liveIndex[T], keys []base.Key) (rows []plannedRow[T], stored map[base.Key]base.Item, _ error) {
	items, err := tx.MultiGet(keys)
	if err != nil {
		return nil, nil, err
	}
	var reads []base.Key
	total := 0
	for _, item := range items {
		row := plannedRow[T]{item: item}
		if item.Exists() {
			row.entries, row.err = j.entriesOf(indexes, item.Key, item.Value)
		}
		rows = append(rows, row)
		for _, e := range row.entries {
			worthReading := e.index.Unique || j.name == repairJob || e.index.listed.state == ready
			if worthReading && e.fits() {
				reads = append(reads, e.key)
			}
		}
		total += len(row.entries)
		if total >= maxStepEntries {
			break
		}
	}
	stored, err = readAll(tx, reads)
	if stored == nil {
		stored = map[base.Key]base.Item{}
	}
	return rows, stored, err
}

// missingEntries returns the writes that add the entries that a row lacks. problem says why an entry cannot be added, for example
// because its unique value belongs to another row.
func (j *job[T]) missingEntries(tx *Tx, row *plannedRow[T], stored map[base.Key]base.Item) (writes []base.Write, problem, _ error) {
	key := row.item.Key
	if row.err != nil {
		return nil, fmt.Errorf("row %v cannot be indexed; rewrite or delete it: %w", key, row.err), nil
	}
	for i := range row.entries {
		e := &row.entries[i]
		put, err := j.putEntry(e, key, expiryOf(row.item))
		if err != nil {
			problem = fmt.Errorf("row %v cannot be indexed: %w", key, err)
			continue
		}
		have := stored[e.key]
		if have.Exists() && string(have.Value) == string(put.Value) && expiryOf(have) == put.ExpiresAt {
			continue
		}
		if e.index.Unique {
			err = j.checkUnique(tx, e, have, key)
		}
		switch {
		case err == nil:
			writes = append(writes, put)
		case errors.Is(err, base.ErrDuplicate) || errors.Is(err, base.ErrDecode):
			problem = err
		default:
			return nil, nil, err
		}
	}
	return writes, problem, nil
}
