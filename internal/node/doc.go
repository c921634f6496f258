// Package node assembles a cache and implements the pipeline that every operation passes through. The pipeline checks arguments
// against the limits, rejects calls that cannot be served, runs the others on the shards, and converts every failure to a *base.Error.
// It also records the metrics, hot keys and slow operations of all calls.
//
// A node is either standalone or part of a cluster. The pipeline is the same for both.
//
// Open opens the store, then the shards in it, and then starts the alert loop (Node.watch). Close stops them in reverse order. A disk
// failure fences the node: Done is closed, Err returns the cause, OnFatal is called, and every later call fails with that cause. The
// process keeps running.
//
// Lock order: ownPolicy.mu, then the lock of an access.Policy. No lock is taken while any other lock is held.
package node
