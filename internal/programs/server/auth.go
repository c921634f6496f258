package server

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/admintoken"
)

// callerKey is the context key for the session of an authenticated request.
type callerKey struct{}

// authenticate verifies the token or certificate of r, and returns r with the caller's session in its context.
func (s *server) authenticate(w http.ResponseWriter, r *http.Request) (*http.Request, error) {
	if q := r.URL.Query(); q.Has("access_token") || q.Has("token") {
		return nil, invalidf("tokens in URLs end up in logs; revoke this token and send the new one in an Authorization: Bearer header")
	}
	session, token, err := s.identify(r)
	if errors.Is(err, cache.ErrUnavailable) && readsNodeStatus(r) && s.token != nil && s.token.Holds(token) {
		r = r.WithContext(context.WithValue(r.Context(), localAdminKey{}, true))
		session, err = s.observe(r.Context(), cache.Principal{Name: admintoken.Role, Source: r.RemoteAddr})
	}
	if errors.Is(err, cache.ErrUnavailable) && s.token != nil {
		err = s.token.Suggest(err)
	}
	if errors.Is(err, cache.ErrAuditUnavailable) && (s.token == nil || !s.token.Holds(token)) {
		// The caller is not authenticated, so hide the original error, which contains the paths of audit files. Operators
		// find that error in the server log, in the audit_failed alert.
		err = refusedf(cache.ErrAuditUnavailable, "authentication is suspended until the audit log is writable again; see the server log")
	}
	if err != nil {
		w.Header().Set("Connection", "close") // the request body stays unread
		return nil, err
	}
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, session)), nil
}

// localAdminKey is the context key that marks a request which was admitted during an outage, because it has the token from this
// server's administrator token file. See readsNodeStatus.
type localAdminKey struct{}

// readsNodeStatus reports whether a request only reads the status of nodes. During an outage, such as a quorum loss, the server
// cannot check which tokens are valid. It still serves these requests to the holder of the token in its own administrator token file.
func readsNodeStatus(r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	return slices.Contains([]string{"/api/health", "/api/version", "/api/stats", "/api/debug/bundle"}, r.Pattern) ||
		strings.HasPrefix(r.Pattern, "/api/cluster/") || strings.HasPrefix(r.Pattern, "/api/monitoring/")
}

// bearer returns the token in the Authorization header of a request.
func bearer(r *http.Request) (string, error) {
	values := r.Header.Values("Authorization")
	if len(values) == 1 {
		if scheme, token, ok := strings.Cut(values[0], " "); ok && strings.EqualFold(scheme, "Bearer") {
			return strings.TrimSpace(token), nil
		}
	}
	return "", refusedf(cache.ErrUnauthenticated, "send a token in exactly one Authorization: Bearer header")
}

// sessionOf returns the session of a request. It panics if the request was not authenticated.
func sessionOf(r *http.Request) *cache.Session {
	return r.Context().Value(callerKey{}).(*cache.Session)
}

// store has the data methods that the routes call. Both a cache and a session implement it.
type store interface {
	cache.Store
	cache.Watcher
	Add(ctx context.Context, key cache.Key, delta int64, opts ...cache.WriteOption) (int64, cache.Version, error)
	Touch(ctx context.Context, key cache.Key, opts ...cache.WriteOption) (cache.Version, error)
	DeleteRange(ctx context.Context, r cache.Range, opts ...cache.WriteOption) error
	Count(ctx context.Context, r cache.Range, opts ...cache.ReadOption) (int64, error)
	Primaries(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[string, error]
}

// storeOf returns the store for a request: the caller's session, or the whole cache if authentication is off.
func (s *server) storeOf(r *http.Request) store {
	if !s.auth {
		return s.store
	}
	return sessionOf(r)
}

// adminOf is like storeOf, for administrative calls.
func (s *server) adminOf(r *http.Request) admin {
	if !s.auth {
		return s.admin
	}
	return sessionOf(r).Admin()
}

// requiredPermissions returns the permissions that allow an administrative request. The caller needs at least one of them, on all
// keys. It returns 0 for routes that access keys, and for routes that any authenticated caller may use.
func requiredPermissions(r *http.Request) cache.Access {
	readOnly := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch r.Pattern {
	case keyPattern, primaryPattern, outcomePattern, "/api/scan", "/api/export", "/api/count", "/api/primaries", "/api/watch", "/api/multiget", "/api/multiput", "/api/version", whoamiPattern:
		return 0
	case ownTokenPattern:
		return cache.MayRenew
	case "/api/auth/roles", rolePattern, "/api/auth/tokens", tokenPattern:
		if readOnly {
			return cache.MaySecure | cache.MayAudit
		}
		return cache.MaySecure
	case "/api/storage/rotatekeys":
		return cache.MaySecure
	case "/api/storage/backup", "/api/storage/archive/base", backupPattern + "/verify":
		return cache.MayOperate | cache.MayBackup
	case "/api/storage/backups":
		return cache.MayOperate | cache.MayBackup | cache.MayMonitor
	case "/api/debug/bundle": // a bundle contains the server log
		return cache.MayOperate
	}
	if readOnly {
		return cache.MayOperate | cache.MayMonitor
	}
	return cache.MayOperate
}

// checkAdminPermission returns an error unless the caller has a permission that the request's administrative route requires.
func (s *server) checkAdminPermission(r *http.Request) error {
	if _, localAdmin := r.Context().Value(localAdminKey{}).(bool); localAdmin || !s.auth {
		return nil
	}
	return sessionOf(r).Check(r.Context(), requiredPermissions(r), cache.All())
}

// preferPermissionError returns the error to report for a request that ended with err. The cache checks permissions itself, but a
// malformed request is rejected before it reaches the cache. If the caller of such a request also lacks the permission,
// preferPermissionError returns the permission error instead of err.
func (s *server) preferPermissionError(r *http.Request, err error) error {
	if _, fromCache := errors.AsType[*cache.Error](err); err == nil || fromCache {
		return err
	}
	if denied := s.checkPermission(r); errors.Is(denied, cache.ErrPermission) || errors.Is(denied, cache.ErrUnauthenticated) {
		return denied
	}
	return err
}

// checkPermission checks the permissions for a request that did not reach the cache, and returns an error if they are lacking.
// The request may be malformed, so its keys are not always known.
func (s *server) checkPermission(r *http.Request) error {
	if requiredPermissions(r) != 0 {
		return s.checkAdminPermission(r)
	}
	session, emptyTx := sessionOf(r), func(*cache.Tx) error { return nil }
	ctx, cancel := s.bound(r)
	defer cancel()
	need := cache.MayWrite
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		need = cache.MayRead
	}
	switch r.Pattern {
	case keyPattern:
		if key, err := keyFromPath(sentPath(r)); err == nil {
			return session.Check(ctx, need, cache.Primary(key.Primary).Between(key.Secondary, key.Secondary+"\x00"))
		}
	case primaryPattern, "/api/scan", "/api/export", "/api/count", "/api/primaries", "/api/multiget":
		need = cache.MayRead
	case "/api/version", whoamiPattern:
		return nil
	}
	// The keys are unknown. Run an empty transaction, which is denied if the caller lacks the permission on every key.
	if need == cache.MayRead {
		return session.View(ctx, emptyTx)
	}
	_, err := session.Update(ctx, emptyTx)
	return err
}
