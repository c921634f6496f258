package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/history"
)

// What is asked of the whole cluster. Nodes that do not answer are named, and the answers of
// the others are returned.

// diagnosis returns the problems of the cluster, with this server's own alerts up to date.
func (s *server) diagnosis(ctx context.Context, a admin) (cache.Diagnosis, error) {
	s.updateAlerts()
	d, err := a.Diagnose(ctx)
	d.Problems = orEmpty(d.Problems)
	return d, err
}

// The entries of lists that several nodes have contributed to.
type (
	nodeHotKey struct {
		Node string `json:"node,omitempty"`
		hotKeyJSON
	}
	nodeSlowOp struct {
		Node string `json:"node,omitempty"`
		slowOpJSON
	}
	nodeAlert struct {
		Node string `json:"node,omitempty"`
		cache.Alert
	}
)

// mergeReports answers with the entries that pick takes of the report of each node, the first ones in the order of compare.
func mergeReports[T any](
	ctx context.Context, q asked, name string, pick func(*cache.NodeReport) []T, compare func(a, b T) int,
) (any, error) {
	reports, err := q.Reports(ctx, q.n)
	if err != nil {
		return nil, err
	}
	rows, unreachable := []T{}, []string{}
	for i := range reports {
		if r := &reports[i]; r.Error != "" {
			unreachable = append(unreachable, r.Node)
		} else {
			rows = append(rows, pick(r)...)
		}
	}
	slices.SortStableFunc(rows, compare)
	return map[string]any{name: rows[:min(len(rows), q.n)], "unreachable": unreachable}, nil
}

// mapEach returns a row for each entry of a list.
func mapEach[T, R any](list []T, row func(T) R) []R {
	rows := make([]R, len(list))
	for i, entry := range list {
		rows[i] = row(entry)
	}
	return rows
}

// stats answers GET /api/stats?cluster= with cache.Stats.
func stats(ctx context.Context, q asked) (any, error) {
	if !q.cluster {
		return q.Stats(ctx)
	}
	return mergeReports(ctx, q, "nodes", func(r *cache.NodeReport) []cache.Stats { return []cache.Stats{r.Stats} },
		func(a, b cache.Stats) int { return cmp.Compare(a.Node, b.Node) })
}

// hotKeys answers GET /api/monitoring/hotkeys?n=&cluster=.
func hotKeys(ctx context.Context, q asked) (any, error) {
	if !q.cluster {
		keys, err := q.HotKeys(ctx, q.n)
		return map[string]any{"hotkeys": mapEach(keys, newHotKeyJSON)}, err
	}
	return mergeReports(ctx, q, "hotkeys", func(r *cache.NodeReport) []nodeHotKey {
		return mapEach(r.HotKeys, func(k cache.HotKey) nodeHotKey { return nodeHotKey{r.Node, newHotKeyJSON(k)} })
	}, func(a, b nodeHotKey) int { return cmp.Compare(b.Count, a.Count) })
}

// slowOps answers GET /api/monitoring/slow?n=&cluster=.
func slowOps(ctx context.Context, q asked) (any, error) {
	if !q.cluster {
		ops, err := q.SlowOps(ctx, q.n)
		return map[string]any{"slow": mapEach(ops, newSlowOpJSON)}, err
	}
	return mergeReports(ctx, q, "slow", func(r *cache.NodeReport) []nodeSlowOp {
		return mapEach(r.SlowOps, func(o cache.SlowOp) nodeSlowOp { return nodeSlowOp{r.Node, newSlowOpJSON(o)} })
	}, func(a, b nodeSlowOp) int { return b.At.Compare(a.At) })
}

// alerts answers GET /api/monitoring/alerts?cluster=.
func alerts(ctx context.Context, q asked) (any, error) {
	if !q.cluster {
		all, err := q.Alerts(ctx)
		return map[string]any{"alerts": orEmpty(all)}, err
	}
	return mergeReports(ctx, q, "alerts", func(r *cache.NodeReport) []nodeAlert {
		return mapEach(r.Alerts, func(a cache.Alert) nodeAlert { return nodeAlert{r.Node, a} })
	}, func(a, b nodeAlert) int { return a.Since.Compare(b.Since) })
}

// samples returns the last minutes of this node, for GET /api/monitoring/history?n=.
func (s *server) samples(a admin, ctx context.Context, n int) ([]history.Sample, error) {
	_, err := a.Alerts(ctx) // needs the same permission
	return s.history.Last(n), err
}

// canStop answers GET /api/cluster/nodes/{id}/can-stop?permanently= with cache.StopCheck: 200 if the node can be
// stopped, and 409 if not.
func (s *server) canStop(w http.ResponseWriter, r *http.Request) error {
	query := parseQuery(r, "permanently")
	permanently := query.flag("permanently")
	if err := query.orBody(w, r); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), clusterTimeout)
	defer cancel()
	check, err := s.adminOf(r).CanStop(ctx, r.PathValue("id"))
	if err != nil {
		return err
	}
	if permanently && check.CannotRestart {
		check.OK, check.Reason = true, ""
	}
	status := http.StatusOK
	if !check.OK {
		status = http.StatusConflict
	}
	writeJSON(w, status, check)
	return nil
}
