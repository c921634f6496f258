package storage

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/records"
)

// Scanner reads pages of records from a snapshot, from any shards in any order. It is not safe for concurrent use. It pins data
// files and memtables, so close it promptly, and use a new one for the next series of pages.
type Scanner struct {
	sn *Snapshot
	it *iterator // nil until the first page
	// page is taken from the store's pool with the iterator.
	page *records.Page
	// sizes, if not nil, collects the lengths of the values (see Snapshot.PageSizes).
	sizes *[]int
}

// Scan returns a Scanner over the snapshot.
func (sn *Snapshot) Scan() *Scanner { return &Scanner{sn: sn} }

// Close releases the scanner. It is idempotent.
func (sc *Scanner) Close() error {
	if sc.it == nil { // no iterator was needed, for example because the scan cache had the page
		sc.returnBuilder()
		return nil
	}
	return sc.sn.s.release(sc)
}

func (sc *Scanner) returnBuilder() {
	if sc.page != nil {
		sc.sn.s.pages.Put(sc.page)
		sc.page = nil
	}
}

func (sc *Scanner) closeHandle() error {
	sc.returnBuilder()
	steps, wasted := sc.it.cost(int(sc.sn.s.idleTables.Load()))
	sc.sn.s.steps.Add(int64(steps))
	if levels := sc.sn.s.extraLevels.Load(); levels > 0 {
		sc.sn.s.scanDebt.Add(sc.it.debt(levels))
	}
	if wasted > fewWastedSteps {
		sc.sn.s.wasted.Add(int64(wasted))
	}
	return sc.it.Close()
}

// Page appends the next items of a shard to dst, in ascending or descending key order, and reports whether the range has more. The
// items belong to the caller. With an error, it returns the items appended so far. It fails with ErrUnavailable soon after ctx is
// canceled, even while it is skipping deleted or expired keys.
func (sc *Scanner) Page(ctx context.Context, dst []base.Item, req PageRequest) (items []base.Item, more bool, err error) {
	s := sc.sn.s
	if err := s.enter(); err != nil {
		return dst, false, err
	}
	defer s.leave()
	defer diskio.RecoverPanic(s.cfg.Logger, "scan", &err)
	p := sc.builder()
	if !p.SetBounds(req) {
		return dst, false, nil
	}
	if err := sc.seek(p.Lower, p.Upper); err != nil {
		return dst, false, err
	}
	p.Begin(dst, req)
	more, err = sc.fill(ctx, req)
	items = p.Finish()
	sc.probeRuns(ctx)
	if invalid := sc.sn.valid(req.Shard); invalid != nil {
		return dst, false, invalid
	}
	return items, more, err
}

// probeRuns records the runs of deleted keys that the last page has passed in the gap index, so that later scans can skip them.
// That at most doubles the cost of this page.
func (sc *Scanner) probeRuns(ctx context.Context) {
	if sc.it == nil {
		return
	}
	for _, run := range sc.it.runs {
		if ctx.Err() == nil {
			sc.sn.s.probeGap(ctx, run)
		}
	}
	sc.it.runs = nil
}

// builder returns the buffer in which pages are built. It takes one from the pool on first use.
func (sc *Scanner) builder() *records.Page {
	if sc.page == nil {
		sc.page = sc.sn.s.pages.Get().(*records.Page)
	}
	return sc.page
}

// seek sets the bounds of the iterator, and creates the iterator on first use. One iterator serves all pages, because creating one
// costs more than reading a hundred small items.
func (sc *Scanner) seek(lower, upper []byte) error {
	if sc.it != nil {
		sc.it.SetBounds(lower, upper)
		return nil
	}
	var gaps gapList
	if sc.sn.gaps != nil {
		gaps = *sc.sn.gaps
	}
	it, err := newIterator(sc.sn.snap, gaps, lower, upper)
	if err != nil {
		return sc.sn.s.ioError("scan", err)
	}
	sc.it = it
	sc.sn.s.register(sc)
	return nil
}

// fill reads one page into the builder and reports whether there is more.
func (sc *Scanner) fill(ctx context.Context, req PageRequest) (more bool, err error) {
	ok, err := sc.first(ctx, sc.page.Lower, sc.page.Upper, &req)
	for ok && err == nil {
		var live bool
		if live, more, err = sc.addItem(req); more || err != nil {
			return more, err
		}
		ok, err = sc.next(ctx, live, &req)
	}
	if err != nil {
		return false, err
	}
	if err := sc.it.Error(); err != nil {
		return false, sc.sn.s.ioError("scan", err)
	}
	return false, nil
}

// first moves to the first record within the bounds that matches the request.
func (sc *Scanner) first(ctx context.Context, lower, upper []byte, req *PageRequest) (ok bool, err error) {
	ok, err = sc.it.First(ctx, lower, upper, req.Reverse)
	if ok && req.SecondaryPrefix != "" {
		return sc.it.SkipTo(ctx, req.SecondaryPrefix)
	}
	return ok, err
}

// next moves to the next record that matches the request. live is false if the current record has expired.
func (sc *Scanner) next(ctx context.Context, live bool, req *PageRequest) (ok bool, err error) {
	if live && req.Distinct {
		ok, err = sc.it.NextPrimary(ctx)
	} else {
		ok, err = sc.it.Next(ctx)
	}
	if ok && req.SecondaryPrefix != "" {
		return sc.it.SkipTo(ctx, req.SecondaryPrefix)
	}
	return ok, err
}

// addItem adds the iterator's current record to the page, unless the record has expired (live is false) or the page is already
// full (full is true).
func (sc *Scanner) addItem(req PageRequest) (live, full bool, err error) {
	head, value, err := sc.record()
	if err != nil || head.Expired(req.Now) {
		return false, false, err
	}
	p := sc.page
	if p.Full(req) {
		return true, true, nil
	}
	if err := p.AddKey(sc.it.Key()); err != nil {
		return true, false, err
	}
	p.AddItem(head, value, req.KeysOnly)
	if sc.sizes != nil {
		*sc.sizes = append(*sc.sizes, len(value))
	}
	return true, false, nil
}

// record decodes the iterator's record. The value is valid until the iterator moves.
func (sc *Scanner) record() (Head, []byte, error) {
	buf, err := sc.it.ValueAndErr()
	if err != nil {
		return Head{}, nil, sc.sn.s.ioError("scan", err)
	}
	head, n, err := records.DecodeHead(buf)
	return head, buf[n:], err
}
