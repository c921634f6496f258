package archiver

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/base"
)

// seeker is a store that can start a listing in the middle.
type seeker interface {
	// ListAfter is like List, but yields only the names that sort after the name after.
	ListAfter(ctx context.Context, prefix, after string) iter.Seq2[base.ObjectInfo, error]
}

func (o objects) canSeek() bool {
	_, ok := o.store.(seeker)
	return ok
}

// list lists the objects under a prefix. It skips the names up to after only if the store is a seeker, so the caller must filter too.
func (o objects) list(ctx context.Context, prefix, after string) iter.Seq2[base.ObjectInfo, error] {
	if store, ok := o.store.(seeker); ok && after != "" {
		return store.ListAfter(ctx, prefix, after)
	}
	return o.store.List(ctx, prefix)
}

// first returns the first name under a prefix that is greater than after, or "".
func (o objects) first(ctx context.Context, prefix, after string) (name string, err error) {
	err = o.eachAfter(ctx, prefix, after, func(info base.ObjectInfo) bool {
		name = info.Name
		return false
	})
	return name, err
}

// lineages returns the IDs of all lineages. It takes one request for each, if the store is a seeker.
func (o objects) lineages(ctx context.Context) (ids []string, err error) {
	for after, more := "", true; more && err == nil; {
		more = false
		err = o.eachAfter(ctx, "", after, func(info base.ObjectInfo) bool {
			if id, _ := lineageOf(info.Name); id != "" && info.Name > after {
				ids = append(ids, id)
				after = id + "0" // "0" follows "/", so this skips the rest of the lineage
				more = o.canSeek()
			}
			return !more
		})
	}
	return ids, err
}

// lastSegment returns the newest segment under the first prefix that has any, or the zero Segment.
func (o objects) lastSegment(ctx context.Context, prefixes ...string) (last Segment, err error) {
	for i := 0; i < len(prefixes) && last.Name == "" && err == nil; i++ {
		err = o.each(ctx, prefixes[i], func(info base.ObjectInfo) bool {
			if segment, ok := parseSegment(info); ok {
				last = segment
			}
			return true
		})
	}
	return last, err
}

// header reads an object, and returns its verified header.
func (o objects) header(ctx context.Context, name string) (header, error) {
	data, err := o.get(ctx, name)
	if err != nil {
		return header{}, err
	}
	h, _, err := decodeHeader(name, data)
	return h, err
}
