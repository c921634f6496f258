// Package logentry defines what is in the log of a raft group or of a standalone node: commands, the entries that hold them,
// transactions, and their results. A client's write becomes a Command, and so does all background maintenance, such as the removal of
// expired keys.
//
// Each binary form is versioned and canonical: equal values have equal bytes, and a decoder refuses anything that the encoder would
// not have written.
package logentry
