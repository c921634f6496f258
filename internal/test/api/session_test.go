package api_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// as returns the cache as a principal with one role that has these rules may use it.
func as(t testing.TB, c *cache.Cache, rules ...cache.Rule) *cache.Session {
	t.Helper()
	if err := c.Admin().PutRole(t.Context(), cache.Role{Name: t.Name(), Rules: rules}); err != nil {
		t.Fatal(err)
	}
	s, err := c.AsPrincipal(t.Context(), cache.Principal{Name: "ann", Roles: []string{t.Name(), "a group of elsewhere"}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustPut(t testing.TB, s cache.Store, key cache.Key) {
	t.Helper()
	if _, err := s.Put(t.Context(), key, []byte("v")); err != nil {
		t.Fatal(err)
	}
}

// harmless are the methods that do nothing by themselves, so that they have nothing to refuse.
var harmless = []string{"Session.Admin", "Session.Allows", "Session.AllowsSomewhere", "Session.Principal", "Session.Via", "Tx.Context"}

// refusals calls every exported method of v and returns those that did not refuse with
// ErrPermission, or did not leave one line about that in the audit.
func refusals(t *testing.T, v any, auditDir string, args ...any) (others []string) {
	t.Helper()
	value := reflect.ValueOf(v)
	for i := range value.NumMethod() {
		name := value.Type().Elem().Name() + "." + value.Type().Method(i).Name
		if slices.Contains(harmless, name) {
			continue
		}
		before := len(auditLines(t, auditDir, `"outcome":"denied"`))
		if err := callAny(t, name, value.Method(i), args...); !errors.Is(err, cache.ErrPermission) {
			others = append(others, name+": "+errorText(err))
		}
		if lines := len(auditLines(t, auditDir, `"outcome":"denied"`)) - before; lines != 1 {
			others = append(others, fmt.Sprintf("%s: %d lines in the audit", name, lines))
		}
	}
	return others
}

func errorText(err error) string {
	if err == nil {
		return "no error"
	}
	return err.Error()
}

// callAny calls a method with args, or with arguments that are valid, and returns its error, or the
// one that it yields.
func callAny(t *testing.T, name string, method reflect.Value, args ...any) error {
	t.Helper()
	key := cache.K("p", "s")
	values := append(args, t.Context(), key, []cache.Key{key}, cache.All(), []cache.Op{cache.PutOp(key, nil)}, []byte("v"), "n", []string{"r"}, 1, int64(1), time.Hour,
		cache.NewRequestID(), cache.Role{Name: "r"}, cache.ClusterSettings{}, []cache.EvictionRule{}, func(*cache.Tx) error { return nil }, cache.MayRead, cache.BackupParts{}, cache.PromoteOptions{},
		cache.Requirements{})
	var in []reflect.Value
	for i := range method.Type().NumIn() {
		if method.Type().IsVariadic() && i == method.Type().NumIn()-1 {
			break
		}
		want := method.Type().In(i)
		at := slices.IndexFunc(values, func(v any) bool { return reflect.TypeOf(v).AssignableTo(want) })
		if at < 0 {
			t.Fatalf("%s: this test has no %v; give it one", name, want)
		}
		in = append(in, reflect.ValueOf(values[at]))
	}
	out := method.Call(in)
	last := out[len(out)-1]
	if last.Kind() == reflect.Func {
		var yielded error
		last.Call([]reflect.Value{reflect.MakeFunc(last.Type().In(0), func(args []reflect.Value) []reflect.Value {
			yielded, _ = args[1].Interface().(error)
			endless := args[0].Type() == reflect.TypeFor[cache.Event]()
			return []reflect.Value{reflect.ValueOf(yielded == nil && !endless)}
		})})
		return yielded
	}
	err, ok := last.Interface().(error)
	if !ok && last.Type() != reflect.TypeFor[error]() {
		t.Fatalf("%s returns no error, so it cannot refuse anybody", name)
	}
	return err
}

// TestEveryMethodRefuses finds the methods by itself, so that a new one cannot be forgotten.
func TestEveryMethodRefuses(t *testing.T) {
	if testkit.Simulate(t, TestEveryMethodRefuses) {
		return
	}
	opts, dir := cache.Options{}, t.TempDir()
	opts.Security.Audit.Dir = dir
	c := cachetest.Open(t, opts)
	nobody, err := c.AsPrincipal(t.Context(), cache.Principal{Name: "nobody"})
	if err != nil {
		t.Fatal(err)
	}
	elsewhere := as(t, c, cache.Rule{Range: cache.Primary("elsewhere"), Allow: cache.MayRead | cache.MayWrite})
	found := slices.Concat(refusals(t, nobody, dir), refusals(t, nobody.Admin(), dir), refusals(t, elsewhere.Admin(), dir))
	// Who may not make a call at all hears that, and not what is wrong with its arguments.
	wrong := []any{"", 0, -time.Hour, []string{}, cache.Role{}, cache.RequestID{}, make([]byte, 2<<20), []cache.Op{cache.PutOp(cache.K("p", "s"), make([]byte, 2<<20))}}
	found = slices.Concat(found, refusals(t, nobody, dir, wrong...), refusals(t, nobody.Admin(), dir, wrong...))
	_, err = elsewhere.Update(t.Context(), func(tx *cache.Tx) error {
		found = append(found, refusals(t, tx, dir, nobody)...)
		return nil
	})
	if len(found) > 0 || err != nil {
		t.Errorf("not refused: %v; %v", strings.Join(found, "\n"), err)
	}
	if _, err := c.Get(t.Context(), cache.K("p", "s")); !errors.Is(err, cache.ErrNotFound) {
		t.Errorf("something was written: %v", err)
	}
}

// TestNoWayAroundARule has a reader of some primaries try every option that reads.
func TestNoWayAroundARule(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	mine, secret := cache.K("a-1", "s"), cache.K("b-1", "s")
	mustPut(t, c, mine)
	mustPut(t, c, secret)
	s := as(t, c, cache.Rule{Range: cache.PrimaryPrefix("a-"), Allow: cache.MayRead})
	if it, err := s.Get(ctx, mine); err != nil || string(it.Value) != "v" {
		t.Errorf("what is allowed: %q, %v", it.Value, err)
	}
	count := 0
	for _, err := range s.RangeScan(ctx, cache.PrimaryPrefix("a-")) {
		if count++; err != nil {
			t.Error(err)
		}
	}
	if count != 1 {
		t.Errorf("%d items of what is allowed, want 1", count)
	}
	scan := func(r cache.Range, opts ...cache.ReadOption) error { return drain(s.RangeScan(ctx, r, opts...)) }
	for name, err := range map[string]error{
		"get":           second(s.Get(ctx, secret)),
		"keys only":     second(s.Get(ctx, secret, cache.KeysOnly())),
		"stale":         second(s.Get(ctx, secret, cache.Stale(time.Hour))),
		"multiget":      second(s.MultiGet(ctx, []cache.Key{mine, secret})),
		"all":           scan(cache.All()),
		"to the end":    scan(cache.Range{Start: mine}),
		"reverse":       scan(cache.Range{Start: mine}, cache.Reverse(), cache.Limit(1)),
		"limit":         scan(cache.All(), cache.Limit(1)),
		"after":         scan(cache.All(), cache.After(mine), cache.KeysOnly()),
		"cursor":        scan(cache.Primary("b-1"), cache.From(cache.Item{Key: mine}.Cursor())),
		"put":           second(s.Put(ctx, mine, nil)),
		"condition":     second(s.Put(ctx, secret, nil, cache.IfVersion(1))),
		"check":         second(s.MultiPut(ctx, []cache.Op{cache.CheckOp(secret, 1)})),
		"check one by":  second(s.MultiPut(ctx, []cache.Op{cache.CheckOp(secret, 1)}, cache.Independent())),
		"outcome":       func() error { _, _, err := s.Outcome(ctx, cache.NewRequestID()); return err }(),
		"in a view":     s.View(ctx, func(tx *cache.Tx) error { return second(tx.Get(secret)) }),
		"in an update":  second(s.Update(ctx, func(tx *cache.Tx) error { return tx.Put(mine, nil) })),
		"scan in a tx":  s.View(ctx, func(tx *cache.Tx) error { return drain(tx.RangeScan(cache.All())) }),
		"a typed table": second(cache.NewTable(s, cache.JSON[int]()).Get(ctx, secret)),
	} {
		wantError(t, name, err, cache.ErrPermission)
	}
	if err := scan(cache.PrimaryPrefix("a-"), cache.After(secret)); err != nil {
		t.Errorf("After narrows what is allowed: %v", err)
	}
	err := s.View(ctx, func(tx *cache.Tx) error { return second(tx.MultiGet([]cache.Key{mine, secret})) })
	var detail *cache.Error
	if !errors.As(err, &detail) || detail.Key != secret || !strings.Contains(err.Error(), "MayRead") {
		t.Errorf("the error does not say which right is missing on which key: %v", err)
	}
}

// TestCursorWidensNoWatch: the cursor of another range must not show the keys between the two.
func TestCursorWidensNoWatch(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), testkit.Context(t)
	first := func(w cache.Watcher, r cache.Range, opts ...cache.ReadOption) (cache.Event, error) {
		for e, err := range w.Watch(ctx, r, opts...) {
			return e, err
		}
		return cache.Event{}, nil
	}
	mustPut(t, c, cache.K("c-1", "s"))
	s := as(t, c, cache.Rule{Range: cache.PrimaryPrefix("a-"), Allow: cache.MayRead}, cache.Rule{Range: cache.PrimaryPrefix("c-"), Allow: cache.MayRead})
	_, kept := first(c, cache.All()) // the changes of all keys are kept from now on
	other, err := first(s, cache.PrimaryPrefix("c-"), cache.Snapshot())
	if err != nil || kept != nil {
		t.Fatal(err, kept)
	}
	mustPut(t, c, cache.K("b-1", "s"))
	if e, err := first(s, cache.PrimaryPrefix("a-"), cache.From(other.Cursor())); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("%v %v, %v", e.Kind, e.Item.Key, err)
	}
}

// TestWriterSeesNoValue: who may write learns versions, and nothing of a batch with one foreign
// key is applied.
func TestWriterSeesNoValue(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	s := as(t, c, cache.Rule{Range: cache.PrimaryPrefix("a-"), Allow: cache.MayWrite}, cache.Rule{Range: cache.Primary("a-vip"), Deny: cache.MayWrite})
	mine, foreign := cache.K("a-1", ""), cache.K("a-vip", "")
	mustPut(t, s, mine)
	wantError(t, "get", second(s.Get(ctx, mine)), cache.ErrPermission)
	wantError(t, "a condition", second(s.Put(ctx, mine, nil, cache.IfAbsent())), cache.ErrVersionMismatch)
	if _, err := s.Delete(ctx, mine); err != nil {
		t.Error(err)
	}
	for _, opts := range [][]cache.TxOption{nil, {cache.Independent()}} {
		results, err := s.MultiPut(ctx, []cache.Op{cache.PutOp(mine, nil), cache.PutOp(foreign, nil)}, opts...)
		wantError(t, "a foreign key in a batch", err, cache.ErrPermission)
		if results != nil {
			t.Errorf("results of a refused batch: %v", results)
		}
	}
	_, err := s.Update(ctx, func(tx *cache.Tx) error {
		_ = tx.Put(foreign, nil) // the function may overlook the refusal; the cache does not
		return tx.Put(mine, nil, cache.IfAbsent())
	})
	if err != nil {
		t.Error(err)
	}
	if _, err := c.Get(ctx, foreign); !errors.Is(err, cache.ErrNotFound) {
		t.Errorf("the foreign key was written: %v", err)
	}
	if _, err := c.Get(ctx, mine); err != nil {
		t.Errorf("the update was not applied: %v", err)
	}
}

// TestTokens follows a token through a restart to its revocation.
func TestTokens(t *testing.T) {
	t.Parallel()
	opts, ctx, key := cache.Options{Dir: t.TempDir()}, t.Context(), cache.K("p", "s")
	c, err := cache.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Admin().PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{{Allow: cache.MayRead | cache.MayWrite}}}); err != nil {
		t.Fatal(err)
	}
	secret, token, err := c.Admin().CreateToken(ctx, "payments", []string{"teller"}, 0)
	if err != nil || token.Expires.Sub(token.Created) != 24*time.Hour {
		t.Fatalf("%+v, %v", token, err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}

	c = cachetest.Open(t, opts)
	s, err := c.As(ctx, secret)
	if err != nil {
		t.Fatal(err)
	}
	mustPut(t, s, key)
	if p := s.Via("10.0.0.7").Principal(); p.Name != "payments" || !slices.Equal(p.Roles, []string{"teller"}) || p.Source != "10.0.0.7" {
		t.Errorf("principal %+v", p)
	}
	wantError(t, "delete a role in use", c.Admin().DeleteRole(ctx, "teller"), cache.ErrInvalid)
	wantError(t, "revoke an unknown token", c.Admin().RevokeToken(ctx, "0123456789abcdef"), cache.ErrNotFound)
	if err := c.Admin().RevokeToken(ctx, token.ID); err != nil {
		t.Fatal(err)
	}
	_, revoked := c.As(ctx, secret)
	for name, err := range map[string]error{
		"old session": second(s.Get(ctx, key)), "its kin": second(s.Via("x").Get(ctx, key)), "revoked": revoked,
		"empty": second(c.As(ctx, "")), "malformed": second(c.As(ctx, secret+"x")), "other secret": second(c.As(ctx, secret[:len(secret)-2]+"xx")),
	} {
		wantError(t, name, err, cache.ErrUnauthenticated)
		if name != "old session" && name != "its kin" && err.Error() != revoked.Error() {
			t.Errorf("%s says %q, revoked %q", name, err, revoked)
		}
	}
	if err := c.Admin().DeleteRole(ctx, "teller"); err != nil {
		t.Error(err)
	}
}

// TestAdministrators: each right opens its own calls, and hot keys show only what may be read.
func TestAdministrators(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	for i := range 5000 { // only a sample is counted
		_, _ = c.Get(ctx, cache.K([]string{"a-1", "b-1"}[i%2], ""))
	}
	operator := as(t, c, cache.Rule{Allow: cache.MayOperate}, cache.Rule{Range: cache.PrimaryPrefix("a-"), Allow: cache.MayRead}).Admin()
	if err := errors.Join(second(operator.Stats(ctx)), second(operator.Rebalance(ctx)), operator.Regroup(ctx, 0)); err != nil {
		t.Error(err)
	}
	wantError(t, "an operator makes roles", operator.PutRole(ctx, cache.Role{Name: "mine"}), cache.ErrPermission)
	all, err := c.Admin().HotKeys(ctx, 10)
	if err != nil || len(all) != 2 {
		t.Fatalf("%v, %v", all, err)
	}
	if hot, err := operator.HotKeys(ctx, 10); err != nil || len(hot) != 1 || hot[0].Key != cache.K("a-1", "") {
		t.Errorf("hot keys of a reader of a-: %v, %v", hot, err)
	}
	if reports, err := operator.Reports(ctx, 10); err != nil || len(reports) != 1 || len(reports[0].HotKeys) != 1 {
		t.Errorf("reports for a reader of a-: %+v, %v", reports, err)
	}
	auditor := as(t, c, cache.Rule{Allow: cache.MayAudit}).Admin()
	for what, err := range map[string]error{
		"Reports": second(auditor.Reports(ctx, 1)), "Diagnose": second(auditor.Diagnose(ctx)), "CanStop": second(auditor.CanStop(ctx, "n")),
		"PlanDrain": second(auditor.PlanDrain(ctx, "n")), "Repairs": second(auditor.Repairs(ctx)), "Events": second(auditor.Events(ctx, 1)), "RemoveBackup": auditor.RemoveBackup(ctx, "x"),
	} {
		wantError(t, "an auditor calls "+what, err, cache.ErrPermission)
	}
	if roles, err := auditor.Roles(ctx); err != nil || len(roles) != 1 || roles[0].Rules[0].Allow != cache.MayAudit {
		t.Errorf("%v, %v", roles, err)
	}
	wantError(t, "an auditor makes tokens", func() error { _, _, err := auditor.CreateToken(ctx, "x", []string{"x"}, 0); return err }(), cache.ErrPermission)
	wantError(t, "a role of before", second(operator.Stats(ctx)), cache.ErrPermission)
}

// TestNarrowAdministrators: who watches the cache or makes its backups can do just that.
func TestNarrowAdministrators(t *testing.T) {
	t.Parallel()
	c, ctx, dir := cachetest.Open(t, cache.Options{}), t.Context(), t.TempDir()
	mustPut(t, c, cache.K("a", ""))
	everything := func(a *cache.Admin) map[string]error {
		name := filepath.Join(dir, fmt.Sprint(time.Now().UnixNano()))
		return map[string]error{
			"stats": second(a.Stats(ctx)), "nodes": second(a.Nodes(ctx)), "shards": second(a.Shards(ctx)), "health": second(a.Health(ctx)),
			"hotkeys": second(a.HotKeys(ctx, 1)), "slowops": second(a.SlowOps(ctx, 1)), "alerts": second(a.Alerts(ctx)), "reports": second(a.Reports(ctx, 1)),
			"diagnose": second(a.Diagnose(ctx)), "repairs": second(a.Repairs(ctx)), "canstop": second(a.CanStop(ctx, "nobody")),
			"backup": drain(a.Backup(ctx, name)), "verifybackup": a.VerifyBackup(ctx, name), "removebackup": a.RemoveBackup(ctx, name),
			"flush": a.Flush(ctx), "compact": drain(a.Compact(ctx)), "rebalance": second(a.Rebalance(ctx)), "roles": second(a.Roles(ctx)),
			"compare": second(a.CompareReplicas(ctx)),
		}
	}
	look := []string{"stats", "nodes", "shards", "health", "hotkeys", "slowops", "alerts", "reports", "diagnose", "repairs", "canstop"}
	for right, allowed := range map[cache.Access][]string{
		cache.MayMonitor: look,
		cache.MayBackup:  {"backup", "verifybackup"},
		cache.MayOperate: append([]string{"backup", "verifybackup", "removebackup", "flush", "compact", "compare", "rebalance"}, look...),
		cache.MayAudit:   {"roles"},
		cache.MayRenew:   nil,
	} {
		s := as(t, c, cache.Rule{Allow: right})
		for call, err := range everything(s.Admin()) {
			if refused := errors.Is(err, cache.ErrPermission); refused == slices.Contains(allowed, call) {
				t.Errorf("%v: %s: %v", right, call, err)
			}
		}
		wantError(t, right.String()+" reads", second(s.Get(ctx, cache.K("a", ""))), cache.ErrPermission)
		wantError(t, right.String()+" scans", s.Check(ctx, cache.MayRead, cache.All()), cache.ErrPermission)
		if err := s.Check(ctx, right|cache.MaySecure, cache.All()); err != nil {
			t.Error(err)
		}
	}
	for right, denied := range map[cache.Access][]string{cache.MayMonitor: look, cache.MayBackup: {"backup", "verifybackup"}} {
		for call, err := range everything(as(t, c, cache.Rule{Allow: cache.MayOperate, Deny: right}).Admin()) {
			if errors.Is(err, cache.ErrPermission) != (slices.Contains(denied, call) || call == "roles") {
				t.Errorf("MayOperate without %v: %s: %v", right, call, err)
			}
		}
	}
}

// TestRevokeByTheSecret: an operator passes a leaked token in the place of its id. The token is revoked, and no event has the secret.
func TestRevokeByTheSecret(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	if err := c.Admin().PutRole(ctx, cache.Role{Name: "r"}); err != nil {
		t.Fatal(err)
	}
	secret, token, err := c.Admin().CreateToken(ctx, "payments", []string{"r"}, time.Hour)
	if err = errors.Join(err, c.Admin().RevokeToken(ctx, secret+"\n")); err != nil {
		t.Fatal(err)
	}
	wantError(t, "afterwards", second(c.As(ctx, secret)), cache.ErrUnauthenticated)
	events, err := c.Admin().Events(ctx, 100)
	if text := fmt.Sprint(events); err != nil || strings.Contains(text, secret) || !strings.Contains(text, "revoketoken "+token.ID) {
		t.Error(events, err)
	}
}

// TestRenewToken: whoever may renews the token of a session, which lives on, up to 90 days after its creation.
func TestRenewToken(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	role := cache.Role{Name: "service", Rules: []cache.Rule{{Allow: cache.MayRead}}}
	if err := c.Admin().PutRole(ctx, role); err != nil {
		t.Fatal(err)
	}
	secret, made, err := c.Admin().CreateToken(ctx, "payments", []string{"service"}, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.As(ctx, secret)
	if err != nil {
		t.Fatal(err)
	}
	wantError(t, "a token that was given for a minute", second(s.RenewToken(ctx, 0)), cache.ErrPermission)
	role.Rules[0].Allow |= cache.MayRenew
	if err := c.Admin().PutRole(ctx, role); err != nil {
		t.Fatal(err)
	}
	day := 24 * time.Hour
	for _, step := range []struct{ ttl, least time.Duration }{{0, day}, {time.Second, day}, {89 * day, 89 * day}, {90 * day, 90 * day}, {0, 90 * day}} {
		got, err := s.RenewToken(ctx, step.ttl)
		if err != nil || got.ID != made.ID || got.Expires.Before(made.Created.Add(step.least)) || got.Expires.After(made.Created.Add(90*day)) {
			t.Errorf("for %v: %+v, %v", step.ttl, got, err)
		}
	}
	wantError(t, "for 91 days", second(s.RenewToken(ctx, 91*day)), cache.ErrInvalid)
	if tokens, err := c.Admin().Tokens(ctx); err != nil || len(tokens) != 1 || !tokens[0].Expires.Equal(made.Created.Add(90*day)) {
		t.Errorf("%+v, %v", tokens, err)
	}
	wantError(t, "without a token", second(as(t, c, cache.Rule{Allow: cache.MayRenew}).RenewToken(ctx, 0)), cache.ErrInvalid)
	if err := c.Admin().RevokeToken(ctx, made.ID); err != nil {
		t.Fatal(err)
	}
	wantError(t, "once it is revoked", second(s.RenewToken(ctx, 0)), cache.ErrUnauthenticated)
}

func TestRolesThatAreRefused(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	one := cache.Rule{Allow: cache.MayRead}
	for name, r := range map[string]cache.Role{
		"no name":             {Rules: []cache.Rule{one}},
		"a line feed":         {Name: "a\nb", Rules: []cache.Rule{one}},
		"65 rules":            {Name: "r", Rules: slices.Repeat([]cache.Rule{one}, 65)},
		"operate on a range":  {Name: "r", Rules: []cache.Rule{{Range: cache.Primary("p"), Allow: cache.MayOperate}}},
		"nothing":             {Name: "r", Rules: []cache.Rule{{}}},
		"an empty range":      {Name: "r", Rules: []cache.Rule{{Range: cache.Primary("p").Between("b", "a"), Allow: cache.MayRead}}},
		"a range of no sense": {Name: "r", Rules: []cache.Rule{{Range: cache.All().Prefix("s"), Allow: cache.MayRead}}},
	} {
		wantError(t, name, c.Admin().PutRole(ctx, r), cache.ErrInvalid)
	}
	for name, make := range map[string]func() (string, cache.Token, error){
		"unknown role": func() (string, cache.Token, error) { return c.Admin().CreateToken(ctx, "s", []string{"r"}, 0) },
		"no role":      func() (string, cache.Token, error) { return c.Admin().CreateToken(ctx, "s", nil, 0) },
		"the process":  func() (string, cache.Token, error) { return c.Admin().CreateToken(ctx, "process", []string{"r"}, 0) },
		"no subject":   func() (string, cache.Token, error) { return c.Admin().CreateToken(ctx, "", []string{"r"}, 0) },
		"91 days": func() (string, cache.Token, error) {
			return c.Admin().CreateToken(ctx, "s", []string{"r"}, 91*24*time.Hour)
		},
	} {
		_, _, err := make()
		wantError(t, name, err, cache.ErrInvalid)
	}
	wantError(t, "a principal without a name", second(c.AsPrincipal(ctx, cache.Principal{})), cache.ErrInvalid)
	wantError(t, "a principal that the audit takes for the process", second(c.AsPrincipal(ctx, cache.Principal{Name: "process"})), cache.ErrInvalid)
}

// TestRulesEndBeforeTheirEnd: the key at which a range ends is not in it, whatever else begins there.
func TestRulesEndBeforeTheirEnd(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	key := func(s string) cache.Key { return cache.K("a", s) }
	for _, s := range []string{"", "1", "2", "3", "3\x00"} {
		mustPut(t, c, key(s))
	}
	s := as(t, c, cache.Rule{Range: cache.Range{Start: key("1"), End: key("3")}, Allow: cache.MayRead | cache.MayWrite},
		cache.Rule{Range: cache.Range{Start: key("3"), End: key("3\x00")}, Allow: cache.MayWrite})
	for s1, want := range map[string]error{"": cache.ErrPermission, "1": nil, "2\xff": cache.ErrNotFound, "3": cache.ErrPermission, "3\x00": cache.ErrPermission} {
		if _, err := s.Get(ctx, key(s1)); !errors.Is(err, want) {
			t.Errorf("get %q: %v, want %v", s1, err, want)
		}
	}
	for end, want := range map[string]error{"3": nil, "3\x00": cache.ErrPermission, "2": nil} {
		if err := drain(s.RangeScan(ctx, cache.Range{Start: key("1"), End: key(end)})); !errors.Is(err, want) {
			t.Errorf("scan to %q: %v, want %v", end, err, want)
		}
	}
	mustPut(t, s, key("3"))
	wantError(t, "put behind the end", second(s.Put(ctx, key("3\x00"), nil)), cache.ErrPermission)
	wantError(t, "an empty primary", second(s.Get(ctx, cache.K("", "1"))), cache.ErrInvalid)

	nothing := as(t, c, cache.Rule{Range: cache.Primary(""), Allow: cache.MayRead}) // its primary was forgotten
	wantError(t, "a rule of an empty primary", second(nothing.Get(ctx, key("1"))), cache.ErrPermission)
	wantError(t, "... and a scan", drain(nothing.RangeScan(ctx, cache.All())), cache.ErrPermission)
}

// TestForeignRequestID: who knows the id of another's write learns whether it was applied, and not to what.
func TestForeignRequestID(t *testing.T) {
	t.Parallel()
	c, ctx, id := cachetest.Open(t, cache.Options{Shards: 1}), t.Context(), cache.NewRequestID()
	if _, err := c.Put(ctx, cache.K("secret", "name"), []byte("hidden"), cache.WithRequestID(id)); err != nil {
		t.Fatal(err)
	}
	s, mine := as(t, c, cache.Rule{Range: cache.Primary("mine"), Allow: cache.MayRead | cache.MayWrite}), cache.K("mine", "")
	if outcome, _, err := s.Outcome(ctx, id); outcome != cache.OutcomeApplied || err != nil {
		t.Errorf("%v, %v", outcome, err)
	}
	_, put := s.Put(ctx, mine, []byte("v"), cache.WithRequestID(id))
	_, batch := s.MultiPut(ctx, []cache.Op{cache.PutOp(mine, []byte("v"))}, cache.WithRequestID(id))
	_, update := s.Update(ctx, func(tx *cache.Tx) error { return tx.Put(mine, []byte("v")) }, cache.WithRequestID(id))
	for name, err := range map[string]error{"put": put, "batch": batch, "update": update} {
		if text := errorText(err); err == nil || strings.Contains(text, "secret") || strings.Contains(text, "name") || strings.Contains(text, "hidden") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

// TestBackupHasNoPolicy: a restore must not bring back a token that was revoked.
func TestBackupHasNoPolicy(t *testing.T) {
	t.Parallel()
	c, ctx, dir := cachetest.Open(t, cache.Options{}), t.Context(), t.TempDir()
	as(t, c, cache.Rule{Allow: cache.MayRead})
	secret, _, err := c.Admin().CreateToken(ctx, "payments", []string{t.Name()}, 0)
	if err != nil {
		t.Fatal(err)
	}
	opts := cache.Options{Dir: filepath.Join(dir, "restored")}
	if err := errors.Join(drain(c.Admin().Backup(ctx, filepath.Join(dir, "backup"))), cache.Restore(ctx, filepath.Join(dir, "backup"), opts)); err != nil {
		t.Fatal(err)
	}
	restored := cachetest.Open(t, opts)
	wantError(t, "a token of before", second(restored.As(ctx, secret)), cache.ErrUnauthenticated)
	if roles, err := restored.Admin().Roles(ctx); err != nil || len(roles) > 0 {
		t.Errorf("%v, %v", roles, err)
	}
}

// TestBackupWithRoles: a new cache can have the roles that another one had, also with another number of shards, and none that
// nobody has asked for.
func TestBackupWithRoles(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	c, ctx, dir := cachetest.Open(t, cache.Options{}), t.Context(), t.TempDir()
	role := cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix("account-"), Allow: cache.MayRead}, {Allow: cache.MayMonitor}}}
	if err := c.Admin().PutRole(ctx, role); err != nil {
		t.Fatal(err)
	}
	secret, _, err := c.Admin().CreateToken(ctx, "payments", []string{"teller"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	mustPut(t, c, cache.K("account-1", ""))
	with, without := filepath.Join(dir, "with"), filepath.Join(dir, "without")
	err = errors.Join(drain(c.Admin().BackupWith(ctx, with, cache.BackupParts{Roles: true})), drain(c.Admin().Backup(ctx, without)), cache.VerifyBackup(ctx, with))
	if err != nil {
		t.Fatal(err)
	}
	restore := func(backup string, shards int, roles bool) (*cache.Cache, error) {
		opts := cache.Options{Dir: filepath.Join(t.TempDir(), "restored"), Shards: shards}
		if err := cache.RestoreWith(ctx, backup, opts, cache.BackupParts{Roles: roles}); err != nil {
			return nil, err
		}
		return cachetest.Open(t, opts), nil
	}
	for _, shards := range []int{0, 7} {
		again, err := restore(with, shards, true)
		if err != nil {
			t.Fatal(err)
		}
		if roles, err := again.Admin().Roles(ctx); err != nil || len(roles) != 1 || !slices.Equal(roles[0].Rules, role.Rules) {
			t.Errorf("%d shards: %+v, %v", shards, roles, err)
		}
		if _, err := again.Get(ctx, cache.K("account-1", "")); err != nil {
			t.Error(err)
		}
		wantError(t, "a token of before", second(again.As(ctx, secret)), cache.ErrUnauthenticated)
	}
	again, err := restore(with, 0, false)
	if err != nil {
		t.Fatal(err)
	}
	if roles, err := again.Admin().Roles(ctx); err != nil || len(roles) > 0 {
		t.Errorf("roles that nobody asked for: %+v, %v", roles, err)
	}
	later := filepath.Join(dir, "later") // the roles are not in the data, or each backup would have them
	if err := drain(again.Admin().Backup(ctx, later)); err != nil {
		t.Fatal(err)
	}
	for _, backup := range []string{without, later} {
		wantError(t, "roles of a backup without", second(restore(backup, 0, true)), cache.ErrInvalid)
	}
}

// TestRenamedRole: a role under a new name gives nothing to who has the old one, and all again once
// that is back.
func TestRenamedRole(t *testing.T) {
	t.Parallel()
	c, ctx, key := cachetest.Open(t, cache.Options{}), t.Context(), cache.K("a", "")
	rules := []cache.Rule{{Range: cache.Primary("a"), Allow: cache.MayWrite}}
	s := as(t, c, rules...)
	mustPut(t, s, key)
	err := errors.Join(c.Admin().PutRole(ctx, cache.Role{Name: "new", Rules: rules}), c.Admin().DeleteRole(ctx, t.Name()))
	if err != nil {
		t.Fatal(err)
	}
	wantError(t, "the old name", second(s.Put(ctx, key, nil)), cache.ErrPermission)
	renamed, err := c.AsPrincipal(ctx, cache.Principal{Name: "ann", Roles: []string{"new"}})
	if err != nil {
		t.Fatal(err)
	}
	mustPut(t, renamed, key)
	as(t, c, rules...)
	mustPut(t, s, key)
}

// An observer sees the state of the node and nothing of the data, whatever roles there are.
func TestObserver(t *testing.T) {
	t.Parallel()
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	if _, err := c.Put(ctx, cache.K("secret", "key"), []byte("v")); err != nil {
		t.Fatal(err)
	}
	s, err := c.AsObserver(ctx, cache.Principal{Name: "operator", Roles: []string{"admin"}})
	if err != nil {
		t.Fatal(err)
	}
	s = s.Via("elsewhere")
	if p := s.Principal(); p.Name != "operator" || p.Source != "elsewhere" || len(p.Roles) > 0 {
		t.Errorf("%+v", p)
	}
	a := s.Admin()
	if stats, err := a.Stats(ctx); err != nil || stats.Shards == 0 {
		t.Errorf("%+v, %v", stats, err)
	}
	if d, err := a.Diagnose(ctx); err != nil || !d.OK {
		t.Errorf("%+v, %v", d, err)
	}
	if hot, err := a.HotKeys(ctx, 10); err != nil || len(hot) > 0 {
		t.Errorf("keys are shown: %v, %v", hot, err)
	}
	_, getErr := s.Get(ctx, cache.K("secret", "key"))
	_, rolesErr := a.Roles(ctx)
	for what, err := range map[string]error{"get": getErr, "roles": rolesErr, "flush": a.Flush(ctx), "putrole": a.PutRole(ctx, cache.Role{Name: "r"})} {
		if !errors.Is(err, cache.ErrPermission) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, name := range []string{"", "process"} {
		if _, err := c.AsObserver(ctx, cache.Principal{Name: name}); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("the name %q: %v", name, err)
		}
	}
}

// A watch whose reader is behind gets no EventCurrent. It ends with its token all the same.
func TestSlowWatchEndsWithItsToken(t *testing.T) {
	if testkit.Simulate(t, TestSlowWatchEndsWithItsToken) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	for i := range 50 {
		mustPut(t, c, cache.K("k", fmt.Sprint(i)))
	}
	made := c.Admin().PutRole(ctx, cache.Role{Name: "r", Rules: []cache.Rule{{Allow: cache.MayRead}}})
	token, _, err := c.Admin().CreateToken(ctx, "reader", []string{"r"}, 5*time.Second)
	if err = errors.Join(made, err); err != nil {
		t.Fatal(err)
	}
	s, err := c.As(ctx, token)
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	for _, err = range s.Watch(ctx, cache.All(), cache.Snapshot()) {
		time.Sleep(time.Second)
	}
	if !errors.Is(err, cache.ErrUnauthenticated) || time.Since(began) > 10*time.Second {
		t.Errorf("after %v: %v", time.Since(began), err)
	}
}

// The right to make backups is none to spoil them, nor to pass one off as that of a schedule.
func TestBackupLeavesOthersAlone(t *testing.T) {
	t.Parallel()
	c, ctx, root := cachetest.Open(t, cache.Options{Shards: 2}), testkit.Context(t), t.TempDir()
	if err := c.Admin().PutRole(ctx, cache.Role{Name: "job", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayBackup}}}); err != nil {
		t.Fatal(err)
	}
	s, err := c.AsPrincipal(ctx, cache.Principal{Name: "job", Roles: []string{"job"}})
	if err != nil {
		t.Fatal(err)
	}
	backup := func(name string) (err error) {
		for _, err = range s.Admin().Backup(ctx, root+"/"+name) {
		}
		return err
	}
	if err := backup("monday"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"monday/evening", "monday/a/b", "auto-20260101T000000Z/.", "auto-20260102T000000Z/x/.."} {
		wantError(t, name, backup(name), cache.ErrInvalid)
	}
	if err := cache.VerifyBackup(ctx, filepath.Join(root, "monday")); err != nil {
		t.Error(err)
	}
}
