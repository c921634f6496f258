package indexes

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// maxListingKeys bounds the keys of one listing, which is a scan of the keys between two checkpoints. It is large because each
// listing seeks in every shard.
const maxListingKeys = 4096

// route is the part of a range that a walk has yet to visit. A walk needs only the keys that existed at its start, because writers
// maintain the indexes for later keys. It must skip later keys, or it would never catch up with writers that keep appending.
type route struct {
	// rest is the remaining range. It ends at the last key that existed when the walk began.
	rest base.Range
	// gap is a part of rest that a listing has found empty, so any key in it is new and can be skipped. It is the zero range if
	// none is known.
	gap base.Range
}

func (r *route) hasGap() bool { return r.gap != base.Range{} }

// untilGap returns the part of the remaining range that precedes the gap, or all of it if there is no gap.
func (r *route) untilGap() base.Range {
	if r.hasGap() {
		return base.Range{Start: r.rest.Start, End: r.gap.Start}
	}
	return r.rest
}

// advance removes the keys of a finished listing from the route, and reports whether anything is left.
func (r *route) advance(l listing) (more bool) {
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

// listing says how far one call of lister.list has read.
type listing struct {
	last     base.Key
	complete bool // the listing has reached the end of route.untilGap
}

// lister reads the keys of a walk, some thousands at a time. It reads outside any transaction, so that inserts cause no conflicts.
type lister struct {
	store           Store
	began           base.Version // keys with later versions were written during the walk
	keys            int          // the number of keys per listing
	secondaryPrefix string       // see base.ReadOptions
}

// route returns the route over the keys that currently exist in a range. It is empty if there are none.
func (ls *lister) route(ctx context.Context, r base.Range) (route, error) {
	last, err := ls.store.lastKey(ctx, r, base.ReadOptions{SecondaryPrefix: ls.secondaryPrefix})
	return route{rest: r.Through(last, false)}, err
}

// list visits the next items of a route. If the last of them was written during the walk, writers may be appending there, so list
// also looks for the next gap.
func (ls *lister) list(ctx context.Context, r *route, visit func(base.Item)) (l listing, _ error) {
	seen := 0
	for item, err := range ls.store.Scan(ctx, r.untilGap(), base.ReadOptions{SecondaryPrefix: ls.secondaryPrefix}) {
		if err != nil {
			return l, err
		}
		visit(item)
		l.last = item.Key
		seen++
		if seen < ls.keys {
			continue
		}
		if item.Version > ls.began && !r.hasGap() {
			r.gap, err = ls.findGap(ctx, r.rest, l.last)
		}
		return l, err
	}
	l.complete = true
	return l, nil
}

// findGap skips the recently written keys after a position, and returns the empty range that follows them. Versions only decide
// where to look. The range is empty in any case, so wrong clocks do no harm.
func (ls *lister) findGap(ctx context.Context, rest base.Range, after base.Key) (base.Range, error) {
	gap := rest.After(after, false)
	for item, err := range ls.store.Scan(ctx, gap, base.ReadOptions{KeysOnly: true, SecondaryPrefix: ls.secondaryPrefix}) {
		if err != nil {
			return base.Range{}, err
		}
		if item.Version <= ls.began {
			gap.End = item.Key
			break
		}
		gap = gap.After(item.Key, false)
	}
	return gap, nil
}

// backlog holds the keys of a listing that a job has yet to handle.
type backlog struct {
	keys  []base.Key
	sizes []int // the size of each key's value
}

// head returns up to n keys from the start, or fewer once their values have reached pageBytes.
func (b *backlog) head(n int) []base.Key {
	bytes := 0
	for i, size := range b.sizes {
		if i == n || bytes >= pageBytes {
			return b.keys[:i]
		}
		bytes += size
	}
	return b.keys
}

func (b *backlog) drop(n int) {
	b.keys = b.keys[n:]
	b.sizes = b.sizes[n:]
}

// walk runs the step do over the keys of a range that have the secondary prefix, and saves a checkpoint after each listing.
func (j *job[T]) walk(ctx context.Context, r base.Range, secondaryPrefix string, do step[T]) error {
	ls := lister{store: j.store, began: j.began, keys: j.listingKeys, secondaryPrefix: secondaryPrefix}
	var remaining route
	err := retry(ctx, func() (err error) {
		remaining, err = ls.route(ctx, r)
		return err
	})
	if err != nil || remaining.rest.Empty() {
		return err
	}
	for {
		var l listing
		var todo backlog
		began := time.Now()
		err := retry(ctx, func() (err error) {
			todo = backlog{}
			l, err = ls.list(ctx, &remaining, func(item base.Item) {
				if strings.HasPrefix(item.Key.Secondary, secondaryPrefix) {
					todo.keys = append(todo.keys, item.Key)
					todo.sizes = append(todo.sizes, len(item.Value))
				}
			})
			return err
		})
		for err == nil && len(todo.keys) > 0 {
			j.opts.pause(ctx, began)
			began = time.Now()
			err = j.advance(ctx, &todo, do)
		}
		if err != nil {
			return err
		}
		j.after = cmp.Or(l.last, j.after)
		if !remaining.advance(l) {
			return nil
		}
		if err := j.save(ctx); err != nil {
			return err
		}
		j.opts.pause(ctx, began)
	}
}
