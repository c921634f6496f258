package cachectl

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
)

// compare has the cluster compare the copies of all shards.
func compare(ctx context.Context, c *call, _ []string) error {
	found, got, err := work[cache.Comparison](ctx, c, "compare", http.MethodPost, "/api/cluster/compare", nil)
	if err != nil {
		return err
	}
	return yesOrNo(found.OK, c.say(got, "%s", comparisonText(found)))
}

// comparisonText has a line for the result, for each difference, and for each reason why a node was skipped.
func comparisonText(found cache.Comparison) string {
	result := "all replicas match"
	if len(found.Differences) > 0 {
		result = "replicas differ"
	} else if !found.OK {
		result = "not all replicas were compared"
	}
	lines := []string{fmt.Sprintf("%s; matching items: %d, %s", result, found.Items, bytesText(found.Bytes))}
	for _, d := range found.Differences {
		item, verdict := "key hidden", "no majority among"
		if !d.Key.IsZero() {
			item = keyText(d.Key)
		}
		if d.Outvoted {
			verdict = "differs from the majority on"
		}
		lines = append(lines, fmt.Sprintf("%s, %s: %s %s", shardText(d.Shard), item, verdict, strings.Join(d.Nodes, ", ")))
	}
	skipped := map[string][]int{}
	for _, s := range found.Skipped {
		why := s.Node + ": " + s.Reason
		skipped[why] = append(skipped[why], s.Shard)
	}
	for _, why := range slices.Sorted(maps.Keys(skipped)) {
		shards := shardText(skipped[why][0])
		if more := len(skipped[why]) - 1; more > 0 {
			shards += fmt.Sprintf(" and %d more", more)
		}
		lines = append(lines, fmt.Sprintf("skipped %s on %s", shards, why))
	}
	return strings.Join(lines, "\n") + "\n"
}

func shardText(shard int) string {
	if shard < 0 {
		return "the catalog"
	}
	return fmt.Sprint("shard ", shard)
}
