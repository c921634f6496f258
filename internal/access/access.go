package access

import (
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Access is a set of permissions.
type Access uint8

// The permissions. Their values are part of the stored format of roles.
const (
	// MayRead allows reading values and versions, and listing keys.
	MayRead Access = 1 << iota
	// MayWrite allows puts and deletes. The conditions and results of writes reveal versions and
	// whether a key exists, but never values.
	MayWrite
	// MayOperate allows administering the cache: everything that MayMonitor and MayBackup allow,
	// and also flushing, draining, and removing nodes and backups.
	MayOperate
	// MaySecure allows changing roles and tokens.
	MaySecure
	// MayAudit allows listing roles and tokens, but not changing them.
	MayAudit
	// MayMonitor allows viewing nodes, shards, statistics, alerts and backups, but no changes.
	MayMonitor
	// MayBackup allows creating and verifying backups, but not removing them.
	MayBackup
	// MayRenew allows the holder of a token to extend that token's lifetime.
	MayRenew

	allRights = MayRead | MayWrite | MayOperate | MaySecure | MayAudit | MayMonitor | MayBackup | MayRenew
	// cacheWideRights are the permissions that apply to the whole cache, and not to keys.
	cacheWideRights = allRights &^ (MayRead | MayWrite)
)

// String returns the names of the permissions, such as "MayRead|MayWrite".
func (a Access) String() string {
	var names []string
	for i, name := range [...]string{"MayRead", "MayWrite", "MayOperate", "MaySecure", "MayAudit", "MayMonitor", "MayBackup", "MayRenew"} {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	if rest := a &^ allRights; rest != 0 || a == 0 {
		names = append(names, fmt.Sprintf("%d", uint8(rest)))
	}
	return strings.Join(names, "|")
}

// Rule allows and denies permissions on the keys of a range.
type Rule struct {
	Range       base.Range
	Allow, Deny Access
}

// Role is a named set of rules.
type Role struct {
	Name  string
	Rules []Rule
}

// Principal is the person or service that makes a call.
type Principal struct {
	Name   string
	Roles  []string
	Source string // origin of the calls, such as an address, for the audit log
}

// Token describes a token without its secret.
type Token struct {
	ID, Subject      string
	Roles            []string
	Created, Expires time.Time
}

// The limits of a policy.
const (
	MaxRoles      = 256  // small enough for a bit set of a few words
	MaxRules      = 64   // per role
	MaxTokens     = 4096 // enough for services, not for end users: every change of a token is sent to every node
	MaxTokenRoles = 16
	MaxNameBytes  = 128 // of a role's name, and of a token's subject
	// MaxPolicyBytes bounds the total size of all role and token records, which are replicated with the catalog of a cluster.
	MaxPolicyBytes = 4 << 20

	DefaultTTL = 24 * time.Hour
	MaxTTL     = 90 * 24 * time.Hour
)

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", base.ErrInvalid, fmt.Sprintf(format, args...))
}

// checkName rejects a name that is empty, too long, or not safe to print in logs and the audit log.
func checkName(what, name string) error {
	switch {
	case name == "":
		return invalidf("%s has no name", what)
	case len(name) > MaxNameBytes:
		return invalidf("the name of %s has %d bytes, at most %d are allowed", what, len(name), MaxNameBytes)
	case !isPrintable(name):
		return invalidf("the name of %s, %q, contains non-printable characters", what, name)
	}
	return nil
}

func (r *Role) validate() error {
	if err := checkName("a role", r.Name); err != nil {
		return err
	}
	if n := len(storedRules(r.Rules)); n > MaxRules {
		return invalidf("role %q has %d rules, at most %d are allowed; MayMonitor, MayBackup and MayRenew count as two each", r.Name, n, MaxRules)
	}
	for i := range r.Rules {
		if err := r.Rules[i].validate(); err != nil {
			return fmt.Errorf("rule %d of role %q: %w", i, r.Name, err)
		}
	}
	return nil
}

func (r *Rule) validate() error {
	both := r.Allow | r.Deny
	switch {
	case both == 0:
		return invalidf("the rule neither allows nor denies anything")
	case both&^allRights != 0:
		return invalidf("%v is not a permission known to this version", both&^allRights)
	case both&cacheWideRights != 0 && r.Range != base.All():
		return invalidf("%v applies to the whole cache and requires the range All()", both&cacheWideRights)
	case r.Range.Empty():
		return invalidf("the range %v is empty", r.Range)
	}
	return r.Range.Validate()
}
