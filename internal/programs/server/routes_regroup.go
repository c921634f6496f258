package server

import (
	"context"
	"net/http"
)

// regroup handles POST /api/cluster/regroup. It distributes the shards over the number of Raft groups in the request's "groups"
// field, and responds when that is complete.
func (s *server) regroup(ctx context.Context, r *http.Request, in *struct {
	Groups *int `json:"groups"`
}) (any, error) {
	if in.Groups == nil {
		return nil, invalidf(`"groups" is missing; send 0 to let the cluster choose`)
	}
	return okJSON{true}, s.adminOf(r).Regroup(ctx, *in.Groups)
}
