package base

import "iter"

// TxInternals is the part of a running transaction that only the Redis server uses.
type TxInternals interface {
	// AllowBulk raises the limits for a transaction that removes many primaries. The transaction must not have a request ID.
	AllowBulk()
	// Prefetch announces that some primaries are about to be read. It does not consume the sequence if all shards are local.
	Prefetch(primaries iter.Seq[string]) error
	// Limits returns the limits of the transaction's writes.
	Limits() Limits
}
