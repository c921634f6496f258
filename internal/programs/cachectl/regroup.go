package cachectl

import (
	"context"
	"net/http"
	"strconv"
)

func regroupCommand() command {
	return command{
		name: "regroup", args: "GROUPS", minArgs: 1, maxArgs: 1, longRunning: true, run: regroup,
		short:   "Set the number of Raft groups",
		details: "More groups help when one leader is the bottleneck. With 0, the default, the cluster chooses the number.",
		example: "regroup 4\nregroup 0",
	}
}

func regroup(ctx context.Context, c *call, args []string) error {
	groups, err := strconv.Atoi(args[0])
	if err != nil || groups < 0 {
		return usagef("invalid number of groups %q: expected 0 or more", args[0])
	}
	return c.change(ctx, http.MethodPost, "/api/cluster/regroup", map[string]int{"groups": groups}, "regroup")
}
