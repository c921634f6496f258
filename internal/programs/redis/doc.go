// Package redis implements the Redis protocol (RESP2 and RESP3) for package examples/resp. It is built on the public
// API of package cache.
//
// The string k is the item K(k, ""), and field f of the hash k is K(k, f). docs/redis.md lists the
// commands and the differences from Redis.
//
// # Databases and shared state
//
// In databases 1 to 15 the primary is [DatabasePrefix] followed by k. txn.execute replaces the keys
// in a command's arguments with primaries, so only commands that list keys need to handle databases.
//
// The servers of a cluster share scan cursors (cursors.go), loaded scripts (scriptstore.go) and subscriber counts
// (subscribers.go) as items under "_redisdb/server/", which belong to no database. A server writes these items with the cache's
// full permissions, not the client's. Nothing under "_redisdb/" is written until the upgrade is finalized.
//
// # Execution
//
// Each connection has one goroutine, which parses, executes and replies. Only a WATCH of many keys starts more.
// Each data command has a single implementation, which operates on a txn, this package's wrapper of a cache transaction.
// Consecutive data commands that have already arrived run in one transaction (pipeline.go), and so do commands of different
// connections that wait for the same key (hotkeys.go). Permissions are still checked, and audit records written, for each
// caller separately (callers.go). If a shared transaction is rejected, its commands run one by one. Unconditional SETs need no
// transaction, and share a batch whatever their keys (batches.go). No reply is sent before the commit.
//
// A command fails in one of two ways. An error reply, such as INCR on text, leaves the rest of its
// transaction intact, as in Redis. An error in txn.err, such as a limit or a missing permission,
// aborts the whole transaction.
//
// WATCH records two things for each key (watch.go). A fingerprint, which is a hash of the secondaries and versions of the key's
// items, reveals most changes. A base.WriteMark, which is a position in the key's history, also reveals an item that was created
// and deleted again. Write marks and base.TxInternals are all that this package uses beyond the public API.
//
// # Pub/Sub
//
// The messages that a transaction publishes are stored by a separate write after its commit. To keep messages in commit order,
// such a transaction locks its keys, within this server, until its messages are written (publishorder.go). Transactions that
// have only read a key, and got the same results, share its lock (keyuses.go). Other transactions that need the same key are
// grouped, so that they share one commit instead of waiting for each other.
//
// # Collections
//
// Package collection defines how lists, sets, sorted sets and streams are stored: as a header item and, if they are large,
// further items called pages. A transaction keeps the collections that it uses in memory (collections.go). It writes them at
// its end, or before another kind of command accesses their keys.
//
// Removing a collection deletes only its header. The server that the Sentinel ports report as the master deletes the pages later
// (sweeper.go). Until then, they are hidden from clients (leftovers.go).
//
// Some commands are too large for one transaction:
//
//   - A large change is staged: a new copy of the collection's pages is written ahead of the transaction, which then writes only
//     the header (staging.go).
//   - A large removal of elements can instead be split into several transactions (removals.go).
//   - A script or an EXEC with thousands of keys restarts with higher limits (bulk.go). Its keys are fetched together, to save
//     round trips (prefetch.go).
//
// A blocked client holds no transaction (blocked.go). A blocked XREAD waits like a blocked pop, but it removes nothing, so no
// writer waits for it (streamread.go).
//
// # Memory
//
// Arguments point into the connection's input buffer until their reply is encoded. Data that can reach another connection, such
// as the element of a collection, is copied. Every allocation that a client can make large counts against the budget
// Options.Memory. A command that exceeds the budget waits for memory and runs again. The reservations of a connection share one
// memory.Account (connmemory.go). A published message is stored once for all its subscribers (delivery.go).
//
// # Locks
//
// Locks are leaves, with these exceptions:
//
//   - hub.mu may be held while outbox.mu is taken.
//   - Both may be held during calls to the memory budget that do not wait.
//   - scriptFlushes.mu is held while the script cache is cleared.
//   - blockedClient.turn is held during the transaction that pops an element for that client.
package redis
