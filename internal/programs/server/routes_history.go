package server

import (
	"context"
	"net/http"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/history"
)

// sampleCluster adds the current load of all nodes to the history.
func (s *server) sampleCluster(ctx context.Context, a admin) error {
	ctx, cancel := context.WithTimeout(ctx, s.reportTimeout())
	defer cancel()
	reports, err := a.Reports(ctx, 0)
	if err == nil && ctx.Err() != context.Canceled { // after a cancellation, healthy nodes would look down
		s.history.Cluster.Add(time.Now(), reports)
	}
	return err
}

// clusterHistory serves GET /api/cluster/history?since=. It first takes a sample if one is due, so the
// console's charts are more detailed while someone is watching them.
func (s *server) clusterHistory(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "since")
	since, a := q.duration("since", time.Hour), s.adminOf(r)
	if q.err != nil {
		return q.err
	}
	return reply(w, r, s.reportTimeout(), func(ctx context.Context) (any, error) {
		_, err := a.Alerts(ctx) // checks the permission, also if no sample is due
		if err == nil && s.history.Cluster.Due(time.Now()) {
			err = s.sampleCluster(ctx, a)
		}
		return map[string][]history.ClusterSample{"samples": s.history.Cluster.Since(time.Now(), since)}, err
	})
}
