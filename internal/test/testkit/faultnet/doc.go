// Package faultnet is an in-process network that injects faults into tests of several nodes. A node dials and serves
// connections, each of a given kind, as it would on a real network. Between any two nodes, optionally in one direction only, the
// network drops, delays, duplicates and reorders frames of internal/base/wire, breaks connections and refuses dials. The faults
// are drawn at random from a seed.
//
// The seed alone determines which fault hits the n-th frame from one node to another. The time of that fault also depends on the
// scheduler.
//
// Connections of KindMessages drop, duplicate and reorder frames. All other kinds are streams: a partition halts them, and faults
// delay or break them. Data that does not consist of frames is delivered in the chunks in which it was written.
//
// Each connection buffers a bounded number of bytes. Beyond that, a writer waits until the other side reads or its deadline passes.
//
// Route and SetBandwidth simulate a network between machines, with its delays and with partitions that cause hangs instead of
// errors. SetLimp degrades the network of one machine. SetDialFault affects only new connections.
//
// One mutex, Net.mu, guards all state.
package faultnet
