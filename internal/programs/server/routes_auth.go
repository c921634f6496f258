package server

import (
	"context"
	"net/http"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/roles"
)

const (
	rolePattern  = "/api/auth/roles/{name}"
	tokenPattern = "/api/auth/tokens/{id}"
	// ownTokenPattern is about the token that a request comes with.
	ownTokenPattern = "/api/auth/token"
)

// listRoles answers GET /api/auth/roles.
func listRoles(ctx context.Context, q asked) (any, error) {
	all, err := q.Roles(ctx)
	return map[string]any{"roles": mapEach(all, roles.Of)}, err
}

// putRole answers PUT /api/auth/roles/{name}, and POST, which keeps the rules that are there.
func (s *server) putRole(ctx context.Context, r *http.Request, in *roles.Role) (any, error) {
	name := r.PathValue("name")
	if in.Name != "" && in.Name != name {
		return nil, invalidf("the role name is %q in the path but %q in the body", name, in.Name)
	}
	in.Name = name
	role, err := in.Parse()
	if err != nil {
		return nil, err
	}
	out := struct {
		OK      bool   `json:"ok"`
		Warning string `json:"warning,omitempty"`
	}{true, in.Warning()}
	if r.Method == http.MethodPost {
		return out, s.adminOf(r).AddRules(ctx, role)
	}
	return out, s.adminOf(r).PutRole(ctx, role)
}

// tokenJSON is a cache.Token, and its secret in the one answer that has it.
type tokenJSON struct {
	Token   string    `json:"token,omitempty"`
	ID      string    `json:"id"`
	Subject string    `json:"subject"`
	Roles   []string  `json:"roles"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
}

func newTokenJSON(secret string, t cache.Token) tokenJSON {
	return tokenJSON{Token: secret, ID: t.ID, Subject: t.Subject, Roles: t.Roles, Created: t.Created, Expires: t.Expires}
}

// listTokens answers GET /api/auth/tokens.
func listTokens(ctx context.Context, q asked) (any, error) {
	all, err := q.Tokens(ctx)
	return map[string]any{"tokens": mapEach(all, func(t cache.Token) tokenJSON { return newTokenJSON("", t) })}, err
}

// newTokenRequest is the body of POST /api/auth/tokens.
type newTokenRequest struct {
	Subject string   `json:"subject"`
	Roles   []string `json:"roles"`
	TTL     string   `json:"ttl"`
}

// createToken answers POST /api/auth/tokens with the token, once.
func (s *server) createToken(ctx context.Context, r *http.Request, in *newTokenRequest) (any, error) {
	ttl, err := s.lifetime(in.TTL)
	if err != nil {
		return nil, err
	}
	secret, token, err := s.adminOf(r).CreateToken(ctx, in.Subject, in.Roles, ttl)
	return newTokenJSON(secret, token), err
}

// lifetime returns that of a token, which a request may say.
func (s *server) lifetime(ttl string) (time.Duration, error) {
	if ttl == "" {
		return s.tokenExpiry, nil
	}
	return parseDuration("ttl", ttl)
}

// renewToken answers POST /api/auth/token?ttl= with the token of the request, which lives longer.
func (s *server) renewToken(ctx context.Context, q asked) (any, error) {
	if !s.auth {
		return nil, invalidf("token renewal requires a server with --auth")
	}
	ttl, err := s.lifetime(q.URL.Query().Get("ttl"))
	if err != nil {
		return nil, err
	}
	token, err := sessionOf(q.Request).RenewToken(ctx, ttl)
	return newTokenJSON("", token), err
}
