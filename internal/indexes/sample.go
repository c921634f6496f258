package indexes

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// In a verified index every row has its entries, so a missing entry proves that the program's index function differs from the one
// that built the index. A node therefore checks each function against a sample of the rows before its first use, and again after
// each change of the table's record. The result of a check is called its verdict.

// sampleRows is the size of the sample. Half of it comes from each end of the table, where the oldest and the newest rows usually are.
const sampleRows = 256

// functionID identifies the function that a program has for an index. Closures of one function literal share it.
type functionID struct {
	index indexID
	code  uintptr
}

func (index *liveIndex[T]) functionID() functionID {
	if index.Unique {
		return functionID{index: index.listed.id, code: reflect.ValueOf(index.Values).Pointer()}
	}
	return functionID{index: index.listed.id, code: reflect.ValueOf(index.Keys).Pointer()}
}

// verifiedIndexes returns the indexes in which every row is known to have its entries.
func (b *binding[T]) verifiedIndexes() []liveIndex[T] {
	if !b.guarded() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(b.live), func(index liveIndex[T]) bool { return index.listed.state != ready || index.listed.unverified })
}

// checkFunctions returns base.ErrSchemaMismatch if an index function of the program differs from the one that built the index.
// version is the version of the table's record. After any other error, the next call checks again.
func (t *Table[T]) checkFunctions(tx *Tx, b *binding[T], version base.Version) error {
	if version == base.PendingVersion || uint64(version) <= b.checked.Load() {
		return nil
	}
	k := keeperOf(tx)
	if k == nil || t.Faults.SkipFunctionCheck {
		return nil
	}
	ctx, state, indexes := tx.Context(), k.table(t.Rows), b.verifiedIndexes()
	unchecked, err := knownVerdicts(state, version, indexes)
	if err == nil && len(unchecked) > 0 {
		select {
		case state.gate <- struct{}{}:
		case <-ctx.Done():
			return base.ContextEndedError(ctx)
		}
		defer func() { <-state.gate }()
		unchecked, err = knownVerdicts(state, version, indexes) // another call may have made the check meanwhile
	}
	if err == nil && len(unchecked) > 0 {
		err = t.checkSample(ctx, k, state, version, unchecked)
	}
	if err == nil {
		b.checked.Store(uint64(version))
	}
	return err
}

// knownVerdicts returns the indexes whose functions have not been checked for a version of the record. If a function has failed its
// check, it returns that error instead.
func knownVerdicts[T any](s *tableState, version base.Version, indexes []liveIndex[T]) (unchecked []liveIndex[T], _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version > s.version {
		s.version = version
		s.verdicts = map[functionID]error{}
	}
	for i := range indexes {
		verdict, known := s.verdicts[indexes[i].functionID()]
		if verdict != nil {
			return nil, verdict
		}
		if !known {
			unchecked = append(unchecked, indexes[i])
		}
	}
	return unchecked, nil
}

// setVerdict stores the verdict of a check that began at a version of the record, unless the record has changed since.
func (s *tableState) setVerdict(version base.Version, function functionID, verdict error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version == s.version {
		s.verdicts[function] = verdict
	}
}

// checkSample checks the functions of some indexes, and stores their verdicts.
func (t *Table[T]) checkSample(ctx context.Context, k *Keeper, state *tableState, version base.Version, indexes []liveIndex[T]) error {
	rows, err := t.readSample(ctx, k.store)
	if err != nil {
		return err
	}
	for i := range indexes {
		missed, err := t.findMissedRow(ctx, k, &indexes[i], rows)
		if err != nil {
			return err
		}
		var verdict error
		if !missed.IsZero() {
			verdict = fmt.Errorf("%w: row %v has no entry in index %q of table %q, so this program's function differs from the one that built "+
				"the index; give the index a new name, or call Repair to adopt the function", base.ErrSchemaMismatch, missed, indexes[i].Name, t.Name)
		}
		state.setVerdict(version, indexes[i].functionID(), verdict)
		if verdict != nil {
			return verdict
		}
	}
	return nil
}

// readSample returns the first and the last rows of the table.
func (t *Table[T]) readSample(ctx context.Context, store Store) (rows []base.Item, _ error) {
	r := t.Range()
	for _, reverse := range []bool{false, true} {
		count, bytes := 0, 0
		for item, err := range store.Scan(ctx, r, base.ReadOptions{Reverse: reverse, Limit: sampleRows / 2, SecondaryPrefix: t.SecondaryPrefix}) {
			if err != nil {
				return nil, err
			}
			if t.Has(item.Key) {
				rows = append(rows, item)
			}
			r = r.After(item.Key, reverse)
			count++
			bytes += len(item.Value)
			if bytes >= pageBytes {
				break
			}
		}
		if wholeTable := count < sampleRows/2 && bytes < pageBytes; wholeTable {
			break
		}
	}
	return rows, nil
}

// expectedEntries returns the keys of the entries that a row must have in an index. It returns none for a row that proves nothing:
// one that cannot be decoded, or one with an expiry time, which a build may have skipped as expired.
func (t *Table[T]) expectedEntries(index *liveIndex[T], row base.Item) (keys []base.Key) {
	if !row.Exists() || !row.ExpiresAt.IsZero() {
		return nil
	}
	all, _ := t.entriesOf([]liveIndex[T]{*index}, row.Key, row.Value)
	for i := range all {
		if all[i].fits() {
			keys = append(keys, all[i].key)
		}
	}
	return keys
}

// findMissedRow returns a row of the sample that lacks an entry, or the zero key. It reads the entries outside a transaction,
// because a transaction would conflict with the writers of a busy table. It uses a transaction only to confirm that a row lacks its
// entry.
func (t *Table[T]) findMissedRow(ctx context.Context, k *Keeper, index *liveIndex[T], rows []base.Item) (base.Key, error) {
	var keys, owners []base.Key
	for _, row := range rows {
		for _, key := range t.expectedEntries(index, row) {
			if len(keys) < maxStepEntries {
				keys = append(keys, key)
				owners = append(owners, row.Key)
			}
		}
	}
	if len(keys) == 0 {
		return base.Key{}, nil
	}
	stored, err := k.host.MultiGet(ctx, keys, base.ReadOptions{KeysOnly: true})
	for i := range stored {
		if stored[i].Exists() {
			continue
		}
		if missed, err := t.lacksEntry(ctx, k.store, index, owners[i]); missed || err != nil {
			return owners[i], err
		}
	}
	return base.Key{}, err
}

// lacksEntry reports whether a row lacks an entry of an index that is still verified.
func (t *Table[T]) lacksEntry(ctx context.Context, store Store, index *liveIndex[T], key base.Key) (lacks bool, _ error) {
	err := store.View(ctx, func(tx *Tx) error {
		lacks = false
		tx.IgnoreUse()
		b, err := t.readRecord(tx)
		if err != nil || b == nil {
			return err
		}
		if !slices.ContainsFunc(b.verifiedIndexes(), func(other liveIndex[T]) bool { return other.listed.id == index.listed.id }) {
			return nil
		}
		row, err := get(tx, key)
		if err != nil {
			return err
		}
		stored, err := tx.MultiGet(t.expectedEntries(index, row))
		lacks = slices.ContainsFunc(stored, func(item base.Item) bool { return !item.Exists() })
		return err
	})
	return lacks, err
}
