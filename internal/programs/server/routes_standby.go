package server

import (
	"context"
	"net/http"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/httperr"
)

// roleChangeJSON is the body of POST /api/cluster/standby.
type roleChangeJSON struct {
	Action string  `json:"action"`
	Force  bool    `json:"force"`
	Drill  bool    `json:"drill"`
	To     *string `json:"to"`
}

// promoteOptions checks the request, and returns the options of a promotion.
func (in *roleChangeJSON) promoteOptions() (opts cache.PromoteOptions, err error) {
	opts.Force, opts.Drill = in.Force, in.Drill
	switch {
	case in.Action != "demote" && in.Action != "promote":
		return opts, invalidf(`"action" is %.40q; expected "demote" or "promote"`, in.Action)
	case in.Action == "demote" && (in.Force || in.Drill || in.To != nil):
		return opts, invalidf(`"force", "drill" and "to" apply only to "promote"`)
	case in.To != nil:
		opts.ToTime, opts.ToVersion, err = cache.ParseRestoreTarget(*in.To)
	}
	return opts, err
}

// changeRole answers POST /api/cluster/standby once the role has changed. It has no time limit, since a delayed standby
// may have hours of changes to apply.
func (s *server) changeRole(w http.ResponseWriter, r *http.Request) error {
	var in roleChangeJSON
	if err := readJSON(w, r, &in); err != nil {
		return err
	}
	opts, err := in.promoteOptions()
	if err != nil {
		return err
	}
	unlimited(w)
	var status cache.StandbyStatus
	if in.Action == "demote" {
		status, err = s.adminOf(r).Demote(r.Context())
	} else {
		status, err = s.adminOf(r).Promote(r.Context(), opts)
	}
	if err == nil {
		writeJSON(w, http.StatusOK, status)
	}
	return err
}

// resumeTimeout leaves a resumption its full wait for the archive, which is at most half of the time.
const resumeTimeout = 2*clusterTimeout + 2*time.Second

// changeMaxLag answers POST /api/storage/archive/max-lag.
func (s *server) changeMaxLag(w http.ResponseWriter, r *http.Request) error {
	var in struct {
		Action string `json:"action"`
	}
	if err := readJSON(w, r, &in); err != nil {
		return err
	}
	switch in.Action {
	case "suspend":
		return answerOf(s, admin.SuspendMaxLag)(w, r)
	case "resume":
		unlimited(w)
		return reply(w, r, resumeTimeout, func(ctx context.Context) (any, error) { return s.adminOf(r).ResumeMaxLag(ctx) })
	}
	return invalidf(`"action" is %.40q; expected "suspend" or "resume"`, in.Action)
}

// checkRole refuses a request that requires the primary, or a drill, at any other site. It comes before authentication, because a
// standby may not know a new token yet. The role is no secret, since /readyz shows it.
func (s *server) checkRole(r *http.Request) (*http.Request, error) {
	required := cache.SiteRole(r.Header.Get(httperr.RequireHeader))
	switch {
	case required == "":
		return r, nil
	case required != cache.SitePrimary && required != cache.SiteDrill:
		return r, invalidf("%s is %.40q; expected primary or drill", httperr.RequireHeader, required)
	case required == cache.SiteDrill && s.role() != cache.SiteDrill:
		return r, invalidf("this request belongs to a drill, but the role of this site is %s", s.role())
	case required == cache.SiteDrill:
		return r.WithContext(cache.InDrill(r.Context())), nil
	case s.role() != cache.SitePrimary:
		return r, refusedf(cache.ErrStandby, "its role is %s", s.role())
	}
	if s.standby.reads { // this node may not have heard of a demotion yet
		r = r.WithContext(cache.PrimaryOnly(r.Context()))
	}
	return r, nil
}

// roleProblem returns why a load balancer should send nothing to this site; "" if it may. With ?standby=ok neither the role nor
// the bound on loss counts.
func (s *server) roleProblem(r *http.Request) string {
	if !s.opened.Load() || r.URL.Query().Get("standby") == "ok" {
		return ""
	}
	if role := s.role(); role != cache.SitePrimary {
		return "this site is not the primary: its role is " + string(role)
	}
	if !s.writable() {
		return "this node refuses writes, because it could not confirm the archive within --archive-max-lag"
	}
	return ""
}
