package harness

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
)

// The model of an indexed table is a list of rows. It answers a lookup by filtering and sorting them.

// ticket is a row. No two writes have the same Serial.
type ticket struct {
	Serial int64
	Ref    string
	Emails []string
	Status string
	Due    int
	Tags   []string
	Text   string
}

type ticketRows []cache.Entry[ticket]

const (
	ticketPrefix   = "ticket/"
	evictedTickets = ticketPrefix + "e"
	ticketGroups   = 12 // primaries of each of the three kinds
	ticketValues   = 150
	ticketDays     = 8
)

func ticketsByRef() cache.UniqueIndex[ticket] {
	return cache.UniqueIndex[ticket]{Name: "ref", Values: func(t ticket) []string { return []string{t.Ref} }}
}

func ticketsByEmail() cache.UniqueIndex[ticket] {
	return cache.UniqueIndex[ticket]{Name: "email", Values: func(t ticket) []string { return t.Emails }}
}

func ticketsByDue() cache.OrderedIndex[ticket] {
	return cache.OrderedIndex[ticket]{Name: "due", Keys: func(t ticket) []cache.Key {
		return []cache.Key{cache.K(t.Status, cache.Tuple(t.Due))}
	}}
}

// ticketsByTag can have several keys of a row in one primary.
func ticketsByTag() cache.OrderedIndex[ticket] {
	return cache.OrderedIndex[ticket]{Name: "tag", Keys: func(t ticket) (keys []cache.Key) {
		for _, tag := range t.Tags {
			keys = append(keys, cache.K("tags", tag))
		}
		return keys
	}}
}

func uniqueTicketIndexes() []cache.UniqueIndex[ticket] {
	return []cache.UniqueIndex[ticket]{ticketsByRef(), ticketsByEmail()}
}

// ticketSchema returns the schema of the old program, or of the new one, which has two more indexes.
func ticketSchema(isNew bool) cache.Schema[ticket] {
	schema := cache.Schema[ticket]{
		Name: "tickets", PrimaryPrefix: ticketPrefix, SecondaryPrefix: "row/", Codec: cache.StrictJSON[ticket](),
		Indexes: []cache.Index[ticket]{ticketsByRef(), ticketsByDue()},
	}
	if isNew {
		schema.Indexes = append(schema.Indexes, ticketsByEmail(), ticketsByTag())
	}
	return schema
}

// someTicketKey returns one of 108 keys. A third of them are under the eviction rule.
func someTicketKey(rng *rand.Rand) cache.Key {
	primary := fmt.Sprint(ticketPrefix, oneOf(rng, "a", "b\x00", "e"), rng.IntN(ticketGroups))
	return cache.K(primary, oneOf(rng, "row/", "row/\x01", "row/x"))
}

func someTicketValue(rng *rand.Rand) string { return fmt.Sprint("value-", rng.IntN(ticketValues)) }
func someStatus(rng *rand.Rand) string      { return oneOf(rng, "open", "open\x00", "closed") }
func someTag(rng *rand.Rand) string         { return oneOf(rng, "", "\x00", "\x01", "a", "a\x00", "ab", "b") }

// changeTicket changes some fields, and slices in place.
func changeTicket(rng *rand.Rand, t *ticket) {
	isNew := t.Ref == ""
	if isNew || rng.IntN(3) == 0 {
		t.Ref = someTicketValue(rng)
	}
	if isNew || rng.IntN(2) == 0 {
		t.Status = someStatus(rng)
		t.Due = rng.IntN(ticketDays) - 2
	}
	changeList(rng, &t.Emails, 2, someTicketValue)
	changeList(rng, &t.Tags, 3, someTag)
	t.Text = strings.Repeat("x", 200)
}

func changeList(rng *rand.Rand, list *[]string, longest int, some func(*rand.Rand) string) {
	switch n := rng.IntN(longest + 3); {
	case n < len(*list):
		(*list)[n] = some(rng)
	case n == len(*list) && n < longest:
		*list = append(*list, some(rng))
	case n == longest:
		*list = nil
	}
}

// with returns the rows that have a value in a unique index.
func (rows ticketRows) with(index cache.UniqueIndex[ticket], value string) ticketRows {
	return slices.DeleteFunc(slices.Clone(rows), func(row cache.Entry[ticket]) bool { return !slices.Contains(index.Values(row.Value), value) })
}

// collides reports whether a row would share a value with another one.
func (rows ticketRows) collides(index cache.UniqueIndex[ticket], key cache.Key, t ticket) bool {
	other := func(row cache.Entry[ticket]) bool { return row.Key != key }
	return slices.ContainsFunc(index.Values(t), func(value string) bool { return slices.ContainsFunc(rows.with(index, value), other) })
}

// ticketQuery is the arguments of a Find.
type ticketQuery struct {
	index   cache.OrderedIndex[ticket]
	keys    cache.Range
	reverse bool
}

func someTicketQuery(rng *rand.Rand) ticketQuery {
	q := ticketQuery{index: ticketsByDue(), keys: cache.Primary(someStatus(rng)), reverse: rng.IntN(2) == 0}
	bound := func() string { return cache.Tuple(rng.IntN(ticketDays) - 2) }
	if rng.IntN(2) == 0 {
		q.index = ticketsByTag()
		q.keys = cache.Primary("tags")
		bound = func() string { return someTag(rng) }
	}
	q.keys = oneOf(rng, q.keys, q.keys.Between(bound(), bound()), q.keys.Between(bound(), ""), q.keys.Prefix(bound()))
	return q
}

func (q ticketQuery) options(more ...cache.ReadOption) []cache.ReadOption {
	if q.reverse {
		return append(more, cache.Reverse())
	}
	return more
}

func (q ticketQuery) String() string {
	return fmt.Sprintf("%v in index %s, reverse %v", q.keys, q.index.Name, q.reverse)
}

// hit is a match without its value.
type hit struct {
	indexKey cache.Key
	row      cache.Key
	version  cache.Version
	expiry   cache.Version // for messages
}

func newHit(indexKey cache.Key, row cache.Entry[ticket]) hit {
	return hit{indexKey: indexKey, row: row.Key, version: row.Version, expiry: base.VersionAt(row.ExpiresAt)}
}

func (h hit) String() string {
	return fmt.Sprintf("%v at %v (version %d, expiry %d)", h.row, h.indexKey, h.version, h.expiry)
}

// hitsOnlyIn returns the hits of a that b lacks.
func hitsOnlyIn(a, b []hit) []hit {
	return slices.DeleteFunc(slices.Clone(a), func(h hit) bool { return slices.Contains(b, h) })
}

func hitOf(m cache.Match[ticket]) hit { return newHit(m.IndexKey, m.Entry) }

func (q ticketQuery) compare(a, b hit) int {
	if q.reverse {
		a, b = b, a
	}
	return cmp.Or(a.indexKey.Compare(b.indexKey), a.row.Compare(b.row))
}

// find returns what a query must yield.
func (rows ticketRows) find(q ticketQuery) (hits []hit) {
	for _, row := range rows {
		for _, key := range q.index.Keys(row.Value) {
			if q.keys.Contains(key) {
				hits = append(hits, newHit(key, row))
			}
		}
	}
	slices.SortFunc(hits, q.compare)
	return slices.Compact(hits)
}

// someDisjointRanges returns the groups of a query's index in any order, each split in two.
func someDisjointRanges(rng *rand.Rand, q ticketQuery) (ranges []cache.Range) {
	groups, middle := []string{"open", "open\x00", "closed"}, cache.Tuple(rng.IntN(ticketDays)-2)
	if q.index.Name == ticketsByTag().Name {
		groups, middle = []string{"tags"}, "a"
	}
	for _, group := range groups {
		ranges = append(ranges, cache.Primary(group).Between("", middle), cache.Primary(group).Between(middle, ""))
	}
	rng.Shuffle(len(ranges), reflect.Swapper(ranges))
	return ranges[:1+rng.IntN(len(ranges))]
}

// findAny returns what a query must yield with several ranges instead of its own.
func (rows ticketRows) findAny(q ticketQuery, ranges []cache.Range) (hits []hit) {
	for _, r := range ranges {
		hits = append(hits, rows.find(ticketQuery{index: q.index, keys: r})...)
	}
	slices.SortStableFunc(hits, func(a, b hit) int {
		return cmp.Or(strings.Compare(a.indexKey.Secondary, b.indexKey.Secondary), a.row.Compare(b.row))
	})
	if q.reverse {
		slices.Reverse(hits)
	}
	return hits
}

// entries counts the entries of all four indexes.
func (rows ticketRows) entries() (count int64) {
	distinct := func(list []string) int64 { return int64(len(slices.Compact(slices.Sorted(slices.Values(list))))) }
	for _, row := range rows {
		count += 2 + distinct(row.Value.Emails) + distinct(row.Value.Tags)
	}
	return count
}

// unchangedIn returns the rows that a later scan has too. It leaves out those that expire, since a clock may have jumped between.
func (rows ticketRows) unchangedIn(later ticketRows) ticketRows {
	return slices.DeleteFunc(slices.Clone(rows), func(row cache.Entry[ticket]) bool {
		same := func(other cache.Entry[ticket]) bool { return other.Key == row.Key && other.Version == row.Version }
		return !row.ExpiresAt.IsZero() || !slices.ContainsFunc(later, same)
	})
}
