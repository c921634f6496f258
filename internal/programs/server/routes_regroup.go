package server

import (
	"context"
	"net/http"
)

// regroup answers POST /api/cluster/regroup once the shards are in that many Raft groups.
func (s *server) regroup(ctx context.Context, r *http.Request, in *struct {
	Groups *int `json:"groups"`
}) (any, error) {
	if in.Groups == nil {
		return nil, invalidf(`"groups" is missing; send 0 to let the cluster choose`)
	}
	return okJSON{true}, s.adminOf(r).Regroup(ctx, *in.Groups)
}
