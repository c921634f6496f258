package main

import (
	"cmp"
	"slices"
	"strings"
)

// workload is what a number of clients do, each one call after the other.
type workload struct {
	id      string // for -only
	name    string
	op      string // of the load generator
	clients int
}

// The workloads run in this order on one store. Reads come first, so that they see the same data in every system.
var (
	clusterWorkloads = []workload{
		{"get", "Linearizable get", "get", 64},
		{"scan", "Scan of 100 over all shards", "scan", 16},
		{"scan-primary", "Scan of 100 in one primary", "scan-primary", 16},
		{"put-1", "Put", "put", 1},
		{"put-64", "Put", "put", 64},
		{"put-256", "Put", "put", 256},
		{"batch", "Atomic batch of 50 over all shards", "multiput", 16},
		{"batch-primary", "Atomic batch of 50 in one primary", "multiput-primary", 16},
	}
	standaloneWorkloads = []workload{
		{"get", "Random get", "get", 2},
		{"scan-primary", "Scan of 100 in one primary", "scan-primary", 2},
		{"scan-rows", "Scan of 100 over all shards, large primaries", "scan-rows", 2},
		{"scan", "Scan of 100 over all shards, one key per primary", "scan", 2},
		{"put-1", "Put", "put", 1},
		{"put-64", "Put", "put", 64},
	}
)

// workloads returns what is to be measured.
func (s settings) workloads() []workload {
	all := clusterWorkloads
	if s.standalone {
		all = standaloneWorkloads
	}
	return slices.DeleteFunc(slices.Clone(all), func(w workload) bool {
		return !s.only.MatchString(w.id)
	})
}

// setup is where the data is, and what data. Each has its own table.
type setup struct {
	dir              string
	keys, valueBytes int
}

// setups returns all setups to measure.
func (s settings) setups() (all []setup) {
	for _, dir := range s.dirs {
		if s.standalone {
			all = append(all, setup{dir, cmp.Or(s.keys, 250_000), 256}, setup{dir, cmp.Or(s.keys, 75_000), 4096})
		} else {
			all = append(all, setup{dir, cmp.Or(s.keys, 100_000), 256})
		}
	}
	return all
}

// task is what a system has to do for a workload.
type task struct {
	system  string
	op      string
	clients int
}

// task returns the task of a system. etcd and NATS have no shards, so one measurement serves for the operation over all shards and
// for that in one primary.
func (s settings) task(w workload, system string) task {
	op := w.op
	if system != cacheSystem && !s.standalone {
		op = strings.TrimSuffix(op, "-primary")
	}
	return task{system, op, w.clients}
}

// can reports whether the system has the operation. A bucket of NATS has neither
// batches nor scans of a number of keys in order.
func (t task) can() bool { return t.system != natsSystem || t.op == "put" || t.op == "get" }
