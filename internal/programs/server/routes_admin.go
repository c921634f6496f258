package server

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/strictjson"
)

// Bounds of the lists that have a length.
const (
	defaultListItems = 20
	maxListItems     = 1000
)

// asked is a request in whose JSON answer the cache has its part.
type asked struct {
	*http.Request
	admin                       // as the sender may use it
	n       int                 // entries at most
	cluster bool                // about all nodes instead of this one
	force   []cache.AdminOption // what the parameter of this name asks for
}

// answer makes a route of a function that returns the answer. The route takes these parameters, and no body. Those of asked
// are n, or limit as pages call it, cluster and force.
func (s *server) answer(get func(ctx context.Context, q asked) (any, error), parameters ...string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		count, allowed := "n", slices.Clone(parameters)
		if i := slices.Index(allowed, count); i >= 0 && r.URL.Query().Has("limit") {
			count, allowed[i] = "limit", "limit"
		}
		q := parseQuery(r, allowed...)
		in := asked{r, s.adminOf(r), maxListItems, q.flag("cluster"), q.forced()}
		if slices.Contains(allowed, count) {
			in.n = q.number(count, defaultListItems, maxListItems)
		}
		timeout := s.timeoutOf(r)
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			timeout = clusterTimeout
			q.err = q.orBody(w, r)
		}
		if q.err != nil {
			return q.err
		}
		return reply(w, r, timeout, func(ctx context.Context) (any, error) { return get(ctx, in) })
	}
}

// reply answers with what do returns, which has some time for it.
func reply(w http.ResponseWriter, r *http.Request, timeout time.Duration, do func(ctx context.Context) (any, error)) error {
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	out, err := do(ctx)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, out)
	return nil
}

// changeBy answers with what do returns for the body of a request, which has no parameters.
func changeBy[T any](do func(ctx context.Context, r *http.Request, in *T) (any, error)) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		var in T
		if err := readJSON(w, r, &in); err != nil {
			return err
		}
		return reply(w, r, clusterTimeout, func(ctx context.Context) (any, error) { return do(ctx, r, &in) })
	}
}

// readJSON reads the body of a request that has no parameters.
func readJSON(w http.ResponseWriter, r *http.Request, in any) error {
	if err := parseQuery(r).err; err != nil {
		return err
	}
	body, err := readBody(w, r, 1<<20)
	if err != nil {
		return err
	}
	const maxListEntries = 1024 // far more than any route accepts
	return strictjson.DecodeLimited(body, in, maxListEntries)
}

// The next functions make routes of methods of the cache.

// answerOf answers with what get returns.
func answerOf[T any](s *server, get func(admin, context.Context) (T, error)) handlerFunc {
	return s.answer(func(ctx context.Context, q asked) (any, error) { return get(q.admin, ctx) })
}

// listOf answers with the list that get returns, by its name.
func listOf[T any](s *server, name string, get func(admin, context.Context) ([]T, error)) handlerFunc {
	return answerOf(s, func(a admin, ctx context.Context) (map[string][]T, error) {
		all, err := get(a, ctx)
		return map[string][]T{name: orEmpty(all)}, err
	})
}

// latestOf is listOf for a list whose length the request says.
func latestOf[T any](s *server, name string, get func(admin, context.Context, int) ([]T, error)) handlerFunc {
	return s.answer(func(ctx context.Context, q asked) (any, error) {
		all, err := get(q.admin, ctx, q.n)
		return map[string][]T{name: orEmpty(all)}, err
	}, "n")
}

// changeOf changes what the path names, by its part in braces.
func changeOf(s *server, part string, do func(admin, context.Context, string) error) handlerFunc {
	return s.answer(func(ctx context.Context, q asked) (any, error) {
		return okJSON{true}, do(q.admin, ctx, q.PathValue(part))
	})
}

// orEmpty makes a list without elements [] instead of null.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// okJSON is the answer of a command that has nothing to tell.
type okJSON struct {
	OK bool `json:"ok"`
}

// flush answers POST /api/storage/flush: memtables are on disk afterwards.
func (s *server) flush(w http.ResponseWriter, r *http.Request) error {
	if err := parseQuery(r).orBody(w, r); err != nil {
		return err
	}
	unlimited(w)
	if err := s.adminOf(r).Flush(r.Context()); err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, okJSON{true})
	return nil
}

// compare answers POST /api/cluster/compare when all shards are compared. The work ends when the client goes away.
func (s *server) compare(w http.ResponseWriter, r *http.Request) error {
	if err := parseQuery(r).orBody(w, r); err != nil {
		return err
	}
	unlimited(w)
	result, err := s.adminOf(r).CompareReplicas(r.Context())
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, newComparisonJSON(result))
	return nil
}

// workJSON is the answer of long work: its last report.
type workJSON struct {
	Path     string         `json:"path,omitempty"` // of a backup, below the backup root
	Node     string         `json:"node,omitempty"` // that has done the work: behind a load balancer the client cannot know
	Verified bool           `json:"verified,omitempty"`
	Progress cache.Progress `json:"progress"`
	TookMS   int64          `json:"took_ms"`
	// After a rotation the directory needs KeyFile, the first of --key-file, and none of OldKeyFiles, the others.
	KeyFile     string   `json:"key_file,omitempty"`
	OldKeyFiles []string `json:"old_key_files,omitempty"`
	// KeyFingerprint names the master key that the directory needs after a rotation. KeyChanged says that it needed another before.
	KeyFingerprint string `json:"key_fingerprint,omitempty"`
	KeyChanged     bool   `json:"key_changed,omitempty"`

	complete func(*workJSON) error // fills in what depends on the result of the work; may be nil
}

// workOf answers when long work is done. known has the fields of the answer that do not depend on the work.
func workOf(s *server, known workJSON, work func(admin, context.Context) iter.Seq2[cache.Progress, error]) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := parseQuery(r).orBody(w, r); err != nil {
			return err
		}
		return s.maintain(w, func() (workJSON, iter.Seq2[cache.Progress, error], error) {
			return known, work(s.adminOf(r), r.Context()), nil
		})
	}
}

// backupJSON is the body of POST /api/storage/backup.
type backupJSON struct {
	Path   string `json:"path"`
	Roles  bool   `json:"roles"`
	Verify bool   `json:"verify"` // behind a load balancer a second request may reach another server
}

// backup answers POST /api/storage/backup when the backup is complete.
func (s *server) backup(w http.ResponseWriter, r *http.Request) error {
	var in backupJSON
	if err := readJSON(w, r, &in); err != nil {
		return err
	}
	return s.maintain(w, func() (workJSON, iter.Seq2[cache.Progress, error], error) {
		name, dir, err := s.backups.Resolve(in.Path)
		work := s.adminOf(r).BackupWith(r.Context(), dir, cache.BackupParts{Roles: in.Roles})
		if in.Verify {
			work = thenVerify(r.Context(), s.adminOf(r), dir, work)
		}
		return workJSON{Path: name, Verified: in.Verify}, work, err
	})
}

// thenVerify returns the reports of a backup, and then reads the backup again.
func thenVerify(ctx context.Context, a admin, dir string, backup iter.Seq2[cache.Progress, error]) iter.Seq2[cache.Progress, error] {
	return func(yield func(cache.Progress, error) bool) {
		for progress, err := range backup {
			if !yield(progress, err) || err != nil {
				return
			}
		}
		if err := a.VerifyBackup(ctx, dir); err != nil {
			err = fmt.Errorf("the backup was created but failed verification: %w", err)
			yield(cache.Progress{}, &cache.Error{Op: "backup", Shard: -1, Outcome: cache.OutcomeApplied, Err: err})
		}
	}
}

// backupPattern is the route of a single backup. Its name may have slashes, escaped or not.
const backupPattern = "/api/storage/backups/{name}"

// listBackups answers GET /api/storage/backups with those below the backup root of this server.
func (s *server) listBackups(_ context.Context, q asked) (any, error) {
	all, err := s.backups.List()
	return map[string]any{"node": s.node(), "root": s.backups.Path(), "backups": orEmpty(all)}, err
}

// verifyBackup answers POST /api/storage/backups/{name}/verify once the whole backup was read.
func (s *server) verifyBackup(w http.ResponseWriter, r *http.Request) error {
	if err := parseQuery(r).orBody(w, r); err != nil {
		return err
	}
	return s.maintain(w, func() (workJSON, iter.Seq2[cache.Progress, error], error) {
		name, dir, err := s.backups.Existing(r.PathValue("name"))
		return workJSON{Path: name}, func(yield func(cache.Progress, error) bool) {
			if err := s.adminOf(r).VerifyBackup(r.Context(), dir); err != nil {
				yield(cache.Progress{}, err)
				return
			}
			yield(cache.Progress{Stage: "verified", Done: 1, Total: 1}, nil)
		}, err
	})
}

// changeBackup has a route do something to the backup that its path names.
func (s *server) changeBackup(do func(admin, context.Context, string) error) handlerFunc {
	return s.answer(func(ctx context.Context, q asked) (any, error) {
		_, dir, err := s.backups.Existing(q.PathValue("name"))
		if err != nil {
			return nil, err
		}
		return okJSON{true}, do(q.admin, ctx, dir)
	})
}

// maintain does long work, one at a time: two compactions or backups at once
// would only take the disk from each other and from the requests. The work
// ends when the client goes away. begin is called when it is its turn, and returns the fields
// of the answer that do not depend on the work.
func (s *server) maintain(w http.ResponseWriter, begin func() (known workJSON, work iter.Seq2[cache.Progress, error], err error)) error {
	if !s.maintenance.CompareAndSwap(false, true) {
		return httpErrorf(http.StatusConflict, "busy", "another compaction or backup is in progress")
	}
	defer s.maintenance.Store(false)
	out, work, err := begin()
	if err != nil {
		return err
	}
	unlimited(w)
	start := time.Now()
	for progress, err := range work {
		if err != nil {
			return err
		}
		out.Progress = progress
	}
	if out.complete != nil {
		if err := out.complete(&out); err != nil {
			return err
		}
	}
	out.Node, out.TookMS = s.node(), time.Since(start).Milliseconds()
	writeJSON(w, http.StatusOK, out)
	return nil
}

// node returns the id of this node. In a cluster that includes an id which was generated.
func (s *server) node() string {
	if s.places != nil {
		return s.places.node
	}
	return s.nodeID
}

// unlimited lifts the write timeout of the connection for this one answer. Only a
// connection has one, so an error means nothing to do.
func unlimited(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
}

// healthz answers whether the process is worth keeping: 200 until the cache
// can no longer serve.
func (s *server) healthz(w http.ResponseWriter, _ *http.Request) error {
	if s.opened.Load() {
		select {
		case <-s.done:
			return refusedf(cache.ErrUnavailable, "the node has failed and cannot serve requests; restart the server")
		default:
		}
	}
	writeJSON(w, http.StatusOK, okJSON{true})
	return nil
}

// readyz answers with cache.Health: 200 if this node should get requests, 503 if not:
// while it starts or stops, on a standby, and while it can read nothing or accept no connection. Whatever else is wrong is in
// the body only. Most of it, such as a shard that is silent, is as wrong on all other
// nodes, and a load balancer that took them all out would make a total failure of it.
func (s *server) readyz(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := s.bound(r)
	defer cancel()
	health, err := cache.Health{Problems: []string{"the server is still starting"}}, error(nil)
	if s.opened.Load() {
		health, err = s.publicHealth(ctx)
	}
	if err != nil {
		return err
	}
	status := http.StatusOK
	if !health.Reads || s.draining.Load() || s.outOfDescriptors(ctx) {
		status = http.StatusServiceUnavailable
	}
	if problem := s.roleProblem(r); problem != "" {
		status = http.StatusServiceUnavailable
		health.OK = false
		health.Writes = false
		health.Problems = append(health.Problems, problem)
	}
	if s.draining.Load() {
		health.OK = false
		health.Problems = append(health.Problems, "the server is stopping")
	}
	health.Problems = orEmpty(health.Problems)
	writeJSON(w, status, health)
	return nil
}

// publicHealth returns the health for a probe, which needs no token. With authentication it has the names of alerts in the place
// of their messages, and no errors of the storage: these name tokens, keys and directories.
func (s *server) publicHealth(ctx context.Context) (cache.Health, error) {
	if !s.auth {
		return s.admin.Health(ctx)
	}
	before, errBefore := s.admin.Alerts(ctx)
	health, err := s.admin.Health(ctx)
	after, errAfter := s.admin.Alerts(ctx) // an alert may begin or end meanwhile
	alerts := append(before, after...)
	for i, problem := range health.Problems {
		if j := slices.IndexFunc(alerts, func(a cache.Alert) bool { return a.Message == problem }); j >= 0 {
			health.Problems[i] = "the alert " + alerts[j].Name + " is active"
		} else if !health.Writes && !isCount(problem) {
			health.Problems[i] = "this node is not accepting writes; see /api/health"
		}
	}
	health.Problems = slices.Compact(health.Problems)
	return health, cmp.Or(err, errBefore, errAfter)
}

// isCount reports whether a problem counts nodes or shards, like "2 of 3 nodes are down".
func isCount(problem string) bool {
	first, _, _ := strings.Cut(problem, " ")
	_, err := strconv.Atoi(first)
	return err == nil
}
