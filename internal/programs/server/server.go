package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"iter"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/common/history"
	"github.com/distributedcache/cache/internal/programs/server/admintoken"
	"github.com/distributedcache/cache/internal/programs/server/apitls"
	"github.com/distributedcache/cache/internal/programs/server/backuproot"
	"github.com/distributedcache/cache/internal/programs/server/console"
	"github.com/distributedcache/cache/internal/programs/server/identity"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
	"github.com/distributedcache/cache/internal/programs/server/webhook"
)

// Limits of one request. The first two are the defaults of the cache, which flags can override.
const (
	maxValueBytes = 1 << 20
	maxBatchOps   = 1000
	// maxJSONBytes has room for a batch of the default size in base64 and the names around.
	maxJSONBytes = 8 << 20
	// maxPageItems and maxPageBytes bound one page of a scan.
	maxPageItems = 1000
	maxPageBytes = 1 << 20
	// maxMultiGetBytes bounds the values of one multiget answer.
	maxMultiGetBytes = 8 << 20
	// maxHeavyRequests is how many batches and scans run at once; further ones
	// wait. It bounds the items that have been read but do not count against the budget yet.
	maxHeavyRequests = 64
)

// admin is what the routes need of *cache.Admin.
type admin interface {
	Nodes(ctx context.Context) ([]cache.NodeInfo, error)
	Shards(ctx context.Context) ([]cache.ShardInfo, error)
	Stats(ctx context.Context) (cache.Stats, error)
	Health(ctx context.Context) (cache.Health, error)
	HotKeys(ctx context.Context, n int) ([]cache.HotKey, error)
	SlowOps(ctx context.Context, n int) ([]cache.SlowOp, error)
	Alerts(ctx context.Context) ([]cache.Alert, error)
	Flush(ctx context.Context) error
	Compact(ctx context.Context) iter.Seq2[cache.Progress, error]
	RotateKeys(ctx context.Context) iter.Seq2[cache.Progress, error]
	BackupWith(ctx context.Context, dir string, parts cache.BackupParts) iter.Seq2[cache.Progress, error]
	VerifyBackup(ctx context.Context, dir string) error
	RemoveBackup(ctx context.Context, dir string) error
	RekeyBackup(ctx context.Context, dir string) error
	ArchiveBase(ctx context.Context) (cache.ArchiveStatus, error)
	ArchiveStatus(ctx context.Context) (cache.ArchiveStatus, error)
	Settings(ctx context.Context) (cache.ClusterSettings, error)
	ChangeSettings(ctx context.Context, to cache.ClusterSettings) (cache.ClusterSettings, error)
	Requirements(ctx context.Context) (cache.Requirements, error)
	SetRequirements(ctx context.Context, to cache.Requirements) error
	LeaderZones(ctx context.Context) ([]string, error)
	SetLeaderZones(ctx context.Context, zones []string) error
	StandbyStatus(ctx context.Context) (cache.StandbyStatus, error)
	Standbys(ctx context.Context) ([]cache.KnownStandby, error)
	Tables(ctx context.Context) ([]cache.TableInfo, error)
	SuspendIndexes(ctx context.Context, table string) error
	DropIndex(ctx context.Context, table, index string) error
	DropTable(ctx context.Context, table string) error
	SuspendMaxLag(ctx context.Context) (cache.StandbyStatus, error)
	ResumeMaxLag(ctx context.Context) (cache.StandbyStatus, error)
	Demote(ctx context.Context) (cache.StandbyStatus, error)
	Promote(ctx context.Context, opts cache.PromoteOptions) (cache.StandbyStatus, error)
	UpgradeStatus(ctx context.Context) (cache.UpgradeStatus, error)
	FinalizeUpgrade(ctx context.Context) error
	Eviction(ctx context.Context) ([]cache.EvictionStatus, error)
	SetEviction(ctx context.Context, rules []cache.EvictionRule) error
	Rebalance(ctx context.Context) (cache.Plan, error)
	Regroup(ctx context.Context, groups int) error
	Undrain(ctx context.Context, nodeID string) error
	DrainLeaders(ctx context.Context, nodeID string) error
	Reports(ctx context.Context, n int) ([]cache.NodeReport, error)
	Diagnose(ctx context.Context) (cache.Diagnosis, error)
	CanStop(ctx context.Context, nodeID string) (cache.StopCheck, error)
	CompareReplicas(ctx context.Context) (cache.Comparison, error)
	PlanDrain(ctx context.Context, nodeID string) (cache.DrainPlan, error)
	Repairs(ctx context.Context) (cache.Repairs, error)
	Events(ctx context.Context, n int) ([]cache.ClusterEvent, error)
	DrainWith(ctx context.Context, nodeID string, opts ...cache.AdminOption) iter.Seq2[cache.Progress, error]
	RemoveWith(ctx context.Context, nodeID string, opts ...cache.AdminOption) error
	TransferLeader(ctx context.Context, shard int, nodeID string) error
	PutRole(ctx context.Context, r cache.Role) error
	AddRules(ctx context.Context, r cache.Role) error
	DeleteRole(ctx context.Context, name string) error
	Roles(ctx context.Context) ([]cache.Role, error)
	CreateToken(ctx context.Context, subject string, roles []string, ttl time.Duration) (secret string, t cache.Token, err error)
	RevokeToken(ctx context.Context, id string) error
	Tokens(ctx context.Context) ([]cache.Token, error)
}

// server answers the requests of the API. Until the cache is open it answers
// those that are about the server itself.
type server struct {
	config

	// The cache; written before opened becomes true, and not read before.
	store    store
	admin    admin
	as       func(ctx context.Context, token, source string) (*cache.Session, error)
	observe  func(ctx context.Context, p cache.Principal) (*cache.Session, error) // for whom roles do not count
	done     <-chan struct{}                                                      // closed when the cache can no longer serve ...
	cause    func() error                                                         // ... and why
	token    *admintoken.Keeper                                                   // nil without authentication
	places   *places                                                              // nil without a cluster
	gateway  *gateway                                                             // nil without --no-replicas
	role     func() cache.SiteRole
	writable func() bool // whether the role and the bound on loss allow writes
	opened   atomic.Bool

	setAlert    func(name, message string) error // of the cache
	stored      dirIdentity
	certificate *apitls.Certificate // of the API; nil without TLS
	refusals    refusals
	clients     clientConns

	identities *identity.Verifier                                                   // nil without --identities
	asIdentity func(ctx context.Context, id cache.Identity) (*cache.Session, error) // set together with as

	proxies     proxyList     // which say from whom a request is
	tls         *tls.Config   // of the API; nil = plain HTTP
	clusterAddr string        // that this one listens on for other nodes; "" without a cluster
	invited     chan struct{} // buffered: another server wants to join this one, which is not in a cluster
	book        *logbook.Logs
	history     *history.History
	redisPorts  redisPorts
	alerting    *webhook.Sender // nil without a receiver
	runID       string          // random
	backups     *backuproot.Root
	instruments *instruments.Instruments
	log         *slog.Logger
	memory      *memory.Budget // of both ports
	heavy       chan struct{}  // one element per heavy request under way
	exports     atomic.Int32   // in progress
	draining    atomic.Bool
	waits       chan struct{}   // one element per request that waits for changes; others need connections too
	stopping    context.Context // ends when no more requests may wait for changes
	maintenance atomic.Bool     // another compaction or backup is in progress

	refusalLogged atomic.Int64 // see logRefusedInvitation; in Unix nanoseconds

	archiveStore   cache.ObjectStore // nil without --archive
	standbyStore   cache.ObjectStore // nil if the other site has no archive of its own
	listingArchive sync.Mutex        // held while a request lists the store
}

// A handlerFunc answers a request or returns the error that answers it.
type handlerFunc func(w http.ResponseWriter, r *http.Request) error

// A route is one line of the API.
type route struct {
	pattern string // as documented; the label of its metrics
	methods map[string]handlerFunc
	early   bool // answers before the cache is open, and without a token
}

// handler returns the API with everything that is done for all routes.
func (s *server) handler() http.Handler {
	routes := s.routes()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		start := time.Now()
		sw := s.meter(w)
		defer sw.close()
		r = keyInQuery(r)
		r.RemoteAddr = s.proxies.Client(r)
		rt := findRoute(routes, r)
		r.Pattern = rt.pattern
		if r.ContentLength == 0 {
			arrived(w)
		}
		if err := s.serve(sw, r, rt); err != nil {
			sw.memory.Release()
			s.refuse(sw, r, err)
		}
		s.instruments.Observe(rt.pattern, r.Method, cmp.Or(sw.Status, http.StatusOK), time.Since(start))
	})
}

// monitoring serves what watches the server on the metrics port, which has connections
// of its own: probes get an answer there when clients have taken all those of the API, which
// is at port.
func (s *server) monitoring(api http.Handler, port int) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", s.instruments.Handler())
	mux.Handle("GET /healthz", api)
	mux.Handle("GET /readyz", api)
	mux.Handle("OPTIONS /healthz", api)
	mux.Handle("OPTIONS /readyz", api)
	mux.HandleFunc("GET /ui/", func(w http.ResponseWriter, r *http.Request) { s.toConsole(w, r, port) })
	return mux
}

// toConsole sends a browser from the metrics port to the console.
func (s *server) toConsole(w http.ResponseWriter, r *http.Request, port int) {
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	to := url.URL{Scheme: s.scheme(), Host: net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(port)), Path: "/ui/"}
	http.Redirect(w, r, to.String(), http.StatusFound)
}

// serve runs the handler of rt after the checks that all routes share.
func (s *server) serve(w http.ResponseWriter, r *http.Request, rt route) error {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if err := s.checkOrigin(r); err != nil {
		return err
	}
	if rt.methods == nil {
		if _, err := parameters(r); err != nil { // of a key that they name
			return err
		}
		hint := ""
		switch r.URL.Path {
		case "/":
			hint = "; the console is at /ui/ and the API description at " + openAPIPattern
		case "/api/kv":
			hint = "; use " + keyPattern
		}
		return httpErrorf(http.StatusNotFound, "no_route", "no such route: %s%s", sentPath(r), hint)
	}
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet // net/http drops the body
	}
	handle := rt.methods[method]
	if handle == nil {
		h.Set("Allow", strings.Join(slices.Sorted(maps.Keys(rt.methods)), ", "))
		hint := ""
		if rt.pattern == primaryPattern {
			hint = "; end the path with a slash for an empty secondary"
		}
		return httpErrorf(http.StatusMethodNotAllowed, "method_not_allowed", "%s allows only %s%s", rt.pattern, h.Get("Allow"), hint)
	}
	if !rt.early && !s.opened.Load() {
		return refusedf(cache.ErrUnavailable, "the server is still starting")
	}
	if !rt.early {
		var err error
		if r, err = s.checkRole(r); err != nil {
			return err
		}
	}
	if s.auth && !rt.early {
		var err error
		if r, err = s.authenticate(w, r); err != nil {
			return err
		}
	}
	err := checkRequest(r)
	if err == nil {
		err = handle(w, r)
	}
	if s.auth && !rt.early {
		err = s.preferPermissionError(r, err)
	}
	return err
}

// checkOrigin refuses requests that a web page makes without its user's knowledge:
// writes from another origin, and, on a loopback address, any request whose
// Host is a name that an attacker may have pointed here (DNS rebinding).
func (s *server) checkOrigin(r *http.Request) error {
	var protection http.CrossOriginProtection
	if err := protection.Check(r); err != nil {
		return httpErrorf(http.StatusForbidden, "cross_origin", "%v", err)
	}
	if !s.loopback() || r.Host == "" { // browsers always name the host; probes of load balancers may not
		return nil
	}
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	if strings.EqualFold(host, "localhost") || strings.EqualFold(host, s.nodeID) || net.ParseIP(strings.Trim(host, "[]")) != nil {
		return nil
	}
	return httpErrorf(http.StatusForbidden, "bad_host",
		"host %q is not allowed: a server on a loopback address accepts only localhost and IP addresses; a proxy must send Host: localhost", host)
}

// routes returns the API, by path. Keys under /api/kv/ have no entry here:
// see findRoute.
func (s *server) routes() map[string]route {
	get := func(h handlerFunc) map[string]handlerFunc { return map[string]handlerFunc{http.MethodGet: h} }
	post := func(h handlerFunc) map[string]handlerFunc { return map[string]handlerFunc{http.MethodPost: h} }
	routes := s.earlyRoutes()
	for pattern, methods := range map[string]map[string]handlerFunc{
		keyPattern: {
			http.MethodGet: s.ofKey(s.getKey), http.MethodPut: s.ofKey(s.putKey),
			http.MethodPost: s.ofKey(s.changeKey), http.MethodDelete: s.ofKey(s.deleteKey),
		},
		primaryPattern:                     {http.MethodGet: s.scanPrimary, http.MethodDelete: s.deletePrimary},
		outcomePattern:                     get(s.answer(s.outcome)),
		"/api/scan":                        get(s.scan),
		"/api/export":                      get(s.export),
		"/api/count":                       get(s.count),
		"/api/primaries":                   get(s.primaries),
		"/api/watch":                       get(s.changes),
		"/api/multiget":                    post(s.multiGet),
		"/api/multiput":                    post(s.multiPut),
		"/api/stats":                       get(s.answer(stats, "cluster")),
		"/api/monitoring/hotkeys":          get(s.answer(hotKeys, "n", "cluster")),
		"/api/monitoring/slow":             get(s.answer(slowOps, "n", "cluster")),
		"/api/monitoring/alerts":           get(s.answer(alerts, "cluster")),
		"/api/monitoring/alerts/test":      post(s.forAdmin(s.answer(s.testAlert))),
		"/api/monitoring/events":           get(latestOf(s, "events", admin.Events)),
		"/api/monitoring/history":          get(latestOf(s, "samples", s.samples)),
		"/api/version":                     get(answerOf(s, func(admin, context.Context) (cache.BuildInfo, error) { return cache.ReadBuildInfo(), nil })),
		"/api/health":                      get(answerOf(s, func(a admin, ctx context.Context) (cache.Diagnosis, error) { return s.diagnosis(ctx, a) })),
		"/api/debug/bundle":                get(s.forAdmin(s.bundle)),
		"/api/cluster/history":             get(s.clusterHistory),
		"/api/cluster/reports":             get(latestOf(s, "reports", nodeReports)),
		"/api/cluster/repairs":             get(answerOf(s, admin.Repairs)),
		"/api/cluster/nodes":               get(listOf(s, "nodes", admin.Nodes)),
		"/api/cluster/shards":              get(listOf(s, "shards", admin.Shards)),
		"/api/cluster/compare":             post(s.compare),
		"/api/cluster/rebalance":           post(s.answer(rebalance)),
		"/api/cluster/regroup":             post(changeBy(s.regroup)),
		"/api/cluster/eviction":            {http.MethodGet: listOf(s, "rules", admin.Eviction), http.MethodPost: changeBy(s.setEviction)},
		"/api/cluster/settings":            {http.MethodGet: answerOf(s, readSettings), http.MethodPost: changeBy(s.changeSettings)},
		"/api/cluster/requirements":        {http.MethodGet: answerOf(s, admin.Requirements), http.MethodPost: changeBy(s.changeRequirements)},
		"/api/cluster/standby":             {http.MethodGet: answerOf(s, admin.StandbyStatus), http.MethodPost: s.changeRole},
		"/api/cluster/standbys":            get(listOf(s, "standbys", admin.Standbys)),
		"/api/cluster/upgrade":             {http.MethodGet: answerOf(s, admin.UpgradeStatus), http.MethodPost: s.answer(finalizeUpgrade)},
		"/api/cluster/nodes/{id}":          {http.MethodDelete: s.answer(removeNode, "force")},
		"/api/cluster/nodes/{id}/can-stop": get(s.canStop),
		"/api/cluster/nodes/{id}/drain":    post(s.drain),
		"/api/cluster/nodes/{id}/undrain":  post(changeOf(s, "id", admin.Undrain)),
		"/api/cluster/shards/{n}/leader":   post(changeBy(s.moveLeader)),
		"/api/storage/flush":               post(s.flush),
		"/api/storage/compact":             post(workOf(s, workJSON{}, admin.Compact)),
		"/api/storage/rotatekeys":          post(s.rotateKeys),
		"/api/storage/backup":              post(s.forAdmin(s.backup)),
		"/api/storage/backups":             get(s.forAdmin(s.answer(s.listBackups))),
		backupPattern:                      {http.MethodDelete: s.forAdmin(s.changeBackup(admin.RemoveBackup))},
		backupPattern + "/verify":          post(s.forAdmin(s.verifyBackup)),
		backupPattern + "/rekey":           post(s.forAdmin(s.changeBackup(admin.RekeyBackup))),
		"/api/storage/archive":             get(answerOf(s, admin.ArchiveStatus)),
		"/api/storage/archive/base":        post(s.archiveBase),
		"/api/storage/archive/lineages":    get(s.listLineages),
		"/api/storage/archive/max-lag":     post(s.changeMaxLag),
	} {
		routes[pattern] = route{pattern: pattern, methods: methods}
	}
	further := s.authRoutes()
	maps.Copy(further, s.tableRoutes())
	for pattern, methods := range further {
		routes[pattern] = route{pattern: pattern, methods: methods}
	}
	return routes
}

// authRoutes returns the handlers for roles and tokens, by pattern and method.
func (s *server) authRoutes() map[string]map[string]handlerFunc {
	return map[string]map[string]handlerFunc{
		"/api/auth/roles":  {http.MethodGet: s.answer(listRoles)},
		rolePattern:        {http.MethodPut: changeBy(s.putRole), http.MethodPost: changeBy(s.putRole), http.MethodDelete: changeOf(s, "name", admin.DeleteRole)},
		"/api/auth/tokens": {http.MethodGet: s.answer(listTokens), http.MethodPost: changeBy(s.createToken)},
		tokenPattern:       {http.MethodDelete: changeOf(s, "id", admin.RevokeToken)},
		ownTokenPattern:    {http.MethodPost: s.answer(s.renewToken, "ttl")},
		whoamiPattern:      {http.MethodGet: s.answer(s.whoami, "details")},
	}
}

// earlyRoutes returns the routes that answer before the cache is open, and without a token.
func (s *server) earlyRoutes() map[string]route {
	routes := map[string]route{}
	for pattern, methods := range map[string]map[string]handlerFunc{
		seeds.Route:    {http.MethodGet: s.address, http.MethodPost: s.invite},
		consolePattern: {http.MethodGet: func(w http.ResponseWriter, r *http.Request) error { console.Serve(w, r); return nil }},
		openAPIPattern: {http.MethodGet: serveOpenAPI()},
		"/healthz":     probe(s.healthz),
		"/readyz":      probe(s.readyz),
	} {
		routes[pattern] = route{pattern: pattern, methods: methods, early: true}
	}
	return routes
}

// probe returns the methods of a route for health checks. HAProxy asks with OPTIONS unless it is given a method.
func probe(h handlerFunc) map[string]handlerFunc {
	return map[string]handlerFunc{http.MethodGet: h, http.MethodOptions: h}
}

// The patterns of keys, and of the console.
const (
	kvPrefix       = "/api/kv/"
	keyPattern     = "/api/kv/{primary}/{secondary}"
	primaryPattern = "/api/kv/{primary}"
	outcomePattern = "/api/outcome/{id}"
	consolePattern = "/ui"
)

// sentPath returns the path of a request as it was sent. EscapedPath makes another of it if
// only some bytes were escaped, with slashes where there were none.
func sentPath(r *http.Request) string {
	if r.URL.RawPath != "" {
		return r.URL.RawPath
	}
	return r.URL.EscapedPath()
}

// findRoute returns the route of a request; without methods if there is none.
// It works on the path as it was sent: http.ServeMux would clean it first and
// so redirect keys that hold dots or slashes to other keys.
func findRoute(routes map[string]route, r *http.Request) route {
	path := sentPath(r)
	if rest, ok := strings.CutPrefix(path, kvPrefix); ok {
		if strings.Contains(rest, "/") {
			return routes[keyPattern]
		}
		return routes[primaryPattern]
	}
	if len(path) > 1 {
		path = strings.TrimSuffix(path, "/")
	}
	if strings.HasPrefix(path, consolePattern+"/") {
		return routes[consolePattern]
	}
	if rt, ok := routes[path]; ok && !strings.Contains(path, "{") {
		return rt
	}
	found := route{pattern: "other"}
	for pattern, rt := range routes {
		name, part, matches := matchPart(pattern, path)
		if matches && (found.methods == nil || len(pattern) > len(found.pattern)) { // the longer one says more of the path
			found = rt
			r.SetPathValue(name, part)
		}
	}
	return found
}

// matchPart reports whether a path fits a pattern with one part in braces, and returns the name of the part and what
// the path has there.
func matchPart(pattern, path string) (name, part string, matches bool) {
	before, rest, found := strings.Cut(pattern, "{")
	if !found {
		return "", "", false
	}
	name, after, _ := strings.Cut(rest, "}")
	escaped, starts := strings.CutPrefix(path, before)
	escaped, ends := strings.CutSuffix(escaped, after)
	not := "/{}" // in the part, or a pattern would be a path
	if pattern == outcomePattern {
		not = ""
	} else if strings.HasPrefix(pattern, backupPattern) {
		not = "{}"
	}
	part, err := url.PathUnescape(escaped)
	return name, part, starts && ends && err == nil && part != "" && !strings.ContainsAny(escaped, not)
}

// bound returns the context of the work for r: it ends with the connection and
// after the request timeout.
func (s *server) bound(r *http.Request) (context.Context, context.CancelFunc) {
	return context.WithTimeout(r.Context(), s.timeoutOf(r))
}

// timeoutOf returns the time limit of a request.
func (s *server) timeoutOf(r *http.Request) time.Duration {
	if aboutKeys := requiredPermissions(r) == 0; aboutKeys {
		return s.requestTimeout
	}
	return s.reportTimeout()
}

// reportTimeout bounds a report on the cluster, which must have time to tell a slow node from a silent one.
func (c *config) reportTimeout() time.Duration { return max(c.requestTimeout, defaultRequestTimeout) }

// enterHeavy waits for a place among the heavy requests. ctx is that of bound, until leave.
// Memory comes first: a request may hold memory while it waits here, but waits for neither memory nor its client while it has a place.
func (s *server) enterHeavy(r *http.Request) (ctx context.Context, leave func(), err error) {
	ctx, cancel := s.bound(r)
	select {
	case s.heavy <- struct{}{}:
		return ctx, func() { cancel(); <-s.heavy }, nil
	case <-ctx.Done():
		cancel()
		return nil, nil, refusedf(cache.ErrOverloaded, "too many concurrent batches and scans (limit %d)", cap(s.heavy))
	}
}

// heavily answers with what do returns, when there is a place among the heavy requests. do adds what it keeps to the claim, and
// runs again if it fails with memory.ErrFull.
func (s *server) heavily(w http.ResponseWriter, r *http.Request, do func(context.Context, *memory.Claim) (any, error)) error {
	var response any
	err := readWithin(w, r, func(claim *memory.Claim) error {
		ctx, leave, err := s.enterHeavy(r)
		if err != nil {
			return err
		}
		defer leave()
		out, err := do(ctx, claim)
		if err == nil {
			response = out
		}
		return err
	})
	if err == nil {
		s.writeHeavy(w, response)
	}
	return err
}

// writeHeavy sends the answer of a heavy request. It keeps its memory, so a client that reads slowly is cut off after the
// request timeout.
func (s *server) writeHeavy(w http.ResponseWriter, v any) {
	// Without a connection, as in tests, there are no deadlines and no slow client.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(s.requestTimeout))
	writeJSON(w, http.StatusOK, v)
}
