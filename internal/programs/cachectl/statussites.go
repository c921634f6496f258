package cachectl

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
)

// refusesWrites reports whether the site is known not to be the primary.
func (v *view) refusesWrites() bool {
	return v.Standby.Role != "" && v.Standby.Role != cache.SitePrimary
}

// printSites writes the role, a bound on loss that needs attention, and the zones. It writes nothing for a cluster without them.
func (v *view) printSites(w io.Writer) {
	if v.refusesWrites() || v.Standby.Version != 0 {
		_, _ = fmt.Fprintf(w, "role: %s\n", roleText(v.Standby))
	}
	if v.Standby.MaxLagSuspended || v.Standby.LagExceeded {
		_, _ = fmt.Fprintf(w, "max lag: %s\n", maxLagText(v.Standby))
	}
	data, _ := splitNodes(v.Nodes)
	if !slices.ContainsFunc(data, func(n cache.NodeInfo) bool { return n.Zone != "" }) {
		return
	}
	nodes, leaders := map[string][]string{}, map[string]int{}
	for _, n := range data {
		nodes[n.Zone] = append(nodes[n.Zone], n.ID)
		leaders[n.Zone] += n.Leaders
	}
	_, _ = fmt.Fprintf(w, "leader zones: %s\n", cmp.Or(strings.Join(v.Settings.LeaderZones, ","), "none"))
	for _, zone := range slices.Sorted(maps.Keys(nodes)) {
		_, _ = fmt.Fprintf(w, "zone %s (%s) leads %s\n", orDash(zone), strings.Join(nodes[zone], ", "), plural(leaders[zone], "shard"))
	}
}
