package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// UpgradeStatus reports whether an upgrade has been finalized or can still be rolled
// back.
type UpgradeStatus = base.UpgradeStatus

// NodeFormat describes the formats of one node in an [UpgradeStatus].
type NodeFormat = base.NodeFormat

// UpgradeStatus returns the format in use and the formats of each node. It waits up
// to 5 seconds for nodes that do not respond, and lists them with an error.
func (a *Admin) UpgradeStatus(ctx context.Context) (UpgradeStatus, error) {
	return a.node.UpgradeStatus(ctx)
}

// FinalizeUpgrade switches the cluster or standalone node to the newest format, which
// enables the features that need it. This cannot be undone: the previous release can
// no longer join, open the data directories or read new backups. It requires
// [MayOperate], and is safe to repeat.
//
// If a node runs an older release, does not respond or has [Options.HoldFormat] set,
// FinalizeUpgrade changes nothing and returns [ErrUnavailable], naming each such
// node. If it is interrupted after all nodes have agreed, the error reports an unknown
// outcome, and the cluster completes the switch once all nodes are running.
func (a *Admin) FinalizeUpgrade(ctx context.Context) error { return a.node.FinalizeUpgrade(ctx) }

// UpgradeFinalized reports whether the newest format is in use. It does not block and
// needs no permission. A node that is cut off from its cluster may still report false
// after finalization.
func (a *Admin) UpgradeFinalized() bool { return a.node.Finalized() }
