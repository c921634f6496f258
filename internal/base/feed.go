package base

// The feed is what the archiver watches: the changes of all keys, and records of other state that a restore needs, such as
// request IDs. A record is a put in a shard's history whose key has an empty primary, so it is never the key of an item.

// Feed returns the range that stands for the feed. It contains all keys and all records. Validate rejects it, so applications
// cannot watch it. A cluster supports it only from Format030 on.
func Feed() Range { return Range{Start: Key{Secondary: "\x00"}} }

// IsFeedRecord reports whether a change is a record of the feed.
func IsFeedRecord(kind EventKind, key Key) bool { return kind == EventPut && key.Primary == "" }

// WithoutFeedRecords returns the part of a range that can contain items.
func WithoutFeedRecords(r Range) Range {
	if r.Start.Primary == "" {
		r.Start = Key{Primary: "\x00"}
	}
	return r
}
