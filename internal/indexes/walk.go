package indexes

import (
	"cmp"
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// maxListingKeys bounds the keys between two checkpoints. Each listing seeks in every shard.
const maxListingKeys = 4096

// route is the part of a range that a walk has yet to visit. A walk needs only the keys that existed at its start, because writers
// maintain the indexes for later ones. It must leave those out, or it would never catch up with writers that append.
type route struct {
	// rest ends at the last key that existed when the walk began.
	rest base.Range
	// gap is a part of rest that a listing has found empty. It is the zero range if none is known.
	gap base.Range
}

func (r *route) hasGap() bool { return r.gap != base.Range{} }

// stretch returns the keys up to the gap.
func (r *route) stretch() base.Range {
	if r.hasGap() {
		return base.Range{Start: r.rest.Start, End: r.gap.Start}
	}
	return r.rest
}

// advance moves past a listing of the stretch, and reports whether anything is left.
func (r *route) advance(l *listing) (more bool) {
	switch {
	case !l.complete:
		r.rest = r.rest.After(l.last, false)
	case r.hasGap():
		r.rest.Start = r.gap.End
		r.gap = base.Range{}
	default:
		return false
	}
	return !r.rest.Empty()
}

// listing is the next keys of a walk. They are read outside the transactions, so that inserts cause no conflicts.
type listing struct {
	keys     []base.Key
	sizes    []int    // of their values
	last     base.Key // including those that were not wanted
	complete bool     // it has reached the end of the stretch
}

// head returns up to n keys from the start, whose values fit a page.
func (l *listing) head(n int) []base.Key {
	bytes := 0
	for i, size := range l.sizes {
		if i == n || bytes >= pageBytes {
			return l.keys[:i]
		}
		bytes += size
	}
	return l.keys
}

func (l *listing) drop(n int) {
	l.keys = l.keys[n:]
	l.sizes = l.sizes[n:]
}

// walk runs steps for the wanted keys of a range, and saves a checkpoint after each listing.
func (j *job[T]) walk(ctx context.Context, r base.Range, wanted func(base.Key) bool, do step[T]) error {
	var last base.Key
	err := retry(ctx, func() (err error) {
		last, err = j.store.lastKey(ctx, r, base.ReadOptions{})
		return err
	})
	if err != nil || last.IsZero() {
		return err
	}
	remaining := route{rest: r.Through(last, false)}
	for {
		var l listing
		began := time.Now()
		err := retry(ctx, func() (err error) {
			l, err = j.list(ctx, &remaining, wanted)
			return err
		})
		for err == nil && len(l.keys) > 0 {
			j.pause(ctx, began)
			began = time.Now()
			err = j.advance(ctx, &l, do)
		}
		if err != nil {
			return err
		}
		j.after = cmp.Or(l.last, j.after)
		if !remaining.advance(&l) {
			return nil
		}
		if err := j.save(ctx); err != nil {
			return err
		}
		j.pause(ctx, began)
	}
}

// list returns the next listing of a route. If that ends at a key which was written during the job, writers may be appending
// there, so it also looks for the next gap.
func (j *job[T]) list(ctx context.Context, r *route, wanted func(base.Key) bool) (l listing, _ error) {
	seen := 0
	for item, err := range j.store.Scan(ctx, r.stretch(), base.ReadOptions{}) {
		if err != nil {
			return l, err
		}
		if wanted(item.Key) {
			l.keys = append(l.keys, item.Key)
			l.sizes = append(l.sizes, len(item.Value))
		}
		l.last = item.Key
		seen++
		if seen < j.listingKeys {
			continue
		}
		if item.Version > j.began && !r.hasGap() {
			r.gap, err = j.findGap(ctx, r.rest, l.last)
		}
		return l, err
	}
	l.complete = true
	return l, nil
}

// findGap skips the recently written keys after a position, and returns the empty range that follows them. Versions only choose
// where to look: the range is empty whatever the clocks say.
func (j *job[T]) findGap(ctx context.Context, rest base.Range, after base.Key) (base.Range, error) {
	gap := rest.After(after, false)
	for item, err := range j.store.Scan(ctx, gap, base.ReadOptions{KeysOnly: true}) {
		if err != nil {
			return base.Range{}, err
		}
		if item.Version <= j.began {
			gap.End = item.Key
			break
		}
		gap = gap.After(item.Key, false)
	}
	return gap, nil
}
