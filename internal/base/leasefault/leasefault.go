// Package leasefault lets tests break read leases, to show that the checkers detect it. It is internal, so that no
// application can do the same.
package leasefault

// Faults selects the defects to inject into one node. The zero value has none. The numbered rules are those of
// replication/internal/lease.
type Faults struct {
	// HelpLaterTerms removes rule 1: the node helps a new leader commit despite its promise.
	HelpLaterTerms bool
	// CommitWithoutHolders removes rule 2: as a leader, the node does not wait for followers with a lease.
	CommitWithoutHolders bool
	// IgnoreReceived removes rule 3: as a follower, the node reads without waiting for the entries that it has received.
	IgnoreReceived bool
	// TrustLeaders breaks quorum gets, which need no lease: the node takes a leader's values without asking another voter.
	TrustLeaders bool
	// ClockLoss is the share of time that the node's clock loses while it holds a lease. At 1 the clock has stopped.
	ClockLoss float64
}
