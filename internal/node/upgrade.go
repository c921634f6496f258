package node

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
)

// alertUpgrade is raised once this release has run for upgradeGrace without finalization.
const (
	alertUpgrade = "upgrade_pending"
	upgradeGrace = 14 * 24 * time.Hour
)

// Finalized reports whether the cluster uses base.Format030 or a later format.
func (n *Node) Finalized() bool { return n.host.Finalized() }

// UsesFormat reports whether this node may store and send data that requires the given cluster format. It does not wait.
func (n *Node) UsesFormat(format int) bool { return n.host.UsesFormat(format) }

// UpgradeStatus returns the cluster format in use, and the formats that each node supports.
func (n *Node) UpgradeStatus(ctx context.Context) (base.UpgradeStatus, error) {
	return inspect(ctx, n, "upgradestatus", func() (base.UpgradeStatus, error) {
		var status base.UpgradeStatus
		if n.member == nil {
			status = cluster.StandaloneUpgradeStatus(n.host, n.cfg.Storage.HoldFormat)
		} else {
			status = n.member.cluster.UpgradeStatus(ctx)
		}
		if status.Pending {
			status.Warning = n.site.FinalizationWarning(ctx)
		}
		return status, nil
	})
}

// FinalizeUpgrade switches to the newest format, after which the previous release cannot run here.
func (n *Node) FinalizeUpgrade(ctx context.Context) error {
	return n.manage(ctx, call{name: "finalizeupgrade"}, -1, n.begin, func() error {
		if !n.UsesFormat(base.NewestFormat) {
			if warning := n.site.FinalizationWarning(ctx); warning != "" {
				n.cfg.Logger.Warn(warning)
			}
		}
		if err := n.finalize(ctx); err != nil {
			return err
		}
		return n.guardTables(ctx)
	})
}

func (n *Node) finalize(ctx context.Context) error {
	if n.member == nil {
		return n.store.MarkFormat(base.NewestFormat)
	}
	return n.member.cluster.Finalize(ctx)
}

// checkUpgrade raises or clears alertUpgrade.
func (n *Node) checkUpgrade() {
	pending := n.journal.TrackUpgrade(n.UsesFormat(base.NewestFormat))
	if pending < upgradeGrace {
		n.metrics.Clear(alertUpgrade)
		return
	}
	n.metrics.Raise(alertUpgrade, fmt.Sprintf("the upgrade has not been finalized for %d days, so features that need the new format are off; "+
		"run \"cachectl upgrade finalize\" once you no longer need to roll back", pending/(24*time.Hour)))
}

// buildInfo is ReadBuildInfo with the format of this node's data directory.
func (n *Node) buildInfo() base.BuildInfo {
	b := base.ReadBuildInfo()
	b.DataFormat = n.store.Identity().Format
	return b
}
