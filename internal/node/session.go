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

// policies has the roles and tokens that count for this node.
type policies interface {
	// Policy returns them as they are. The error says why this node cannot know that.
	Policy() (*access.Policy, error)
	// AwaitPolicy is Policy for a caller that can wait, within ctx, until a node that has just been opened knows.
	AwaitPolicy(ctx context.Context) (*access.Policy, error)
	// KnownPolicy returns the latest that this node knows, which may count no more. It is cheap.
	KnownPolicy() *access.Policy
	// ChangePolicy makes the change that fn finds, which is in force wherever the policy
	// counts when it returns. fn may run several times; without writes nothing changes.
	ChangePolicy(ctx context.Context, fn func(*access.Policy) ([]base.Write, error)) error
	// ClosePolicy waits for changes under way. Later ones are refused.
	ClosePolicy()
}

// session is a caller that may do what its roles say. They are looked at in every call.
type session struct {
	principal  access.Principal
	token      *access.Token // nil if the process vouches for the principal
	credential Credential    // zero unless the process verifies one
	rules      policies
	clock      base.Clock
	use        *tokenUse // of the token; nil without one that was verified
	observes   bool      // it may look at the state of this node, whatever rules say
	last       atomic.Pointer[cachedGrant]
}

// cachedGrant is what a principal may do under one policy.
type cachedGrant struct {
	policy  *access.Policy
	grant   *access.Grant // nil if its token was revoked
	expires time.Time     // of its token, which may have been renewed
	roles   []string      // of its credential
}

var (
	errNoToken = fmt.Errorf("%w: the token is not valid", base.ErrUnauthenticated)
	errNoName  = fmt.Errorf("%w: a principal needs a name", base.ErrInvalid)
	errProcess = fmt.Errorf("%w: the principal name %q is reserved for the process itself in the audit log; use another", base.ErrInvalid, process)
)

// As returns the node as the owner of a token may use it, who comes from source.
func (n *Node) As(ctx context.Context, token, source string) (*Node, error) {
	policy, err := n.policy(ctx)
	if err == nil {
		if known, ok := policy.Verify(token, n.host.Wall()); ok {
			s := n.in(access.Principal{Name: known.Subject, Roles: known.Roles, Source: source}, &known)
			s.who.use = n.uses.of(known.ID)
			s.who.use.mark()
			return s, nil
		}
		err = errNoToken
	}
	sender := n.in(access.Principal{Name: stranger, Source: source}, &access.Token{ID: access.TokenID(token)})
	return nil, sender.done(ctx, &call{name: opAs}, n.fail(opAs, base.Key{}, -1, err))
}

// AsPrincipal returns the node as a principal may use it that the process has authenticated.
func (n *Node) AsPrincipal(ctx context.Context, p access.Principal) (*Node, error) {
	_, err := n.policy(ctx)
	if err == nil {
		err = checkName(p.Name)
	}
	if err != nil {
		return nil, n.fail(opAs, base.Key{}, -1, err)
	}
	p.Roles = slices.Clone(p.Roles)
	return n.in(p, nil), nil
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

// AsObserver returns the node for a principal who may see its state, and no data, also while nobody can know which roles and
// tokens count.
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

// observes reports whether an administrative call only looks at the state of nodes.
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
		n.metrics.Observe(metrics.OpGet, 0, err) // a failed read of the roles: the call that was to follow is never counted
	}
	return policy, err
}

// in returns the node in the hands of a principal.
func (n *Node) in(p access.Principal, token *access.Token) *Node {
	return &Node{core: n.core, who: &session{principal: p, token: token, rules: n.rules, clock: n.host.Wall}}
}

// Via returns the node in the hands of the same principal, who comes from elsewhere.
func (n *Node) Via(source string) *Node {
	who := n.who.clone()
	who.principal.Source = source
	return &Node{core: n.core, who: who}
}

// clone returns a session of the same caller, without the cached grant.
func (s *session) clone() *session {
	return &session{principal: s.principal, token: s.token, credential: s.credential, rules: s.rules, clock: s.clock, use: s.use, observes: s.observes}
}

// Principal returns who uses the node; the zero Principal is the process.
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

// grant returns what the principal may do now.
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
			at.grant, at.expires = policy.Holder(s.token)
		}
		s.last.Store(at)
	}
	if at.grant == nil || s.token != nil && !s.clock().Before(at.expires) {
		return nil, errNoToken
	}
	s.use.mark()
	return at.grant, nil
}

// MayRead returns why the caller may not read a key, nil if it may. It and MayWrite and
// MayScan are the guard of transactions too.
func (s *session) MayRead(key base.Key) error { return s.may(access.MayRead, key) }

// MayWrite is MayRead for a write.
func (s *session) MayWrite(key base.Key) error { return s.may(access.MayWrite, key) }

func (s *session) may(need access.Access, key base.Key) error {
	g, err := s.grant()
	if err != nil || g.Key(key, need) {
		return err
	}
	if err := key.Validate(); err != nil {
		return err // no rule is about such a key
	}
	if base.TableKeys.Has(key) {
		return &base.Error{Key: key, Outcome: base.OutcomeNotApplied, Err: missingForTable(need, base.OneKey(key))}
	}
	return &base.Error{Key: key, Outcome: base.OutcomeNotApplied, Err: missing(need)}
}

// MayScan returns why the caller may not read all keys of a range.
func (s *session) MayScan(r base.Range) error { return s.mayAll(access.MayRead, r) }

// mayAll returns why the caller lacks a right on some keys of a range.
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

// recheckItems is after how many items of a scan the rights to it are looked at again in full,
// because the token may have expired. A change of roles or tokens counts from the next item on.
const recheckItems = 64

// longCall is the guard of one scan or transaction, which is used by one goroutine. It makes the
// checks between the items of a scan cheap.
type longCall struct {
	*session
	scan    base.Range     // the latest that was allowed
	policy  *access.Policy // under this
	items   int            // that may follow before the next full check
	checked time.Time      // when a watch had its last one
}

// MayScan is that of session for the first item of a scan, and stillMayScan for the others.
func (c *longCall) MayScan(r base.Range) error {
	if c.items > 0 && r == c.scan {
		return c.stillMayScan()
	}
	return c.check(r)
}

// stillMayScan returns why the latest scan that was allowed may not go on.
func (c *longCall) stillMayScan() error {
	if c.items > 0 && c.rules.KnownPolicy() == c.policy {
		c.items--
		return nil
	}
	return c.check(c.scan)
}

func (c *longCall) check(r base.Range) error {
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

// missingForTable names the rule that gives access to a range of base.TableKeys.
func missingForTable(need access.Access, r base.Range) error {
	return fmt.Errorf("%w for the whole primary prefix %q, with no denial in it, because an index describes all rows of its table",
		missing(need), base.RowPrefixOf(r))
}

// mayRead refuses keys that the caller may not read.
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

// mayApply refuses writes that the caller may not make. A check writes nothing, and says
// what a reader learns.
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

// needOf returns the rights that a write needs on its key. The answer of an add shows the value.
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

// mayEnter refuses a caller that may do nothing at all with the data to what shows none by
// itself, such as a transaction.
func (n *Node) mayEnter(need access.Access) error {
	if n.who == nil {
		return nil
	}
	g, err := n.who.grant()
	if err == nil && !g.Somewhere(need) {
		err = missing(need)
	}
	return err
}

// onlyReads reports whether the caller may write no key. Its request ids are not kept then: it has nothing to repeat,
// and they would displace those of writers, or answer for their writes.
func (n *Node) onlyReads() bool { return errors.Is(n.mayEnter(access.MayWrite), base.ErrPermission) }

// Check returns why the caller has none of the rights on all keys of a range.
func (n *Node) Check(ctx context.Context, need access.Access, r base.Range) error {
	c := call{name: "check"}
	err := n.begin(ctx)
	if err == nil {
		err = n.mayAny(need, r)
	}
	if err == nil {
		return nil // the audit has the call that follows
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
	// MayOperate stands for the narrower rights that are asked for with it, unless all of them are denied.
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

// mayManage refuses administrative calls that the caller may not make.
func (n *Node) mayManage(op string) error {
	if n.who == nil || n.who.observes && observes(op) {
		return nil
	}
	g, err := n.who.grant()
	need := rightFor(op)
	switch narrow := need & (access.MayMonitor | access.MayBackup); {
	case err != nil:
		return err
	case g.Denies(narrow): // MayOperate includes these, and a denial beats it
		return missing(narrow)
	case !g.Overall(need):
		return missing(need)
	}
	return nil
}

// rightFor returns the rights of which an administrative call needs one. A call that is not
// here is for the process only.
func rightFor(op string) access.Access {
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
