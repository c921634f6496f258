package cachectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/roles"

	"github.com/spf13/pflag"
)

// adminRole is the role that servers create automatically.
const adminRole = "admin"

const rolesPath = "/api/auth/roles"

func rolePath(name string) string { return rolesPath + "/" + url.PathEscape(name) }

// describeKeys describes the keys that a rule covers.
func describeKeys(r *roles.Rule) string {
	from, to := "", ""
	if r.Start != nil {
		from = keyText(r.Start.Key)
	}
	if r.End != nil {
		to = keyText(r.End.Key)
	}
	switch {
	case r.Primary != nil && *r.Primary == "all":
		return `"all"` // quoted, because a bare all stands for all keys
	case r.Primary != nil:
		return keyWord(*r.Primary)
	case r.PrimaryPrefix != nil:
		return keyWord(*r.PrimaryPrefix) + "*"
	case from+to != "":
		return "from " + orDash(from) + " up to " + orDash(to)
	}
	return "all"
}

func rulesText(rules ...roles.Rule) string {
	var all []string
	for _, r := range rules {
		text := describeKeys(&r)
		if len(r.Allow) > 0 {
			text += " allow " + strings.Join(r.Allow, ",")
		}
		if len(r.Deny) > 0 {
			text += " deny " + strings.Join(r.Deny, ",")
		}
		all = append(all, text)
	}
	return strings.Join(all, "; ")
}

// roleFlags are the flags of cachectl role.
type roleFlags struct {
	primary, prefix, allow, deny string
	add, replace                 bool
}

func (o *roleFlags) define(fs *pflag.FlagSet) {
	keyFlag(fs, &o.primary, "primary", "cover only keys with this `primary`")
	keyFlag(fs, &o.prefix, "prefix", "cover only primaries with this `prefix`")
	nonEmptyFlag(fs, &o.allow, "allow", "comma-separated `permissions` to grant")
	nonEmptyFlag(fs, &o.deny, "deny", "comma-separated `permissions` to deny, even if another role grants them")
	fs.BoolVar(&o.add, "add", false, "keep the role's existing rules")
	fs.BoolVar(&o.replace, "replace", false, "discard the role's existing rules")
}

// run creates a role with one rule. An existing role keeps its other rules with --add, and loses them only with --replace.
func (o *roleFlags) run(ctx context.Context, c *call, args []string) error {
	rule := roles.Rule{Allow: flagvalue.List(o.allow), Deny: flagvalue.List(o.deny)}
	if o.primary != "" {
		rule.Primary = &o.primary
	}
	if o.prefix != "" {
		rule.PrimaryPrefix = &o.prefix
	}
	switch {
	case rule.Allow == nil && rule.Deny == nil:
		return usagef("--allow or --deny is required")
	case !utf8.ValidString(o.primary + " " + o.prefix): // JSON encoding would replace the invalid bytes
		return usagef("--primary or --prefix is not valid UTF-8; for binary keys, define a rule with start and end and use cachectl roles apply")
	case o.add && o.replace:
		return usagef("--add and --replace cannot be combined")
	}
	next, method := roles.Role{Name: args[0], Rules: []roles.Rule{rule}}, http.MethodPut
	if o.add {
		method = http.MethodPost
	} else if !o.replace {
		existing, err := c.fetchRoles(ctx)
		if err != nil {
			return err
		}
		if current, ok := existing[args[0]]; ok && !sameRules(current, next) {
			return usagef("role %s already has other rules (%s): use --add to keep them or --replace to discard them", args[0], rulesText(current.Rules...))
		}
	}
	return wrongArgument(c.change(ctx, method, rolePath(next.Name), next, "role "+next.Name), "")
}

// sameRules reports whether two roles have equivalent rules. It returns false if either role is invalid.
func sameRules(a, b roles.Role) bool {
	first, err := a.Parse()
	second, err2 := b.Parse()
	return err == nil && err2 == nil && reflect.DeepEqual(first.Rules, second.Rules)
}

// fetchRoles fetches the existing roles from the servers, and returns them by name.
func (c *call) fetchRoles(ctx context.Context) (map[string]roles.Role, error) {
	var out lists
	if err := c.get(ctx, rolesPath, &out); err != nil {
		return nil, err
	}
	all := map[string]roles.Role{}
	for _, r := range out.Roles {
		all[r.Name] = r
	}
	return all, nil
}

// rolesFlags are the flags of cachectl roles.
type rolesFlags struct {
	dryRun, prune bool
}

func (o *rolesFlags) define(fs *pflag.FlagSet) {
	fs.BoolVar(&o.dryRun, "dry-run", false, "with apply, show the changes without making them")
	fs.BoolVar(&o.prune, "prune", false, "with apply, delete roles that are not in the file, except admin")
}

// run lists the roles or, for cachectl roles apply, applies the roles in a file.
func (o *rolesFlags) run(ctx context.Context, c *call, args []string) error {
	switch {
	case len(args) == 2 && args[0] == "apply":
		return o.applyRoles(ctx, c, args[1])
	case len(args) > 0:
		return usagef("usage: cachectl roles [apply FILE]")
	case o.dryRun || o.prune:
		return usagef("--dry-run and --prune apply only to cachectl roles apply FILE")
	}
	return c.list(ctx, rolesPath, []string{"ROLE", "KEYS", "ALLOW", "DENY"}, func(all *lists, row func(...any)) {
		for _, r := range all.Roles {
			for i := range r.Rules {
				row(r.Name, describeKeys(&r.Rules[i]), orDash(strings.Join(r.Rules[i].Allow, ",")), orDash(strings.Join(r.Rules[i].Deny, ",")))
			}
			if len(r.Rules) == 0 {
				row(r.Name, "-", "-", "-")
			}
		}
	})
}

// readRoles reads and validates a file of roles, or stdin if name is "-". Any invalid role makes the whole file fail.
func (c *call) readRoles(name string) (file roles.File, err error) {
	var text []byte
	if name == "-" {
		text, err = io.ReadAll(c.in)
	} else {
		text, err = os.ReadFile(name)
	}
	if err != nil {
		return file, err
	}
	if file, err = roles.ReadFile(text); err != nil {
		return file, usagef("%s: %v", name, err)
	}
	if warning := file.Warning(); warning != "" && !c.json { // with --json, standard error carries only the JSON error
		_, _ = fmt.Fprintf(c.errors, "warning: %s\n", warning)
	}
	return file, nil
}

// applyRoles creates and updates roles on the servers to match a file. Roles that the file lacks are deleted only with --prune.
func (o *rolesFlags) applyRoles(ctx context.Context, c *call, name string) error {
	file, err := c.readRoles(name)
	if err != nil {
		return err
	}
	existing, err := c.fetchRoles(ctx)
	if err != nil {
		return err
	}
	changes, err := o.changeRoles(ctx, c, existing, file.Roles)
	if c.json {
		return cmp.Or(err, c.printJSON(map[string]any{"roles": changes, "dry_run": o.dryRun}))
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		c.printf("%s: %s\n", name, changes[name])
	}
	return err
}

// changeRoles sends the requests that turn the existing roles into the wanted ones. It returns the result for each role by
// name, such as "created". After an error, changes has the roles that were handled up to then.
func (o *rolesFlags) changeRoles(ctx context.Context, c *call, existing map[string]roles.Role, wanted []roles.Role) (changes map[string]string, err error) {
	changes = map[string]string{}
	change := func(name, outcome, method string, to any) (err error) {
		if !o.dryRun {
			_, err = c.do(ctx, method, rolePath(name), to)
		}
		if err != nil && (method != http.MethodDelete || !errors.Is(err, cache.ErrNotFound)) {
			f := *describe(err)
			f.Message, f.cause = fmt.Sprintf("role %s: %s", name, f.Message), err
			return &f
		}
		changes[name] = outcome
		return nil
	}
	for _, r := range wanted {
		current, ok := existing[r.Name]
		delete(existing, r.Name)
		switch {
		case !ok:
			err = change(r.Name, "created", http.MethodPut, r)
		case sameRules(current, r):
			changes[r.Name] = "unchanged"
		default:
			err = change(r.Name, "changed", http.MethodPut, r)
		}
		if err != nil {
			return changes, err
		}
	}
	delete(existing, adminRole)
	for _, old := range slices.Sorted(maps.Keys(existing)) {
		if o.prune && err == nil {
			err = change(old, "deleted", http.MethodDelete, nil)
		}
	}
	return changes, err
}

// auditKeyFlags are the flags of cachectl audit-key.
type auditKeyFlags struct {
	secretFile string
}

func (o *auditKeyFlags) define(fs *pflag.FlagSet) {
	pathFlag(fs, &o.secretFile, "secret", "", "the `file` that the servers use as --audit-key-secret (required)")
}

// run prints the hash that replaces a key in the audit log of servers with --audit-key-secret, so that you can search for it.
func (o *auditKeyFlags) run(_ context.Context, c *call, args []string) error {
	if o.secretFile == "" {
		return usagef("--secret is required: specify the file that the servers use as --audit-key-secret")
	}
	secret, err := os.ReadFile(o.secretFile)
	if err != nil {
		return err
	}
	hash := cache.AuditKey(secret, keyOf(args))
	return c.say(map[string]string{"key": hash}, "%s\n", hash)
}
