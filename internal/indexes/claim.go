package indexes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// maxReselections is how many times a claim responds to a conflict by choosing other rows. After that it keeps its rows, and waits
	// for its turn like any transaction. Otherwise a row that others write constantly could never be claimed.
	maxReselections = 8
	// maxRefills is how often a claim replaces rows that other callers have taken, before it settles for fewer rows.
	maxRefills = 2
	// maxClaimBytes bounds the values that one claim reads, so it claims fewer rows if they are large.
	maxClaimBytes = 4 * pageBytes
)

// candidate is a row that may be claimed, with the index entry in the query's range that points to it.
type candidate struct {
	entry base.Key
	row   base.Key
}

// claim is the state of one call of Claim. It scans the index entries outside any transaction, so that its commit can conflict only
// on the table's record and on the claimed rows.
type claim[T any] struct {
	selection[T]
	change   Change[T]
	rows     int // how many rows to claim
	maxRows  int // the most rows that fit into a transaction
	index    *liveIndex[T]
	reserved *reservations
	entries  base.Range

	detour    detour
	unscanned base.Range  // the part of entries that has not been scanned yet
	skipped   []candidate // unreserved rows that were skipped because of the detour
	held      []candidate // the rows that this call has reserved
	spare     int         // extra rows to reserve, because many entries were stale
	refills   int         // see maxRefills
	conflicts int         // see maxReselections
	// undecodable is the error for the first row that was skipped because it cannot be decoded.
	undecodable error
}

// attempt is the result of one transaction of a claim.
type attempt struct {
	claimed    int
	conflicted bool
	unusable   map[base.Key]bool // rows that do not match the query any more; if there are any, nothing was claimed
	stale      int               // how many of those rows still had their entry
}

// Claim changes up to n rows of a query in one transaction. Each change must move its row out of the query's range. Claim returns
// the version of the commit, and the number of rows changed. The transaction may run several times. The changed rows are the first
// ones that its last run has passed to change.
func (t *Table[T]) Claim(ctx context.Context, store Store, q Query, n int, change Change[T]) (_ base.Version, claimed int, _ error) {
	c := &claim[T]{selection: selection[T]{Table: t, store: store, query: q}, change: change, rows: n}
	if err := store.View(ctx, c.start); err != nil || c.index == nil {
		return 0, 0, err
	}
	defer func() { c.reserved.release(c.held...) }()
	c.rewind()
	for {
		if err := c.fill(ctx); err != nil {
			return 0, 0, err
		}
		if len(c.held) == 0 {
			return 0, 0, store.View(ctx, c.finishEmpty)
		}
		version, a, err := c.try(ctx)
		switch {
		case err != nil:
			return 0, 0, err
		case a.claimed > 0:
			return version, a.claimed, nil
		case a.conflicted:
			c.conflicts++
			c.reserved.conflict(c.entries.Start.Primary, c.detour)
			c.rewind()
		default:
			c.drop(a)
		}
	}
}

func (c *claim[T]) start(tx *Tx) error {
	w, err := c.open(tx)
	if c.index = w.index; err != nil || c.index == nil {
		return err
	}
	c.entries = c.index.entryRange(c.keys())
	c.maxRows = tx.Limits().MaxBatchOps
	c.rows = min(c.rows, c.maxRows)
	c.reserved = &reservations{}
	if k := keeperOf(tx); k != nil {
		c.reserved = &k.table(c.Rows).claims
	}
	return nil
}

// finishEmpty returns the error, if any, of a claim that has found no row: the index may have been dropped, or rows may be
// undecodable.
func (c *claim[T]) finishEmpty(tx *Tx) error {
	_, err := c.reopen(tx, c.index)
	return cmp.Or(err, c.undecodable)
}

// rewind releases the reserved rows, and starts again at the beginning of the range.
func (c *claim[T]) rewind() {
	c.reserved.release(c.held...)
	c.held, c.skipped = nil, nil
	c.unscanned = c.entries
	c.detour = c.reserved.detour(c.entries.Start.Primary)
}

// fill reserves rows until the claim holds enough, or the range has no more unreserved rows.
func (c *claim[T]) fill(ctx context.Context) error {
	if c.refills > maxRefills && len(c.held) > 0 {
		return nil
	}
	wanted := min(c.rows+c.spare, c.maxRows)
	for len(c.held) < wanted && !c.unscanned.Empty() {
		if err := c.list(ctx, wanted); err != nil {
			return err
		}
	}
	for len(c.held) < wanted && len(c.skipped) > 0 {
		last := len(c.skipped) - 1
		c.hold(c.skipped[last])
		c.skipped = c.skipped[:last]
	}
	slices.SortFunc(c.held, func(a, b candidate) int { return a.entry.Compare(b.entry) })
	return nil
}

// list scans the next entries, and reserves their rows until the claim holds wanted rows. It first skips as many as the detour
// requires.
func (c *claim[T]) list(ctx context.Context, wanted int) error {
	limit := wanted - len(c.held) + c.detour.skip - len(c.skipped) + c.reserved.count()
	seen := 0
	for item, err := range c.store.Scan(ctx, c.unscanned, base.ReadOptions{KeysOnly: true, Limit: limit}) {
		if err != nil {
			return err
		}
		seen++
		c.unscanned = c.unscanned.After(item.Key, false)
		_, row, ok := c.decodeOrdered(item.Key.Secondary)
		switch {
		case !ok:
		case len(c.skipped) == c.detour.skip:
			c.hold(candidate{entry: item.Key, row: row})
		case c.reserved.isFree(row):
			c.skipped = append(c.skipped, candidate{entry: item.Key, row: row})
		}
		if len(c.held) == wanted {
			return nil
		}
	}
	if seen < limit {
		c.unscanned.End = c.unscanned.Start
	}
	return nil
}

func (c *claim[T]) hold(free candidate) {
	if c.reserved.reserve(free.row) {
		c.held = append(c.held, free)
	}
}

// drop releases the rows that an attempt could not use.
func (c *claim[T]) drop(a attempt) {
	c.held = slices.DeleteFunc(c.held, func(held candidate) bool {
		if a.unusable[held.row] {
			c.reserved.release(held)
		}
		return a.unusable[held.row]
	})
	if a.stale > 0 {
		c.spare = min(2*a.stale, maxStepKeys)
	} else {
		c.refills++
	}
}

// try runs a transaction on the held rows. When the transaction runs again after a conflict, it does nothing, so that the claim can
// choose other rows (see maxReselections).
func (c *claim[T]) try(ctx context.Context) (base.Version, attempt, error) {
	var a attempt
	runs := 0
	version, err := c.store.Commit(ctx, func(tx *Tx) error {
		runs++
		a = attempt{conflicted: runs > 1 && c.conflicts < maxReselections}
		if a.conflicted {
			return nil
		}
		w, err := c.reopen(tx, c.index)
		if err != nil {
			return err
		}
		selected, others, err := c.readHeld(tx, w.index)
		switch {
		case err != nil:
			return err
		case len(others) > 0:
			return c.discard(tx, others, &a)
		}
		a.claimed, err = c.changeRows(tx, w, selected[:min(len(selected), c.rows)])
		return err
	})
	return version, a, err
}

// unselected is a held row that cannot be claimed.
type unselected struct {
	candidate
	absent bool
}

// readHeld reads the held rows, and separates those that still match the query from the others.
func (c *claim[T]) readHeld(tx *Tx, index *liveIndex[T]) (selected []Row[T], others []unselected, _ error) {
	bytes := 0
	for chunk := range slices.Chunk(c.held, fetchRows) {
		keys := make([]base.Key, len(chunk))
		for i := range chunk {
			keys[i] = chunk[i].row
		}
		items, err := tx.MultiGet(keys)
		if err != nil {
			return nil, nil, err
		}
		for i, item := range items {
			bytes += len(item.Value)
			row, ok := c.recheck(index, item)
			if ok {
				selected = append(selected, row)
				continue
			}
			others = append(others, unselected{candidate: chunk[i], absent: !item.Exists()})
			if row.Err != nil && c.undecodable == nil {
				c.undecodable = row.undecodable()
			}
		}
		if bytes >= maxClaimBytes {
			break
		}
	}
	return selected, others, nil
}

// discard records in a the rows that cannot be claimed. It deletes the entries of absent rows, which every claim would otherwise
// encounter again until the Cleaner removes them.
func (c *claim[T]) discard(tx *Tx, others []unselected, a *attempt) error {
	a.unusable = map[base.Key]bool{}
	keys := make([]base.Key, len(others))
	for i, other := range others {
		keys[i] = other.entry
		a.unusable[other.row] = true
	}
	entries, err := tx.MultiGet(keys)
	if err != nil {
		return err
	}
	var deletions []base.Write
	for i, entry := range entries {
		if !entry.Exists() {
			continue
		}
		a.stale++
		if others[i].absent && len(deletions) < maxStepKeys {
			deletions = append(deletions, deletion(entry.Key))
		}
	}
	return tx.WriteAll(deletions)
}

// changeRows changes as many rows as fit the transaction, and at least one.
func (c *claim[T]) changeRows(tx *Tx, w writable[T], rows []Row[T]) (changed int, _ error) {
	for i := range rows {
		row := &rows[i]
		put, err := c.change(tx, row)
		if err != nil {
			return 0, err
		}
		if _, stays := c.decode(w.index, base.Item{Key: put.Key, Value: put.Value, Version: base.PendingVersion}); stays {
			return 0, fmt.Errorf("%w: the function has left row %v in the range; move it out, for example to a due time after its lease",
				base.ErrInvalid, put.Key)
		}
		err = c.replace(tx, w.binding, put, row.Item)
		if full := i > 0 && errors.Is(err, base.ErrTooLarge); full {
			return i, nil
		}
		if err != nil {
			return 0, err
		}
	}
	return len(rows), nil
}
