// Package metrics records a cache's operation counts and latencies, hot keys, slow
// operations and alerts. They are available through cache.Admin and, if a
// Registerer is configured, through Prometheus.
//
// This package is not a stable API. Applications use package cache.
//
// Each cache has its own [Set], created by [New]; there is no global state. A Set
// starts no goroutines and does not need to be closed. Register returns a function
// that unregisters it.
//
// # Invariants
//
//   - Recording an operation never allocates, blocks, or takes a lock that another
//     operation could wait for. The exception is the entry for a slow operation.
//   - Everything is bounded: tracked keys, retained slow operations, log lines per
//     second, alerts, and the label values of each metric. Keys are never used as
//     label values.
//
// # Lock order
//
// The package never holds two of its locks at once, and holds none while calling
// other packages.
package metrics
