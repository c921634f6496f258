package changes

import (
	"cmp"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// reportedPerDropped bounds wasted reads: a watch reports at least this many bytes of existing items for each byte of read-ahead that
// it discards.
const reportedPerDropped = 4

// itemSource buffers the existing items of some shards of one lane.
type itemSource struct {
	lane    *lane
	shards  []base.ShardID
	buf     []storage.Change // read, and not yet reported
	reached base.Key         // the last key that has been read
	more    bool             // there may be items after reached
}

// page reports the next existing items, as of the position of the watch. Items that were read ahead are not valid at a later position,
// so page continues until they are cheap to discard, or until the watch has to renew its range.
func (w *watch) page() error {
	var sources []*itemSource
	for _, l := range w.lanes {
		for shards := range slices.Chunk(l.shards, cmp.Or(l.itemShards, len(l.shards))) {
			sources = append(sources, &itemSource{lane: l, shards: shards, reached: w.at.Scanned, more: true})
		}
	}
	for reported := 0; ; {
		narrowed, err := w.refill(sources)
		if err != nil {
			return err
		}
		reported += w.reportItems(sources)
		ahead := 0
		for _, s := range sources {
			ahead += bytesOf(s.buf)
		}
		if w.stopped || !w.at.Scanning || narrowed || reported >= reportedPerDropped*ahead || time.Now().After(w.renew) {
			return nil
		}
	}
}

// refill reads the next items of the sources that have run empty. It reports whether it has lowered the itemShards of a lane.
func (w *watch) refill(sources []*itemSource) (narrowed bool, _ error) {
	queries := make([]*query, len(sources))
	for i, s := range sources {
		if len(s.buf) == 0 && s.more {
			queries[i] = &query{kind: askItems, shards: s.shards, rng: w.Range, after: base.Position{Key: s.reached}, to: w.at.At.Version, keysOnly: w.KeysOnly}
		}
	}
	answers, err := w.askAll(queries)
	if err != nil {
		return false, err
	}
	w.served = time.Now()
	for i, a := range answers {
		if a == nil {
			continue
		}
		s := sources[i]
		s.buf, s.reached, s.more = a.changes, a.reached.Key, a.more
		w.complete = max(w.complete, a.clock)
		if !a.more || len(a.changes) == 0 {
			continue
		}
		// The serving node reads one item ahead on each shard. An answer has to have room for several times that.
		fit := max(1, maxAnswerBytes/reportedPerDropped/max(1, bytesOf(a.changes)/len(a.changes)))
		if len(s.shards) > 2*fit {
			s.lane.itemShards, narrowed = fit, true
		}
	}
	return narrowed, nil
}

// reportItems yields, in key order, the items that no unread item can precede. It returns their size.
func (w *watch) reportItems(sources []*itemSource) (bytes int) {
	bound, more := base.Key{}, false
	for _, s := range sources {
		if s.more && (!more || s.reached.Compare(bound) < 0) {
			bound, more = s.reached, true
		}
	}
	for !w.stopped {
		var first *itemSource
		for _, s := range sources {
			if len(s.buf) > 0 && (!more || s.buf[0].Key.Compare(bound) <= 0) && (first == nil || s.buf[0].Key.Compare(first.buf[0].Key) < 0) {
				first = s
			}
		}
		if first == nil {
			w.at.Scanning, w.at.Scanned = more, bound
			break
		}
		c := first.buf[0]
		first.buf[0], first.buf = storage.Change{}, first.buf[1:]
		w.at.Scanned, bytes = c.Key, bytes+c.Bytes()
		w.change(&c, false)
	}
	return bytes
}
