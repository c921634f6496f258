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

// callerKey is where the context of a request has the session of its token.
type callerKey struct{}

// authenticate returns r with the session that its token or certificate stands for.
func (s *server) authenticate(w http.ResponseWriter, r *http.Request) (*http.Request, error) {
	if q := r.URL.Query(); q.Has("access_token") || q.Has("token") {
		return nil, invalidf("tokens in URLs end up in logs; revoke this token and send the new one in an Authorization: Bearer header")
	}
	session, token, err := s.identify(r)
	if errors.Is(err, cache.ErrUnavailable) && looksOnly(r) && s.token != nil && s.token.Holds(token) {
		r = r.WithContext(context.WithValue(r.Context(), ownerKey{}, true))
		session, err = s.observe(r.Context(), cache.Principal{Name: admintoken.Role, Source: r.RemoteAddr})
	}
	if errors.Is(err, cache.ErrUnavailable) && s.token != nil {
		err = s.token.Suggest(err)
	}
	if errors.Is(err, cache.ErrAuditUnavailable) && (s.token == nil || !s.token.Holds(token)) {
		// The token was not checked, and the cause names files. The log has it with the alert.
		err = refusedf(cache.ErrAuditUnavailable, "authentication is suspended until the audit log is writable again; see the server log")
	}
	if err != nil {
		w.Header().Set("Connection", "close") // the body is not read
		return nil, err
	}
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, session)), nil
}

// ownerKey is in the context of a request that looksOnly lets in: who sent it holds the token of this server's own directory.
type ownerKey struct{}

// looksOnly reports whether a request only looks at the state of the nodes. Who holds the token that this server has written into
// its own directory may do that also in an outage, in which nobody can know which tokens count.
func looksOnly(r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	return slices.Contains([]string{"/api/health", "/api/version", "/api/stats", "/api/debug/bundle"}, r.Pattern) ||
		strings.HasPrefix(r.Pattern, "/api/cluster/") || strings.HasPrefix(r.Pattern, "/api/monitoring/")
}

// bearer returns the token of a request.
func bearer(r *http.Request) (string, error) {
	values := r.Header.Values("Authorization")
	if len(values) == 1 {
		if scheme, token, ok := strings.Cut(values[0], " "); ok && strings.EqualFold(scheme, "Bearer") {
			return strings.TrimSpace(token), nil
		}
	}
	return "", refusedf(cache.ErrUnauthenticated, "send a token in exactly one Authorization: Bearer header")
}

// sessionOf returns the session of a request. One without a session must not get here, and ends with a panic if it does.
func sessionOf(r *http.Request) *cache.Session {
	return r.Context().Value(callerKey{}).(*cache.Session)
}

// store is what the routes need of a cache, or of a session.
type store interface {
	cache.Store
	cache.Watcher
	Add(ctx context.Context, key cache.Key, delta int64, opts ...cache.WriteOption) (int64, cache.Version, error)
	Touch(ctx context.Context, key cache.Key, opts ...cache.WriteOption) (cache.Version, error)
	DeleteRange(ctx context.Context, r cache.Range, opts ...cache.WriteOption) error
	Count(ctx context.Context, r cache.Range, opts ...cache.ReadOption) (int64, error)
	Primaries(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[string, error]
}

// storeOf returns the store as the sender of a request may use it.
func (s *server) storeOf(r *http.Request) store {
	if !s.auth {
		return s.store
	}
	return sessionOf(r)
}

// adminOf is storeOf for administration.
func (s *server) adminOf(r *http.Request) admin {
	if !s.auth {
		return s.admin
	}
	return sessionOf(r).Admin()
}

// rightsOf returns the rights to the whole cache of which a request needs at least one; 0 if its route is about keys, or open
// to every holder of a token.
func rightsOf(r *http.Request) cache.Access {
	look := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch r.Pattern {
	case keyPattern, primaryPattern, outcomePattern, "/api/scan", "/api/export", "/api/count", "/api/primaries", "/api/watch", "/api/multiget", "/api/multiput", "/api/version", whoamiPattern:
		return 0
	case ownTokenPattern:
		return cache.MayRenew
	case "/api/auth/roles", rolePattern, "/api/auth/tokens", tokenPattern:
		if look {
			return cache.MaySecure | cache.MayAudit
		}
		return cache.MaySecure
	case "/api/storage/rotatekeys":
		return cache.MaySecure
	case "/api/storage/backup", "/api/storage/archive/base", backupPattern + "/verify":
		return cache.MayOperate | cache.MayBackup
	case "/api/storage/backups":
		return cache.MayOperate | cache.MayBackup | cache.MayMonitor
	case "/api/debug/bundle": // it has the log
		return cache.MayOperate
	}
	if look {
		return cache.MayOperate | cache.MayMonitor
	}
	return cache.MayOperate
}

// mayManage returns why the sender of a request to a route that is about the whole cache may not make it.
func (s *server) mayManage(r *http.Request) error {
	if _, owner := r.Context().Value(ownerKey{}).(bool); owner || !s.auth {
		return nil
	}
	return sessionOf(r).Check(r.Context(), rightsOf(r), cache.All())
}

// rightsFirst returns the error of a request. The cache checks the rights of the sender. A request that was refused before it
// reached the cache is checked here: a sender without the right learns that, and not the fault of the request.
func (s *server) rightsFirst(r *http.Request, err error) error {
	if _, looked := errors.AsType[*cache.Error](err); err == nil || looked {
		return err
	}
	if denied := s.denied(r); errors.Is(denied, cache.ErrPermission) || errors.Is(denied, cache.ErrUnauthenticated) {
		return denied
	}
	return err
}

// denied returns why the sender of a request may make none like it, as far as that can be known of one that is not valid.
func (s *server) denied(r *http.Request) error {
	if rightsOf(r) != 0 {
		return s.mayManage(r)
	}
	session, nothing := sessionOf(r), func(*cache.Tx) error { return nil }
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
	// Which keys it is about is not known: who may do nothing with any is refused.
	if need == cache.MayRead {
		return session.View(ctx, nothing)
	}
	_, err := session.Update(ctx, nothing)
	return err
}
