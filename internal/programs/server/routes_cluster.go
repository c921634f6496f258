package server

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
)

// clusterTimeout bounds what changes the cluster: it asks all nodes, of which
// some may be slow to answer or dead.
const clusterTimeout = 30 * time.Second

// address answers GET /api/cluster/address, for servers that have this one as a
// seed. It answers while the cache is still opened: that may wait for just those.
func (s *server) address(w http.ResponseWriter, r *http.Request) error {
	if err := parseQuery(r).orBody(w, r); err != nil {
		return err
	}
	if s.clusterAddr == "" {
		return httpErrorf(http.StatusNotFound, "no_cluster", "this is a standalone server; start it with --cluster-port to form a cluster")
	}
	address := cmp.Or(s.advertised(s.clusterAddr), s.clusterAddr)
	if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().IsUnspecified() {
		// A server that listens on all addresses can be reached at that of this request.
		if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
			address = netip.AddrPortFrom(local.AddrPort().Addr().Unmap(), at.Port()).String()
		}
	}
	answer := seeds.Address{NodeID: s.nodeID, Address: address, Run: s.runID, Serving: s.opened.Load(), ExpectInferred: s.cluster.expectInferred}
	if answer.Serving {
		answer.ClusterID = s.stored.ClusterID
	}
	writeJSON(w, http.StatusOK, answer)
	return nil
}

// invite answers POST /api/cluster/address: another server wants to join this one. If it is by itself
// it opens its directory again as the first node of a cluster, which takes a moment; the others ask
// where it is until it has. It does so only for a trial: where others could come in that should not, the
// operator decides.
func (s *server) invite(w http.ResponseWriter, r *http.Request) error {
	if err := parseQuery(r).orBody(w, r); err != nil {
		return err
	}
	switch {
	case s.clusterAddr != "":
	case !s.opened.Load():
		return refusedf(cache.ErrUnavailable, "the server is still starting")
	case !s.loopback(), s.auth:
		s.logRefusedInvitation(r.RemoteAddr)
		return httpErrorf(http.StatusConflict, "no_cluster",
			"this is a standalone server; to let others join, restart it with --cluster-port (and certificates, unless it listens on a loopback address)")
	default:
		select {
		case s.invited <- struct{}{}:
		default: // it has been asked already
		}
	}
	writeJSON(w, http.StatusOK, okJSON{true})
	return nil
}

// rebalance answers POST /api/cluster/rebalance with cache.Plan: what moves now.
func rebalance(ctx context.Context, q asked) (any, error) {
	plan, err := q.Rebalance(ctx)
	plan.Moves = orEmpty(plan.Moves)
	return plan, err
}

// finalizeUpgrade answers POST /api/cluster/upgrade with the new cache.UpgradeStatus.
func finalizeUpgrade(ctx context.Context, q asked) (any, error) {
	if err := q.FinalizeUpgrade(ctx); err != nil {
		return nil, err
	}
	return q.UpgradeStatus(ctx)
}

// removeNode answers DELETE /api/cluster/nodes/{id}?force=.
func removeNode(ctx context.Context, q asked) (any, error) {
	return okJSON{true}, q.RemoveWith(ctx, q.PathValue("id"), q.force...)
}

// forced returns what the parameter force asks for.
func (q *query) forced() []cache.AdminOption {
	if q.consent("force") {
		return []cache.AdminOption{cache.Force()}
	}
	return nil
}

// setEviction answers POST /api/cluster/eviction, whose body has all rules, with the rules in force.
func (s *server) setEviction(ctx context.Context, r *http.Request, in *struct {
	Rules []cache.EvictionRule `json:"rules"`
}) (any, error) {
	if in.Rules == nil {
		return nil, invalidf(`"rules" is missing; send an empty list to remove all rules`)
	}
	if err := s.adminOf(r).SetEviction(ctx, in.Rules); err != nil {
		return nil, err
	}
	now, err := s.adminOf(r).Eviction(ctx)
	return map[string]any{"rules": orEmpty(now)}, err
}

// moveLeader answers POST /api/cluster/shards/{n}/leader once the node leads.
func (s *server) moveLeader(ctx context.Context, r *http.Request, in *struct {
	Node string `json:"node"`
}) (any, error) {
	shard, err := strconv.Atoi(r.PathValue("n"))
	if err != nil {
		return nil, invalidf("shard %q: expected a number", r.PathValue("n"))
	}
	return okJSON{true}, s.adminOf(r).TransferLeader(ctx, shard, in.Node)
}

// drainLine is one line of the answer of a drain. The last has ok or an error.
type drainLine struct {
	Progress *cache.Progress `json:"progress,omitempty"`
	OK       bool            `json:"ok,omitempty"`
	Error    *errorJSON      `json:"error,omitempty"`
}

// drain answers POST /api/cluster/nodes/{id}/drain?force=&dry_run=&leaders_only= with a line of JSON
// for each report. The drain continues when the client disconnects. With dry_run it answers with
// cache.DrainPlan.
func (s *server) drain(w http.ResponseWriter, r *http.Request) error {
	id, q := r.PathValue("id"), parseQuery(r, "force", "dry_run", "leaders_only")
	opts, dry := q.forced(), q.flag("dry_run")
	if q.flag("leaders_only") { // which moves no copies, so it has no other parameter
		return s.answer(func(ctx context.Context, q asked) (any, error) {
			return okJSON{true}, q.DrainLeaders(ctx, id)
		}, "leaders_only")(w, r)
	}
	if err := q.orBody(w, r); err != nil {
		return err
	}
	if dry {
		return reply(w, r, clusterTimeout, func(ctx context.Context) (any, error) { return s.adminOf(r).PlanDrain(ctx, id) })
	}
	unlimited(w)
	begun := false
	line := func(l drainLine) {
		if !begun {
			w.Header().Set("Content-Type", "application/x-ndjson")
			w.Header().Set("X-Accel-Buffering", "no") // or nginx holds the lines back until its buffer is full
			w.WriteHeader(http.StatusOK)
			begun = true
		}
		_ = json.NewEncoder(w).Encode(l) // an error means that the client went away
		_ = http.NewResponseController(w).Flush()
	}
	for progress, err := range s.adminOf(r).DrainWith(r.Context(), id, opts...) {
		switch {
		case err == nil:
			line(drainLine{Progress: &progress})
		case !begun:
			return err
		default: // the status has been sent
			described, _ := describe(err, mayBeDone(r, err))
			line(drainLine{Error: &described})
			return nil
		}
	}
	line(drainLine{OK: true})
	return nil
}
