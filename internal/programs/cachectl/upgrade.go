package cachectl

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/distributedcache/cache"
)

const upgradePath = "/api/cluster/upgrade"

func upgradeCommand() command {
	return command{
		name: "upgrade", args: "status|finalize", minArgs: 1, maxArgs: 1, run: upgrade, suggestFor: []string{"finalize", "rollback"},
		short: "Show or finalize an upgrade",
		details: "status shows the format in use, and whether you can still roll back to the previous release.\n" +
			"finalize switches to the newest format, which cannot be undone. It changes nothing if a node is down, runs an\n" +
			"older release or has --hold-format. It is safe to repeat.",
		example: "upgrade status\nupgrade finalize",
	}
}

func upgrade(ctx context.Context, c *call, args []string) error {
	method, ok := map[string]string{"status": http.MethodGet, "finalize": http.MethodPost}[args[0]]
	if !ok {
		return usagef("usage: cachectl upgrade status, or cachectl upgrade finalize")
	}
	var before cache.UpgradeStatus
	if method == http.MethodPost {
		before, _, _ = ask[cache.UpgradeStatus](ctx, c, http.MethodGet, upgradePath, nil) // only for its warning
	}
	status, _, err := ask[cache.UpgradeStatus](ctx, c, method, upgradePath, nil)
	if err != nil && describe(err).Code == "no_route" {
		return failed("no_route", err, "%s runs an older release; upgrade it, or pass an upgraded server in --server", c.servers[0])
	}
	if err != nil {
		return err
	}
	status.Warning = cmp.Or(status.Warning, before.Warning)
	if !c.json {
		c.printf("format %d, %s\n\n", status.Format, upgradeState(status))
	}
	if !c.json && status.Warning != "" {
		c.printf("Warning: %s.\n\n", status.Warning)
	}
	return c.table(status, []string{"NODE", "NEWEST FORMAT", "STATE"}, func(row func(...any)) {
		for _, n := range status.Nodes {
			newest := "-"
			if n.NewestFormat != 0 {
				newest = strconv.Itoa(n.NewestFormat)
			}
			row(n.Node, newest, nodeUpgradeState(status, n))
		}
	})
}

// upgradeComplete reports whether the server's newest format is in use. Servers of 0.3.0 do not report Pending.
func upgradeComplete(s cache.UpgradeStatus) bool { return s.Finalized && !s.Pending }

func upgradeState(s cache.UpgradeStatus) string {
	switch {
	case upgradeComplete(s):
		return "finalized: rollback is not possible"
	case s.Finalizing:
		return "finalizing: rollback is not possible, and the switch completes once all nodes are running the new release"
	case s.RollbackTo == "":
		return "no quorum: cannot confirm whether finalization has begun"
	}
	return fmt.Sprintf("not finalized: you can roll back to %s", s.RollbackTo)
}

func nodeUpgradeState(s cache.UpgradeStatus, n cache.NodeFormat) string {
	newer := func(other cache.NodeFormat) bool { return other.NewestFormat > n.NewestFormat }
	switch {
	case n.Error != "":
		return n.Error
	case upgradeComplete(s):
		return "finalized"
	case n.NewestFormat <= s.Format || slices.ContainsFunc(s.Nodes, newer):
		return "not upgraded"
	case n.HoldFormat && !s.Finalizing:
		return "held by --hold-format"
	}
	return "ready"
}
