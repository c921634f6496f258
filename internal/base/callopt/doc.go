// Package callopt holds the per-call options and the batch operations of the public API, and validates them.
//
// Package cache and the HTTP client both export these types by alias. They live here so that the client does not link the
// storage and raft engines. The user documentation is on the aliases and wrappers in package cache.
//
// The package has no state. Resolving options does not allocate.
package callopt
