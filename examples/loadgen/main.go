// Command loadgen measures throughput, latency, CPU time and memory of the cache, on a standalone node or on a cluster of
// processes. The load is generated inside the first node's process, as in an application that embeds the cache.
//
//	go run ./examples/loadgen --nodes 3 --workload ycsb-a
//
// README.md describes the workloads and the subcommands workloads, scale, size, failover and compare.
//
// The exit code is 0 if the measurement completed, 1 if it failed, was interrupted or found that money was lost, and 2 for
// invalid flags.
package main

import "github.com/distributedcache/cache/internal/programs/loadgen"

func main() { loadgen.Main() }
