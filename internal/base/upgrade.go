package base

import "fmt"

// Cluster formats, named after the oldest release that reads them. Each includes those before it, and a standalone node uses
// the same numbers. The formats of data directories, backups and archives are derived from them.
const (
	Format010 = 3
	Format020 = 4 // the newest format that a cluster switches to by itself
	Format030 = 5
	Format040 = 6
	Format050 = 7
	Format060 = 8
	Format070 = 9

	// NewestFormat is the format of a new cluster, and the one that finalization switches to.
	NewestFormat = Format070
	// PreviousFormat is the newest format that the previous release reads.
	PreviousFormat = NewestFormat - 1
)

// PreviousRelease is the release that an upgrade can be rolled back to until it is finalized.
const PreviousRelease = "0.6.0"

// UpgradeStatus reports whether an upgrade has been finalized or can still be rolled back.
type UpgradeStatus struct {
	// Format is the format that the cluster or standalone node uses.
	Format int `json:"format"`
	// Finalized reports whether Format is at least 5, which the features of 0.3.0
	// need. It stays true during later upgrades.
	Finalized bool `json:"finalized"`
	// Pending reports that Format is not the newest format of this release, so the
	// upgrade to this release still needs to be finalized.
	Pending bool `json:"pending"`
	// Finalizing reports that finalization has begun. It completes by itself once
	// all nodes are running this release.
	Finalizing bool `json:"finalizing"`
	// RollbackTo is the release that the nodes can return to until finalization.
	// It is empty once finalization has begun, and if quorum loss leaves that unknown.
	RollbackTo string `json:"rollback_to"`
	// Nodes lists all members, sorted by ID.
	Nodes []NodeFormat `json:"nodes"`
	// Warning names a standby that may be unable to follow this site after finalization.
	Warning string `json:"warning,omitempty"`
}

// NodeFormat describes the formats of one node.
type NodeFormat struct {
	Node string `json:"node"`
	// NewestFormat is the newest format that the node's release supports, or 0 if
	// the node did not respond.
	NewestFormat int `json:"newest_format"`
	// Format is the format that the node's data directory is marked with, or 0 if
	// that is unknown.
	Format int `json:"format"`
	// HoldFormat reports whether the node runs with Options.HoldFormat.
	HoldFormat bool `json:"hold_format"`
	// Error is set if the node did not respond, is still starting or has failed.
	Error string `json:"error,omitempty"`
}

// NotFinalized returns the error of a feature that needs the newest format. It wraps ErrUnavailable.
func NotFinalized(feature string) error {
	return fmt.Errorf("%w: %s requires a finalized upgrade; upgrade all nodes, then run \"cachectl upgrade finalize\" or call Admin.FinalizeUpgrade",
		ErrUnavailable, feature)
}
