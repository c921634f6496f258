package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// policies provides the roles and tokens that are in force on this node. It is implemented by ownPolicy and by cluster.Cluster.
type policies interface {
	// Policy returns the current policy, or an error if this node cannot be sure that its copy is current.
	Policy() (*access.Policy, error)
	// AwaitPolicy is like Policy, but on a node that has just been opened it waits, within ctx, until the policy is known.
	AwaitPolicy(ctx context.Context) (*access.Policy, error)
	// KnownPolicy returns the latest policy that this node has seen, which may be out of date. It is cheap.
	KnownPolicy() *access.Policy
	// ChangePolicy applies the writes that fn returns for the current policy. When it returns, no node's Policy returns the old policy
	// any more. fn may run several times. If fn returns no writes, nothing changes.
	ChangePolicy(ctx context.Context, fn func(*access.Policy) ([]base.Write, error)) error
	// ClosePolicy waits for changes in progress, and makes later changes fail.
	ClosePolicy()
}

// session is a caller with the permissions of its roles. Every call checks them against the current policy.
type session struct {
	principal  access.Principal
	token      *access.Token // nil if the process has authenticated the principal
	credential Credential    // zero unless the session comes from AsIdentity
	rules      policies
	clock      base.Clock
	use        *tokenUse // tracks the token's last use; nil without a verified token
	observes   bool      // the session may read the node's status, regardless of the policy
	last       atomic.Pointer[cachedGrant]
}

// cachedGrant caches the permissions that a session has under one version of the policy.
type cachedGrant struct {
	policy  *access.Policy
	grant   *access.Grant // nil if the session's token was revoked
	expires time.Time     // the token's expiry under this policy, including renewals
	roles   []string      // the roles that the session's credential had when grant was computed
}

var (
	errNoToken = fmt.Errorf("%w: the token is not valid", base.ErrUnauthenticated)
	errNoName  = fmt.Errorf("%w: a principal needs a name", base.ErrInvalid)
	errProcess = fmt.Errorf("%w: the principal name %q is reserved for the process itself in the audit log; use another", base.ErrInvalid, process)
)

// As verifies a token, and returns a handle with its permissions. source describes where the caller comes from, for the audit log.
func (n *Node) As(ctx context.Context, token, source string) (*Node, error) {
	policy, err := n.policy(ctx)
	if err == nil {
		if known, ok := policy.Verify(token, n.host.Wall()); ok {
			s := n.withSession(access.Principal{Name: known.Subject, Roles: known.Roles, Source: source}, &known)
			s.who.use = n.uses.of(known.ID)
			s.who.use.mark()
			return s, nil
		}
		err = errNoToken
	}
	sender := n.withSession(access.Principal{Name: unknownCaller, Source: source}, &access.Token{ID: access.TokenID(token)})
	return nil, sender.done(ctx, &call{name: opAs}, n.fail(opAs, base.Key{}, -1, err))
}

// AsPrincipal returns a handle with the permissions of a principal that the process has authenticated.
func (n *Node) AsPrincipal(ctx context.Context, p access.Principal) (*Node, error) {
	_, err := n.policy(ctx)
	if err == nil {
		err = checkName(p.Name)
	}
	if err != nil {
		return nil, n.fail(opAs, base.Key{}, -1, err)
	}
	p.Roles = slices.Clone(p.Roles)
	return n.withSession(p, nil), nil
}

func checkName(principal string) error {
	switch principal {
	case "":
		return errNoName
	case process:
		return errProcess
	}
	return nil
}

// AsObserver returns a handle that may read the node's status but no data. It works even while the current roles and tokens are
// unavailable.
func (n *Node) AsObserver(ctx context.Context, p access.Principal) (*Node, error) {
	if err := n.Admit(ctx, opAs); err != nil {
		return nil, err
	}
	if err := checkName(p.Name); err != nil {
		return nil, n.fail(opAs, base.Key{}, -1, err)
	}
	p.Roles = nil
	none, err := access.New(nil)
	if err != nil {
		return nil, n.fail(opAs, base.Key{}, -1, err)
	}
	return &Node{core: n.core, who: &session{principal: p, rules: fixedPolicy(none), clock: n.host.Wall, observes: true}}, nil
}

// observes reports whether an administrative call only reads the status of nodes.
func observes(op string) bool {
	switch op {
	case "nodes", "shards", "stats", "health", "hotkeys", "slowops", "alerts", "reports", "diagnose", "canstop", "plandrain", "repairs", "events", "settings", "eviction", "archivestatus",
		"upgradestatus", "standbystatus", "standbys", "tables":
		return true
	}
	return false
}

func (n *Node) policy(ctx context.Context) (*access.Policy, error) {
	if err := n.begin(ctx); err != nil {
		return nil, err
	}
	policy, err := n.rules.AwaitPolicy(ctx)
	if errors.Is(err, base.ErrUnavailable) && ctx.Err() != context.Canceled {
		n.metrics.Observe(metrics.OpGet, 0, err) // count the failure as a read, because the call that needed the session is never made or counted
	}
	return policy, err
}

// withSession returns a handle with a new session for a principal. token may be nil.
func (n *Node) withSession(p access.Principal, token *access.Token) *Node {
	return &Node{core: n.core, who: &session{principal: p, token: token, rules: n.rules, clock: n.host.Wall}}
}

// Via returns a handle for the same principal with a different source. n must have a session.
func (n *Node) Via(source string) *Node {
	who := n.who.clone()
	who.principal.Source = source
	return &Node{core: n.core, who: who}
}

// clone returns a session of the same caller, without the cached grant.
func (s *session) clone() *session {
	return &session{principal: s.principal, token: s.token, credential: s.credential, rules: s.rules, clock: s.clock, use: s.use, observes: s.observes}
}

// Principal returns the caller of this handle. It returns the zero Principal for the process itself.
func (n *Node) Principal() access.Principal {
	if n.who == nil {
		return access.Principal{}
	}
	p := n.who.principal
	if n.who.credential.Roles != nil {
		p.Roles, _ = n.who.credential.Roles() // an invalid credential has none
	}
	p.Roles = slices.Clone(p.Roles)
	return p
}

// grant returns the session's current permissions, or an error if its token or credential is not valid.
func (s *session) grant() (*access.Grant, error) {
	policy, err := s.rules.Policy()
	if err != nil {
		return nil, err
	}
	if s.credential.Roles != nil {
		return s.credentialGrant(policy)
	}
	at := s.last.Load()
	if at == nil || at.policy != policy {
		at = &cachedGrant{policy: policy}
		if s.token == nil {
			at.grant = policy.Grant(s.principal.Roles)
		} else {
			at.grant, at.expires = policy.GrantOfToken(s.token)
		}
		s.last.Store(at)
	}
	if at.grant == nil || s.token != nil && !s.clock().Before(at.expires) {
		return nil, errNoToken
	}
	s.use.mark()
	return at.grant, nil
}

// MayRead returns an error unless the caller may read key. With MayWrite and MayScan, it also implements replication.Guard.
func (s *session) MayRead(key base.Key) error { return s.may(access.MayRead, key) }

// MayWrite returns an error unless the caller may write key.
func (s *session) MayWrite(key base.Key) error { return s.may(access.MayWrite, key) }

func (s *session) may(need access.Access, key base.Key) error {
	g, err := s.grant()
	if err != nil || g.Key(key, need) {
		return err
	}
	if err := key.Validate(); err != nil {
		return err // no rule can match an invalid key, so report the real problem
	}
	if base.TableKeys.Has(key) {
		return &base.Error{Key: key, Outcome: base.OutcomeNotApplied, Err: missingForTable(need, base.OneKey(key))}
	}
	return &base.Error{Key: key, Outcome: base.OutcomeNotApplied, Err: missing(need)}
}

// MayScan returns an error unless the caller may read all keys in a range.
func (s *session) MayScan(r base.Range) error { return s.mayAll(access.MayRead, r) }

// mayAll returns an error unless the caller has the permission need on all keys in a range.
func (s *session) mayAll(need access.Access, r base.Range) error {
	g, err := s.grant()
	switch {
	case err != nil || g.Range(r, need):
		return err
	case base.TableKeys.Has(r.Start) && base.TableKeys.NamedBy(r):
		return missingForTable(need, r)
	}
	return fmt.Errorf("%w for all of %v", missing(need), r)
}

// recheckItems is the number of items of a scan between two full permission checks, which detect an expired token. A change of
// roles or tokens takes effect sooner, at the next item.
const recheckItems = 64

// scanGuard checks the permissions of one scan, watch or transaction. It remembers the last full check, so that the checks between
// the items of a scan are cheap. It must be used by only one goroutine.
type scanGuard struct {
	*session
	scan    base.Range     // the range that was last allowed
	policy  *access.Policy // the policy under which it was allowed
	items   int            // how many more items may pass before the next full check
	checked time.Time      // the time of a watch's last full check
}

// MayScan runs the full check for the first item of a scan, and the cheap stillMayScan for the following items.
func (c *scanGuard) MayScan(r base.Range) error {
	if c.items > 0 && r == c.scan {
		return c.stillMayScan()
	}
	return c.check(r)
}

// stillMayScan returns an error if the caller has lost the permission for the range that was last allowed.
func (c *scanGuard) stillMayScan() error {
	if c.items > 0 && c.rules.KnownPolicy() == c.policy {
		c.items--
		return nil
	}
	return c.check(c.scan)
}

func (c *scanGuard) check(r base.Range) error {
	known := c.rules.KnownPolicy() // before the check, so that a change during it is noticed
	if err := c.session.MayScan(r); err != nil {
		return err
	}
	c.scan, c.policy, c.items = r, known, recheckItems-1
	return nil
}

func missing(need access.Access) error {
	return fmt.Errorf("%w: requires %s", base.ErrPermission, strings.ReplaceAll(need.String(), "|", " or "))
}

// missingForTable returns the permission error for a range of base.TableKeys. It names the prefix of rows that a rule must cover.
func missingForTable(need access.Access, r base.Range) error {
	return fmt.Errorf("%w for the whole primary prefix %q, with no denial in it, because an index describes all rows of its table",
		missing(need), base.RowPrefixOf(r))
}

// mayRead returns an error unless the caller may read all of keys.
func (n *Node) mayRead(keys ...base.Key) error {
	if n.who == nil {
		return nil
	}
	for _, key := range keys {
		if err := n.who.MayRead(key); err != nil {
			return err
		}
	}
	return nil
}

// mayApply returns an error unless the caller may make all of the writes.
func (n *Node) mayApply(ws []base.Write) error {
	if n.who == nil {
		return nil
	}
	for i := range ws {
		if err := n.who.may(needOf(ws[i].Kind), ws[i].Key); err != nil {
			return err
		}
		if err := n.mayWriteDirectly(&ws[i]); err != nil {
			return err
		}
	}
	return nil
}

// needOf returns the permissions that a write needs on its key. A check writes nothing but reveals the key's state, so it needs only
// read permission. An add returns the new value, so it needs both.
func needOf(kind base.WriteKind) access.Access {
	switch kind {
	case base.WriteCheck:
		return access.MayRead
	case base.WriteAdd:
		return access.MayRead | access.MayWrite
	default:
		return access.MayWrite
	}
}

// mayEnter returns an error unless the caller has one of the permissions in need on at least one key. It guards calls that reveal no
// data by themselves, such as the start of a transaction.
func (n *Node) mayEnter(need access.Access) error {
	if n.who == nil {
		return nil
	}
	g, err := n.who.grant()
	if err == nil && !g.AllowsOnAnyKey(need) {
		err = missing(need)
	}
	return err
}

// onlyReads reports whether the caller may write no key at all. The request IDs of such a caller are not stored: it has no write to
// retry, and its IDs could displace those of writers, or make their writes look like retries.
func (n *Node) onlyReads() bool { return errors.Is(n.mayEnter(access.MayWrite), base.ErrPermission) }

// Check returns an error unless the caller has at least one of the permissions in need on all keys in a range. A denial is audited.
func (n *Node) Check(ctx context.Context, need access.Access, r base.Range) error {
	c := call{name: "check"}
	err := n.begin(ctx)
	if err == nil {
		err = n.mayAny(need, r)
	}
	if err == nil {
		return nil // success is not audited here, because the call that follows the check is
	}
	if n.audit != nil {
		c.scan = n.audit.Range(r)
	}
	return n.done(ctx, &c, n.fail(c.name, base.Key{}, -1, err))
}

// Allows is Check without the audit record.
func (n *Node) Allows(need access.Access, r base.Range) bool { return n.mayAny(need, r) == nil }

func (n *Node) mayAny(need access.Access, r base.Range) error {
	if n.who == nil || n.who.observes && need&access.MayMonitor != 0 {
		return nil
	}
	g, err := n.who.grant()
	if err != nil {
		return err
	}
	// MayOperate includes the narrower MayMonitor and MayBackup. If need asks for narrower permissions and each of them is explicitly
	// denied, MayOperate does not satisfy it either.
	open := func(right access.Access) bool { return need&right != 0 && !g.Denies(right) }
	if narrow := need & (access.MayMonitor | access.MayBackup); narrow != 0 && !open(access.MayMonitor) && !open(access.MayBackup) {
		need &^= access.MayOperate
	}
	for right := access.Access(1); right != 0; right <<= 1 {
		if need&right != 0 && g.Range(r, right) {
			return nil
		}
	}
	return missing(need)
}

// mayManage returns an error unless the caller may make the administrative call op.
func (n *Node) mayManage(op string) error {
	if n.who == nil || n.who.observes && observes(op) {
		return nil
	}
	g, err := n.who.grant()
	need := permissionsFor(op)
	switch narrow := need & (access.MayMonitor | access.MayBackup); {
	case err != nil:
		return err
	case g.Denies(narrow): // MayOperate includes these permissions, but an explicit denial overrides it
		return missing(narrow)
	case !g.AllowsCacheWide(need):
		return missing(need)
	}
	return nil
}

// permissionsFor returns the permissions that allow an administrative call. Any one of them is enough. For a call that is not listed it
// returns 0, which means that only the process may make it.
func permissionsFor(op string) access.Access {
	if observes(op) {
		return access.MayOperate | access.MayMonitor
	}
	switch op {
	case "backup", "verifybackup", "archivebase":
		return access.MayOperate | access.MayBackup
	case "flush", "compact", "compare", "removebackup", "rekeybackup", "changesettings", "seteviction", "regroup", "rebalance", "drain", "drainleaders", "undrain", "remove", "transferleader",
		"finalizeupgrade", "demote", "promote", "suspendmaxlag", "resumemaxlag", opSuspendIndexes, opDropIndex, opDropTable, opSetRequirements:
		return access.MayOperate
	case "putrole", "deleterole", "createtoken", "revoketoken", "rotatekeys", opSetProtection:
		return access.MaySecure
	case "roles", "tokens", "keys", "auditverify":
		return access.MaySecure | access.MayAudit
	case "renewtoken":
		return access.MayRenew
	}
	return 0
}
