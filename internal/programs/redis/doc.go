// Package redis implements the Redis protocol (RESP2 and RESP3) for package examples/resp. It is built on the public
// API of package cache.
//
// The string k is the item K(k, ""), and field f of the hash k is K(k, f). docs/redis.md lists the
// commands and the differences from Redis.
//
// # Databases and shared state
//
// In databases 1 to 15 the primary is [DatabasePrefix] followed by k. txn.execute replaces the keys
// in a command's arguments with primaries, so only commands that list keys know about databases.
//
// The servers of a cluster share scan cursors (cursors.go), loaded scripts (scriptstore.go) and
// subscriber counts (subscribers.go) as items under "_redisdb/server/", which belong to no database. They write these with the cache's
// own permissions. Nothing under "_redisdb/" is written until the upgrade is finalized.
//
// # Execution
//
// Each connection has one goroutine, which parses, executes and replies. Only a WATCH of many keys starts more.
// A data command is written
// once, against a txn. Consecutive data commands that have already arrived run in one transaction
// (pipeline.go), and so do commands of different connections that wait for the same key (hotkeys.go).
// Each caller is checked and audited by itself (callers.go). If such a group is refused, its commands
// run one by one. Unconditional SETs need no transaction, and share a batch whatever their keys (batches.go).
// No reply is sent before the commit.
//
// A command fails in one of two ways. An error reply, such as INCR on text, leaves the rest of its
// transaction intact, as in Redis. An error in txn.err, such as a limit or a missing permission,
// aborts the whole transaction.
//
// WATCH keeps a fingerprint and a write mark of each key (watch.go). The marks and base.TxInternals are all that this
// package uses beyond the public API. Messages are a second write after the commit, so transactions that publish hold
// their keys until then (publishorder.go). Those that have read the same of a key share it (keyuses.go). The others are
// grouped by the key that they would wait for, so that they share a commit instead of taking turns.
//
// # Collections
//
// Package collection defines how lists, sets, sorted sets and streams are stored. A transaction keeps those that
// it uses in memory (collections.go), and writes them at its end or before another kind of command sees
// their keys. Removing one deletes only its header. The master later deletes the pages (sweeper.go), which
// are hidden until then (leftovers.go). A blocked client holds no transaction (blocked.go).
// A change that exceeds a transaction is staged (staging.go), or else a removal goes in parts (removals.go).
// A script or an EXEC with thousands of keys starts again with higher limits (bulk.go), and prefetch.go saves its round trips.
// A blocked XREAD waits like a pop, but takes nothing away, so no writer waits for it (streamread.go).
//
// # Memory
//
// Arguments point into the connection's input buffer until their reply is encoded. Whatever can reach
// another connection, such as the element of a collection, is copied. Everything that a client can
// make large counts against Options.Memory, and a command that lacks memory waits and runs again. The claims of a
// connection share one account (connmemory.go). A message is stored once for all its subscribers (delivery.go).
//
// # Locks
//
// hub.mu may be held while outbox.mu is taken, both while the memory budget is used without waiting, and
// scriptFlushes.mu while the script cache is cleared. The turns of blocked clients are held during their transaction. All other locks are leaves.
package redis
