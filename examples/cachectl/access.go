package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/distributedcache/cache/examples/flagvalue"
)

// permitting are the commands for roles and tokens.
func permitting() []command {
	return []command{
		{name: "role", args: "NAME", least: 1, most: 1, does: "makes a role with one rule, or adds a rule to it", run: role, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(nonEmpty(&c.name), "primary", "only keys with this `primary`")
			fs.Var(nonEmpty(&c.prefix), "prefix", "only primaries that start with this `text`; without either the rule applies to all keys")
			fs.Var(nonEmpty(&c.allow), "allow", "`rights`, separated by commas: read, write; for all keys also monitor, backup, operate, audit, secure, renew")
			fs.Var(nonEmpty(&c.deny), "deny", "`rights` that no other role gives either")
			fs.BoolVar(&c.add, "add", false, "keep the other rules of the role")
			fs.BoolVar(&c.replace, "replace", false, "drop the other rules of the role")
		}},
		{name: "roles", args: "[apply FILE]", most: 2, does: "the roles and their rules; with --json as a file, which apply reads", run: roleList, flags: func(fs *flag.FlagSet, c *call) {
			fs.BoolVar(&c.dryRun, "dry-run", false, "only print what apply would change")
			fs.BoolVar(&c.prune, "prune", false, "apply deletes roles that are not in the file, but for admin")
		}},
		{name: "token", args: "SUBJECT", least: 1, most: 1, does: "creates a token for a service and prints it", run: token, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(nonEmpty(&c.roles), "roles", "`names` of its roles, separated by commas")
			fs.Var(nonEmpty(&c.ttl), "ttl", "lifetime, a `duration` such as 12h or 30d")
		}},
		{name: "tokens", does: "the tokens, without their secrets", run: tokens},
		{name: "renew", does: "has the token that cachectl uses live longer, if its roles allow renew", run: renew, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(nonEmpty(&c.ttl), "ttl", "lifetime from now on, a `duration` such as 12h or 30d")
		}},
		{name: "revoke", args: "ID", least: 1, most: 1, does: "revokes a token", run: revoke},
	}
}

// nonEmpty reads a flag that must not be empty, as a variable is that is not set: a role would be about
// all keys, a write would have no condition. Nor may the flag come twice: the first value, such as a denial, would be lost.
func nonEmpty(to *string) flag.Value {
	given := false
	return flagvalue.Of(to, func(value string) (string, error) {
		if given {
			return *to, errors.New("the flag is given twice; separate the items of a list by commas, and add another rule with another call")
		}
		given = true
		if value == "" {
			return *to, errors.New("it is empty, as a variable is that is not set; without the flag there is no such limit")
		}
		return value, nil
	})
}

// tokenJSON is a token as the servers have it; only the answer that makes it has Token.
type tokenJSON struct {
	Token   string    `json:"token,omitempty"`
	ID      string    `json:"id"`
	Subject string    `json:"subject"`
	Roles   []string  `json:"roles"`
	Expires time.Time `json:"expires"`
}

func token(ctx context.Context, c *call, args []string) error {
	if c.roles == "" {
		return usagef("--roles names the roles of the token; cachectl roles lists them")
	}
	request := map[string]any{"subject": args[0], "roles": flagvalue.List(c.roles), "ttl": c.ttl}
	made, _, err := ask[tokenJSON](ctx, c, http.MethodPost, "/api/auth/tokens", request)
	if err != nil {
		return wrongArgument(err, "")
	}
	if err := c.say(made, "%s\n", made.Token); err != nil { // nobody has the token, and nobody will
		if _, revokeErr := c.do(ctx, http.MethodDelete, "/api/auth/tokens/"+url.PathEscape(made.ID), nil); revokeErr != nil {
			return fmt.Errorf("%w; the token %s is lost, revoke it: %v", err, made.ID, revokeErr)
		}
		return fmt.Errorf("%w; the token that nobody got is revoked", err)
	}
	return nil
}

// renew asks for more time for the token of this very command.
func renew(ctx context.Context, c *call, _ []string) error {
	path := "/api/auth/token"
	if c.ttl != "" {
		path += "?ttl=" + url.QueryEscape(c.ttl)
	}
	renewed, _, err := ask[tokenJSON](ctx, c, http.MethodPost, path, nil)
	if err != nil {
		return wrongArgument(err, "")
	}
	return c.say(renewed, "%s of %s ends at %s\n", renewed.ID, renewed.Subject, renewed.Expires.Local().Format(time.DateTime))
}

func tokens(ctx context.Context, c *call, _ []string) error {
	return c.list(ctx, "/api/auth/tokens", []string{"ID", "SUBJECT", "ROLES", "EXPIRES"}, func(all *lists, row func(...any)) {
		for _, k := range all.Tokens {
			expires := k.Expires.Local().Format(time.DateTime)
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
