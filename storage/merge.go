package storage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/records"
)

// MergedScan reads a range over several shards in order, page by page. Between pages it pins no files.
// It is not for concurrent use.
//
// Primaries are hashed, so each shard holds roughly an equal share of the next items. The scan reads that share plus a margin from
// each shard, and revisits the shards for which that was not enough. Surplus items are kept for the next page.
type MergedScan struct {
	sn     *Snapshot
	shards []base.ShardID
	req    PageRequest
	m      *merge // nil after Close

	// first is the primary in which the scan starts, and firstShard is its shard. first is cleared once all its keys are read.
	// See StartIn.
	first      string
	firstShard base.ShardID

	// cached is set until the scan reaches a key that the scan cache lacks.
	cached bool
}

// ScanShards returns a scan over the given shards. req.Shard and req.MaxItems are ignored, because Page takes the item limit.
// req.MaxBytes limits how much is read ahead from each shard.
func (sn *Snapshot) ScanShards(shards []base.ShardID, req PageRequest) *MergedScan {
	ms := &MergedScan{sn: sn, shards: shards, req: req, m: sn.s.merges.Get().(*merge)}
	ms.cached = sn.s.scans != nil && !req.Reverse && !req.Distinct && req.SecondaryPrefix == ""
	ms.m.begin(len(shards), req.Reverse)
	return ms
}

// StartIn tells the scan that only this shard can hold the primary in which its range starts, see base.FirstPrimary.
// The scan then reads no other shard until it has passed that primary. Call it before the first Page.
func (ms *MergedScan) StartIn(shard base.ShardID) {
	if !ms.req.Distinct && slices.Contains(ms.shards, shard) {
		ms.first, ms.firstShard = base.FirstPrimary(ms.req.Range, ms.req.Reverse), shard
	}
}

// Close ends the scan. It is idempotent.
func (ms *MergedScan) Close() {
	if ms.m != nil {
		ms.m.reset()
		ms.sn.s.merges.Put(ms.m)
		ms.m = nil
	}
}

// Page returns at most maxItems of the next items, and whether there may be more. A maxItems of 0 means no limit. The slice is
// valid until the next call or Close, and the items belong to the caller. A page is empty only at the end of the scan or with an error.
// After an error, the scan must not be continued.
func (ms *MergedScan) Page(ctx context.Context, maxItems int) (items []base.Item, more bool, err error) {
	m := ms.m
	if m == nil {
		return nil, false, nil
	}
	sc := ms.sn.Scan()
	ms.req.MaxItems = maxItems
	if len(ms.shards) > 1 {
		more, err = ms.page(ctx, sc)
	} else {
		ms.req.Shard = ms.shards[0]
		m.items, more, err = sc.Page(ctx, m.items[:0], ms.req)
		if n := len(m.items); n > 0 {
			ms.req.After = m.items[n-1].Key
		}
	}
	return m.items, more, cmp.Or(err, sc.Close())
}

// page reads the next items of several shards into ms.m.items.
func (ms *MergedScan) page(ctx context.Context, sc *Scanner) (more bool, err error) {
	s, m := ms.sn.s, ms.m
	m.items = m.items[:0]
	if err := s.enter(); err != nil {
		return false, err
	}
	defer s.leave()
	defer diskio.RecoverPanic(s.cfg.Logger, "scan", &err)
	p := sc.builder()
	p.Begin(m.items, ms.req)
	more, err = ms.addItems(ctx, sc)
	items := p.Finish()
	sc.probeRuns(ctx)
	if err := cmp.Or(ms.sn.validAll(ms.shards), err); err != nil {
		return false, err
	}
	if m.items = items; ms.first != "" && len(items) > 0 {
		ms.req.After = items[len(items)-1].Key
	}
	return more, nil
}

// addItems fills the page from the scan cache, then from the first primary, and then from all shards.
func (ms *MergedScan) addItems(ctx context.Context, sc *Scanner) (more bool, err error) {
	if ms.cached {
		if finished, more, err := ms.addCached(sc); finished {
			return more, err
		}
	}
	if ms.first != "" {
		if full, err := ms.addFirst(ctx, sc); full || err != nil {
			return full, err
		}
	}
	if ms.req.MaxItems > 0 {
		ms.req.MaxItems -= sc.page.Len()
	}
	return ms.addMerged(ctx, sc)
}

// addFirst adds the next items of the first primary to the page, and reports whether the page is full. If the primary ends,
// it leaves the rest of the range in ms.req.
func (ms *MergedScan) addFirst(ctx context.Context, sc *Scanner) (full bool, err error) {
	p, req := sc.page, ms.req
	req.Shard, req.Range = ms.firstShard, base.InPrimary(req.Range, ms.first)
	if p.SetBounds(req) {
		if err := sc.seek(p.Lower, p.Upper); err != nil {
			return false, err
		}
		if more, err := sc.fill(ctx, req); more || err != nil {
			return more, err
		}
	}
	ms.req.Range, ms.first = base.AfterPrimary(ms.req.Range, ms.first, req.Reverse), ""
	return p.Full(req), nil
}

// addMerged adds the next items of all shards to the page, and reports whether there may be more.
func (ms *MergedScan) addMerged(ctx context.Context, sc *Scanner) (more bool, err error) {
	m, p := ms.m, sc.page
	if !p.SetBounds(ms.req) {
		return false, nil
	}
	m.drop()
	if err := ms.read(ctx, sc); err != nil {
		return false, err
	}
	m.returned, more = m.countFinal(ms.req.MaxItems)
	p.Expect(m.returned)
	for _, s := range m.sorted[:m.returned] {
		if err := p.AddKey(m.key(s)); err != nil {
			return false, err
		}
		if e := &m.entries[s.entry]; e.own != nil {
			p.AddOwned(e.head, e.own)
		} else {
			p.AddItem(e.head, m.value(e), ms.req.KeysOnly)
		}
	}
	ms.noteMiss(ctx, p)
	return more, nil
}

// mergeMargin is how many standard deviations are read beyond the expected share of the shards. Reading a surplus item costs a
// tenth of the seek that a revisit would need.
const mergeMargin = 1.5

// read reads enough of each shard for the next page.
func (ms *MergedScan) read(ctx context.Context, sc *Scanner) error {
	wanted := ms.req.MaxItems
	if wanted <= 0 {
		wanted = math.MaxInt32
	}
	for i := range ms.shards {
		part := float64(i+1) / float64(len(ms.shards))
		share := float64(wanted) * part
		share += mergeMargin * math.Sqrt(share*(1-part))
		if err := ms.readRun(ctx, sc, i, min(int(math.Ceil(share)), wanted)); err != nil {
			return err
		}
	}
	for i := range ms.shards {
		if err := ms.readRun(ctx, sc, i, wanted); err != nil {
			return err
		}
	}
	return nil
}

// readRun continues reading shard i until its last item is at position rank or later among all items read so far. It reads nothing
// if that is already the case.
func (ms *MergedScan) readRun(ctx context.Context, sc *Scanner, i, rank int) error {
	m, r, maxBytes := ms.m, &ms.m.runs[i], ms.req.MaxBytes
	full := func() bool { return maxBytes > 0 && r.bytes >= maxBytes }
	if !r.more || full() || rank <= len(m.sorted) && !m.before(r.last, m.key(m.sorted[rank-1])) {
		return nil
	}
	lower, upper := sc.page.Lower, sc.page.Upper
	binary.BigEndian.PutUint16(lower, uint16(ms.shards[i]))
	binary.BigEndian.PutUint16(upper, uint16(ms.shards[i]))
	switch {
	case len(r.last) == 0:
	case ms.req.Distinct && m.reverse:
		upper = appendPrimaryBound(nil, r.last, true)
	case ms.req.Distinct:
		lower = appendPrimaryBound(nil, r.last, false)
	case m.reverse:
		upper = r.last
	default:
		lower = append(bytes.Clone(r.last), 0)
	}
	if r.more = bytes.Compare(lower, upper) < 0; !r.more {
		return nil
	}
	if err := sc.seek(lower, upper); err != nil {
		return err
	}
	ok, err := sc.first(ctx, lower, upper, &ms.req)
	for live := false; ok && err == nil; ok, err = sc.next(ctx, live, &ms.req) {
		head, value, err := sc.record()
		if err != nil {
			return err
		}
		if live = !head.Expired(ms.req.Now); !live {
			continue
		}
		if ms.req.KeysOnly {
			value = nil
		}
		m.add(int32(i), sc.it.Key(), head, value)
		if m.reached(rank) || full() {
			break
		}
	}
	r.more = ok
	if n := len(m.added); n > 0 {
		r.last = append(poison.Reset(r.last), m.key(m.added[n-1])...)
	}
	m.sort()
	if err == nil {
		err = sc.sn.s.ioError("scan", sc.it.Error())
	}
	return err
}

// merge holds the records that were read from several shards and not yet returned. A run is the sequence read from one shard.
type merge struct {
	entries []mergeEntry
	sorted  []sortKey   // the entries in the order of the scan
	added   []sortKey   // the entries of the current run, in order, until sort moves them to sorted
	pivot   []byte      // see abbreviate
	runs    []run       // by shard
	keys    []byte      // the keys of the entries, stored apart from the values so that comparisons stay in the CPU cache
	values  []byte      // the values shorter than ownValueBytes
	moved   []int32     // scratch space for drop: the new index of each entry
	items   []base.Item // the last page
	missed  []byte      // the position at which the scan cache missed; noteMiss clears it
	reverse bool
	// returned is how many entries at the front of sorted were in the last page.
	returned int
}

// sortKey stands for an entry in comparisons. The keys are only compared if their abbreviations are equal.
type sortKey struct {
	abbreviation uint64
	entry        int32
}

// span is a part of a buffer.
type span struct{ off, len int }

// mergeEntry is a record that was read.
type mergeEntry struct {
	key, value span   // the engine key in merge.keys, and the value in merge.values
	own        []byte // a separately allocated value of at least ownValueBytes, or nil
	run        int32
	head       Head
}

// ownValueBytes is the size from which a value gets its own allocation, which the page takes over without another copy.
const ownValueBytes = 4 << 10

// retainedItems is the largest capacity of merge.items that is kept for the next scan.
const retainedItems = 2 * records.DefaultPageItems

// run records how far a shard has been read.
type run struct {
	last  []byte // the last engine key read, initially empty
	more  bool   // there may be records after last
	bytes int    // the size of the shard's entries that are still buffered
}

func (m *merge) begin(shards int, reverse bool) {
	m.reverse, m.returned, m.added, m.pivot = reverse, 0, m.added[:0], poison.Reset(m.pivot)
	m.missed = poison.Reset(m.missed)
	m.runs = slices.Grow(m.runs[:0], shards)[:shards]
	for i := range m.runs {
		m.runs[i] = run{last: poison.Reset(m.runs[i].last), more: true}
	}
}

// reset empties the merge, and keeps its buffers for another scan unless they are large.
func (m *merge) reset() {
	if cap(m.keys)+cap(m.values) > records.RetainedPageBytes {
		*m = merge{}
		return
	}
	if cap(m.items) > retainedItems {
		m.items = nil
	}
	clear(m.items[:cap(m.items)]) // let the garbage collector free the values
	clear(m.entries)
	m.entries, m.sorted, m.keys, m.values, m.items = m.entries[:0], m.sorted[:0], poison.Reset(m.keys), poison.Reset(m.values), m.items[:0]
}

func (m *merge) add(run int32, key []byte, head Head, value []byte) {
	e := mergeEntry{key: span{len(m.keys), len(key)}, run: run, head: head}
	m.keys = append(m.keys, key...)
	if len(value) >= ownValueBytes {
		e.own = records.Clone(value)
	} else {
		e.value = span{len(m.values), len(value)}
		m.values = append(m.values, value...)
	}
	m.added = append(m.added, sortKey{m.abbreviate(key), int32(len(m.entries))})
	m.entries = append(m.entries, e)
	m.runs[run].bytes += e.bytes()
}

func (e *mergeEntry) bytes() int { return e.key.len + e.value.len + len(e.own) }

func (m *merge) value(e *mergeEntry) []byte {
	if e.own != nil {
		return e.own
	}
	return m.values[e.value.off : e.value.off+e.value.len]
}

// key returns the engine key of an entry.
func (m *merge) key(k sortKey) []byte {
	s := m.entries[k.entry].key
	return m.keys[s.off : s.off+s.len]
}

// before reports whether the engine key a comes before b in scan order, ignoring their shards. An empty a comes before every key.
func (m *merge) before(a, b []byte) bool {
	if len(a) == 0 {
		return true
	}
	c := bytes.Compare(a[keyenc.PrefixLen:], b[keyenc.PrefixLen:])
	return c != 0 && (c < 0) != m.reverse
}

// maxPivotBytes bounds the prefix that abbreviate skips.
const maxPivotBytes = 1 << 10

// abbreviate maps an engine key of any shard to a number. A key with a smaller number comes first in the scan.
//
// The keys of a page usually share a long prefix, so their first bytes would not tell them apart. The number therefore encodes the
// offset at which the key first differs from the pivot, which is the first key of the page, followed by the next six bytes.
func (m *merge) abbreviate(key []byte) uint64 {
	key = key[keyenc.PrefixLen:]
	if len(m.pivot) == 0 {
		m.pivot = append(m.pivot, key[:min(len(key), maxPivotBytes)]...)
	}
	shared := 0
	for shared < len(key) && shared < len(m.pivot) && key[shared] == m.pivot[shared] {
		shared++
	}
	var number [8]byte
	if shared < len(m.pivot) && (shared == len(key) || key[shared] < m.pivot[shared]) {
		binary.BigEndian.PutUint16(number[:], uint16(shared)) // the key sorts before the pivot, and a shorter shared prefix sorts earlier
	} else {
		binary.BigEndian.PutUint16(number[:], ^uint16(shared))
	}
	copy(number[2:], key[shared:])
	if m.reverse {
		return ^binary.BigEndian.Uint64(number[:])
	}
	return binary.BigEndian.Uint64(number[:])
}

// less reports whether entry a comes before entry b in the scan.
func (m *merge) less(a, b sortKey) bool {
	return a.abbreviation < b.abbreviation || a.abbreviation == b.abbreviation && m.keyLess(a, b)
}

func (m *merge) keyLess(a, b sortKey) bool { return m.before(m.key(a), m.key(b)) }

// reached reports whether the entry that was added last is at position rank or later among all entries, counting from 1.
func (m *merge) reached(rank int) bool {
	rank -= len(m.added)
	return rank <= 0 || rank <= len(m.sorted) && m.less(m.sorted[rank-1], m.added[len(m.added)-1])
}

// sort merges added into sorted.
func (m *merge) sort() {
	left := len(m.sorted)
	m.sorted = append(m.sorted, m.added...)
	for i, k := range slices.Backward(m.added) {
		at := m.search(k, left, left/(i+1))
		copy(m.sorted[at+i+1:], m.sorted[at:left])
		m.sorted[at+i] = k
		left = at
	}
	m.added = m.added[:0]
}

// search returns the index at which k belongs in sorted[:n]. distance is an estimate of how far before n that index is.
func (m *merge) search(k sortKey, n, distance int) int {
	low, high := n, n
	for step := distance + 1; low > 0; step *= 2 {
		if low = max(low-step, 0); !m.less(k, m.sorted[low]) {
			low++
			break
		}
		high = low
	}
	for low < high {
		if middle := (low + high) / 2; m.less(k, m.sorted[middle]) {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low
}

// countFinal returns how many entries at the front of sorted are final, which means that no unread record can precede them. The
// count is at most limit, if that is positive. more is whether further items may follow.
func (m *merge) countFinal(limit int) (count int, more bool) {
	count = len(m.sorted)
	if limit > 0 {
		count = min(count, limit)
	}
	more = count < len(m.sorted)
	for i := range m.runs {
		if r := &m.runs[i]; r.more {
			more = true
			for count > 0 && m.before(r.last, m.key(m.sorted[count-1])) {
				count--
			}
		}
	}
	return count, more
}

// drop removes the entries that the last page returned, and compacts the buffers.
func (m *merge) drop() {
	if m.returned == 0 {
		return
	}
	for _, s := range m.sorted[:m.returned] {
		e := &m.entries[s.entry]
		m.runs[e.run].bytes -= e.bytes()
		e.run = -1
	}
	m.sorted = append(m.sorted[:0], m.sorted[m.returned:]...)
	m.returned = 0
	entries, keys, values := m.entries, m.keys, m.values
	m.entries, m.keys, m.values, m.moved = entries[:0], keys[:0], values[:0], m.moved[:0]
	for _, e := range entries { // copying in place is safe, because entries move only toward the front
		m.moved = append(m.moved, int32(len(m.entries)))
		if e.run < 0 {
			continue
		}
		key, value := keys[e.key.off:e.key.off+e.key.len], values[e.value.off:e.value.off+e.value.len]
		e.key.off, e.value.off = len(m.keys), len(m.values)
		m.keys, m.values = append(m.keys, key...), append(m.values, value...)
		m.entries = append(m.entries, e)
	}
	clear(entries[len(m.entries):])
	m.pivot = poison.Reset(m.pivot) // choose a new pivot, because the scan has moved past the old one
	for i := range m.sorted {
		s := &m.sorted[i]
		s.entry = m.moved[s.entry]
		s.abbreviation = m.abbreviate(m.key(*s))
	}
}
