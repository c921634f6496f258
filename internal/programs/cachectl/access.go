package cachectl

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base/timetext"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"

	"github.com/spf13/pflag"
)

// tokenJSON is a token as the servers have it; only the answer that makes it has Token.
type tokenJSON struct {
	Token   string    `json:"token,omitempty"`
	ID      string    `json:"id"`
	Subject string    `json:"subject"`
	Roles   []string  `json:"roles"`
	Expires time.Time `json:"expires"`
}

// tokenFlags are the flags of token.
type tokenFlags struct {
	roles, ttl string
}

func (o *tokenFlags) define(fs *pflag.FlagSet) {
	nonEmptyFlag(fs, &o.roles, "roles", "comma-separated role `names` (required)")
	nonEmptyFlag(fs, &o.ttl, "ttl", "lifetime, as a `duration` such as 12h or 30d")
}

func (o *tokenFlags) run(ctx context.Context, c *call, args []string) error {
	if _, err := parseTTL(o.ttl); err != nil {
		return err
	}
	if o.roles == "" {
		return usagef("--roles is required; run cachectl roles for a list")
	}
	request := map[string]any{"subject": args[0], "roles": flagvalue.List(o.roles), "ttl": o.ttl}
	made, _, err := ask[tokenJSON](ctx, c, http.MethodPost, "/api/auth/tokens", request)
	if err != nil {
		return wrongArgument(err, "")
	}
	if err := c.say(made, "%s\n", made.Token); err != nil { // nobody has the token, and nobody will
		if _, revokeErr := c.do(ctx, http.MethodDelete, "/api/auth/tokens/"+url.PathEscape(made.ID), nil); revokeErr != nil {
			return fmt.Errorf("%w; token %s was not delivered and must be revoked manually: %v", err, made.ID, revokeErr)
		}
		return fmt.Errorf("%w; the undelivered token was revoked", err)
	}
	return nil
}

// renewFlags are the flags of renew.
type renewFlags struct {
	ttl string
}

func (o *renewFlags) define(fs *pflag.FlagSet) {
	nonEmptyFlag(fs, &o.ttl, "ttl", "lifetime from now, as a `duration` such as 12h or 30d")
}

// run asks for more time for the token of this very command.
func (o *renewFlags) run(ctx context.Context, c *call, _ []string) error {
	if _, err := parseTTL(o.ttl); err != nil {
		return err
	}
	path := "/api/auth/token"
	if o.ttl != "" {
		path += "?ttl=" + url.QueryEscape(o.ttl)
	}
	renewed, _, err := ask[tokenJSON](ctx, c, http.MethodPost, path, nil)
	if err != nil {
		return wrongArgument(err, "")
	}
	return c.say(renewed, "token %s of %s expires at %s\n", renewed.ID, renewed.Subject, timetext.Format(renewed.Expires))
}

func tokens(ctx context.Context, c *call, _ []string) error {
	return c.list(ctx, "/api/auth/tokens", []string{"ID", "SUBJECT", "ROLES", "EXPIRES"}, func(all *lists, row func(...any)) {
		for _, k := range all.Tokens {
			expires := timetext.Format(k.Expires)
			if k.Expires.Before(time.Now()) {
				expires += " (expired)"
			}
			row(k.ID, k.Subject, strings.Join(k.Roles, ","), expires)
		}
	})
}

func revoke(ctx context.Context, c *call, args []string) error {
	id := args[0]
	if parts := strings.Split(strings.TrimSpace(id), "_"); len(parts) > 2 && parts[0] == "dc1" { // the token itself, which belongs in no URL
		id = parts[1]
	}
	return c.change(ctx, http.MethodDelete, "/api/auth/tokens/"+url.PathEscape(id), nil, "revoke "+id)
}
