// Package alerting decides when the state of a node needs an operator's attention. It compares measurements with limits, which
// must be exceeded for some time, and compares latencies and rates with the node's own baseline of the last hours.
//
// It has no clock, goroutine or lock: its owner calls Watch.Evaluate about once a second. It reads the counters of a metrics.Set, and
// raises and clears alerts on the same Set.
package alerting
