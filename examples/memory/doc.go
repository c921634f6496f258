// Package memory bounds what the requests of a server hold together: their input, their replies and the work between.
//
// Each connection has an [Account] with a shared [Budget], and adds to its claims before or as it allocates. Large accounts may
// fill only three quarters of the budget, and wait for memory in the order of their arrival. Small ones do not queue behind them.
//
// # Why waiting cannot deadlock
//
// Work of unknown size runs under [Claim.Retry], which gives back what it has added before it waits. The input of the request
// cannot be given back, so these rules ensure that someone who holds input can always continue:
//
//   - A request whose input is complete may overdraw the budget, one at a time. It then depends on nobody but the cache.
//   - Input of known size is reserved at once, with [Claim.Await].
//   - Input that may grow further uses [Claim.AwaitPart], and may fill only half of the large part. The other half is for one
//     account at a time, the finisher, so that it can complete its input.
//   - While requests wait, the largest accounts whose clients have stalled are closed.
//
// A request therefore waits as long as the queue moves. Its timeout counts from the last time that it did.
//
// # Locks
//
// Budget.mu may be held while Account.mu is taken. Neither is held while an account is closed.
package memory
