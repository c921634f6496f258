// Package compare runs the same calls against this code and the previous release, which are called the two sides. It fails if a
// call that worked is rejected or gets another response, and reports the workloads whose CPU time per call has grown by half.
//
// A shape is a workload: a template of calls with a number of clients. A family is a group of shapes that share a set of fresh
// nodes. In a round, every client makes the same number of calls, on keys that no other round uses. A pair is the same round on
// both sides.
//
// CONTRIBUTING.md explains how to run it, and how to list an intended difference. It needs Linux and the git history.
package compare
