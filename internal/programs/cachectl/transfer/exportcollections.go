package transfer

import (
	"errors"
	"iter"
	"strings"

	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// Items is a sequence of items in key order. An error ends it.
type Items = iter.Seq2[client.Item, error]

// Rereader reads a collection again after a scan that was not a snapshot.
type Rereader struct {
	Get      func(key client.Key) (client.Item, error)
	Snapshot func(primary string) Items
}

// WholeCollections passes items on, with each Redis collection as of one moment, and without the
// pages of removed ones. again is nil if items is a snapshot.
func WholeCollections(items Items, again *Rereader) Items {
	return func(yield func(client.Item, error) bool) {
		var held []client.Item   // a header and its pages
		var others []client.Item // of the same primary; they must not come between those
		var prefix string
		release := func() bool {
			for item, err := range again.confirm(append(held, others...)) {
				if !yield(item, err) || err != nil {
					return false
				}
			}
			held, others = nil, nil
			return true
		}
		for item, err := range items {
			if err != nil {
				yield(item, err)
				return
			}
			if held != nil && item.Key.Primary != held[0].Key.Primary && !release() {
				return
			}
			switch own := pagePrefix(item); {
			case own != "":
				prefix = own
				held = append(held, item)
			case held != nil && strings.HasPrefix(item.Key.Secondary, prefix):
				held = append(held, item)
			case collection.IsPage(item.Key.Secondary):
			case held != nil:
				others = append(others, item)
			case !yield(item, nil):
				return
			}
		}
		if held != nil {
			release()
		}
	}
}

// pagePrefix returns how the pages of a header start, or "" if the item cannot have any.
func pagePrefix(item client.Item) string {
	if !isHeader(item.Key, item.Value) {
		return ""
	}
	switch c, err := collection.Open(item.Value, collection.Options{}); {
	case err != nil: // a newer format, so any page may be needed
		return collection.Marker
	case c.Paged():
		return c.Generation().Prefix()
	}
	return ""
}

// confirm returns the items of a collection, or a snapshot if it has changed since its header was read.
func (r *Rereader) confirm(items []client.Item) Items {
	var err error
	if header := items[0]; r != nil {
		var current client.Item
		current, err = r.Get(header.Key)
		if errors.Is(err, client.ErrNotFound) || err == nil && current.Version != header.Version {
			return WholeCollections(r.Snapshot(header.Key.Primary), nil)
		}
	}
	return func(yield func(client.Item, error) bool) {
		for _, item := range items {
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}
