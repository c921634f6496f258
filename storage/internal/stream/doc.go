// Package stream encodes and decodes the snapshot of a shard: all its entries in
// key order, as a stream of checksummed blocks.
//
// A stream consists of a header, any number of data blocks and a trailer. The header
// names the shard, so a stream cannot be mistaken for that of another shard. Each
// block has its number and two checksums, one for its frame and one for its content.
// The trailer has counts, and a SHA-256 digest of everything except the creation
// time. A reader therefore detects flipped bits, truncation, missing, repeated or
// reordered blocks, unsorted or duplicate keys, and trailing bytes. It reports each
// fault with its offset.
//
// The digest depends only on the contents: two streams of the same shard with the
// same entries have the same digest, regardless of when they were written.
//
// The package does not depend on files or the storage engine, and does not interpret
// keys. It never allocates more than the size of its input plus 1 MiB.
//
// Readers and Writers are not safe for concurrent use.
package stream
