// Package collection stores Redis lists, sets, sorted sets and streams as items of one primary. It does no
// I/O and has no clock or randomness: a [Collection] reads through a [Reader] and returns its changes.
// Package redis and cachectl use it. Applications use Redis commands instead.
//
// # Layout
//
// The header is the item with the empty secondary. It holds the type, a random generation and the root
// of a B+tree, so a small collection has no other item. Further nodes, and large elements, are pages.
// The secondary of a page is [Marker], the generation and a number. format.go defines the bytes.
//
// Branches count the elements under each child, so an element is found by rank with point reads.
// A list is ordered by position, a set by member, and a sorted set by score and member. A sorted set
// that outgrows one node gets a second tree, ordered by member. A stream is ordered by ID, and
// is the only kind that exists without elements.
//
// # Invariants
//
//   - Every change writes the header, in the same transaction as its pages. Only the header expires.
//   - Removing or replacing the header removes the collection. Its generation is never used again.
//   - A primary is recorded in [Registry] before it gets pages.
//   - Pages that are written ahead of their header are protected by a lease: see [Generation.Lease].
//
// Therefore the pages of a generation that has neither a header nor a lease can be deleted at any later time. Eviction in the
// library relies on this rule too, so it depends on the position of the generation in a page's key and in a header.
package collection
