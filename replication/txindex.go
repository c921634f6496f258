package replication

import (
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// sortedWrites returns the indexes of tx.writes in key order. It sorts only the writes that were added since the
// last call, so a transaction that alternates scans and writes does not pay for all its writes in every scan.
func (tx *Tx) sortedWrites() []int32 {
	old := len(tx.order)
	if old == len(tx.writes) {
		return tx.order
	}
	added := make([]int32, 0, len(tx.writes)-old)
	for i := old; i < len(tx.writes); i++ {
		added = append(added, int32(i))
	}
	slices.SortFunc(added, func(a, b int32) int { return tx.writes[a].Key.Compare(tx.writes[b].Key) })
	tx.order = append(tx.order, added...)
	for n, i := range slices.Backward(added) { // merge from the back; n new writes sort before this one
		at := tx.search(tx.order[:old], tx.writes[i].Key)
		copy(tx.order[at+n+1:], tx.order[at:old])
		tx.order[at+n], old = i, at
	}
	return tx.order
}

// search returns the position in order of the first write whose key is not less than key.
func (tx *Tx) search(order []int32, key base.Key) int {
	at, _ := slices.BinarySearchFunc(order, key, func(i int32, key base.Key) int { return tx.writes[i].Key.Compare(key) })
	return at
}

// within returns the bounds of the part of order whose keys lie in r.
func (tx *Tx) within(order []int32, r base.Range) (from, to int) {
	from, to = tx.search(order, r.Start), len(order)
	if !r.End.IsZero() {
		to = from + tx.search(order[from:], r.End)
	}
	return from, to
}

// cheapToSort is the number of writes up to which keeping them sorted costs less than maintaining writtenPrimaries.
const cheapToSort = 1024

// writtenPrimaries is the set of primaries in tx.writes[:writes]. It lets scans of other primaries skip sortedWrites, which
// shifts all later writes for each new one. That matters when a large transaction scans one primary after another, and writes
// to each after scanning it.
type writtenPrimaries struct {
	set    map[string]struct{}
	writes int
}

// mayHaveWritten is false only if the transaction has no write in r.
func (tx *Tx) mayHaveWritten(r base.Range) bool {
	if len(tx.writes) <= cheapToSort {
		return true
	}
	primary, single := r.SinglePrimary()
	if !single {
		return true
	}
	p := &tx.touched
	if p.set == nil {
		p.set = map[string]struct{}{}
	}
	for ; p.writes < len(tx.writes); p.writes++ {
		p.set[tx.writes[p.writes].Key.Primary] = struct{}{}
	}
	_, found := p.set[primary]
	return found
}

// ownItems returns what the transaction has written in a range, in scan order; deletions have version 0.
// It stops once it has enough items for the limit of the scan.
func (tx *Tx) ownItems(r base.Range, ro base.ReadOptions) ([]base.Item, error) {
	if !tx.mayHaveWritten(r) {
		return nil, nil
	}
	order := tx.sortedWrites()
	from, to := tx.within(order, r)
	inOrder := slices.All[[]int32]
	if ro.Reverse {
		inOrder = slices.Backward[[]int32]
	}
	var own []base.Item
	left := ro.Limit
	for _, i := range inOrder(order[from:to]) {
		if tx.writes[i].Kind == base.WriteCheck || !tx.isVisible(int(i)) {
			continue
		}
		it, err := tx.pendingItem(int(i))
		if err != nil {
			return nil, err
		}
		if ro.KeysOnly {
			it.Value = nil
		}
		own = append(own, it)
		if it.Exists() {
			if left--; left == 0 {
				break
			}
		}
	}
	return own, nil
}

// drainedScan remembers where the latest scan found its first item. Everything before that item is absent or
// deleted by the transaction, and is already recorded as read. The same scan can therefore resume there, and a loop
// that takes the first item of a queue and deletes it does not step over all its earlier deletions.
type drainedScan struct {
	whole, rest base.Range
	reverse     bool
	valid       bool
}

// skip returns the part of r that a scan still has to read.
func (d *drainedScan) skip(r base.Range, reverse bool) base.Range {
	if d.valid && d.whole == r && d.reverse == reverse {
		return d.rest
	}
	return r
}

// found records the first item of a scan of r.
func (d *drainedScan) found(r base.Range, reverse bool, first base.Key) {
	*d = drainedScan{whole: r, rest: r.Through(first, !reverse), reverse: reverse, valid: true}
}

// wrote forgets the scan if w may put an item into the skipped part.
func (d *drainedScan) wrote(w *base.Write) {
	if d.valid && w.Kind != base.WriteDelete && d.whole.Contains(w.Key) && !d.rest.Contains(w.Key) {
		d.valid = false
	}
}

// keys returns the keys by which the transaction queues: those that it has read or written, excluding scanned keys.
//
// A write into a scanned range, such as the next entry of a ledger, has a different key in each run. Such a key is replaced by
// its scannedPrefix. Reads of base.TableKeys are left out, because all writers of a table read its record, and would otherwise
// queue for it one at a time.
func (tx *Tx) keys() []base.Key {
	keys := slices.AppendSeq(make([]base.Key, 0, len(tx.reads)+len(tx.writes)), maps.Keys(tx.reads))
	keys = slices.DeleteFunc(keys, base.TableKeys.Has)
	order := tx.sortedWrites()
	coveredTo := make([]int32, len(order)) // for each write in a scanned range, the position in order at which the range ends
	for _, r := range tx.ranges {
		from, to := tx.within(order, r.read.Range)
		for at := from; at < to; {
			next := int(coveredTo[at])
			if next == 0 {
				keys = append(keys, scannedPrefix(r.start, tx.writes[order[at]].Key))
				next = at + 1
			}
			coveredTo[at] = int32(max(next, to))
			at = next
		}
	}
	for at, i := range order {
		if coveredTo[at] == 0 {
			keys = append(keys, tx.writes[i].Key)
		}
	}
	return keys
}

// scannedPrefix returns the key that represents a write into a scanned range: the start of the range if that is a prefix of the
// written key, and otherwise the key's primary.
func scannedPrefix(start, key base.Key) base.Key {
	if start.Primary != key.Primary || !strings.HasPrefix(key.Secondary, start.Secondary) { // such a start, like a timestamp, may differ in each run
		return base.K(key.Primary, "")
	}
	return start
}
