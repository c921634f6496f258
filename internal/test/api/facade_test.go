package api_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// check panics if err is not nil.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// must returns result, or panics if err is not nil.
func must[T any](result T, err error) T {
	check(err)
	return result
}

// call is one call of the public surface.
type call struct {
	name string
	do   func(context.Context) error
}

// calls returns every call that takes a context, with arguments that are
// otherwise fine.
func calls(c *cache.Cache, dir string) []call {
	k, v, a := cache.K("p", "s"), []byte("v"), c.Admin()
	nothing := func(*cache.Tx) error { return nil }
	return append(tableCalls(c), []call{
		{"Get", func(ctx context.Context) error { _, err := c.Get(ctx, k); return err }},
		{"MultiGet", func(ctx context.Context) error { _, err := c.MultiGet(ctx, []cache.Key{k}); return err }},
		{"RangeScan", func(ctx context.Context) error { return drain(c.RangeScan(ctx, cache.All())) }},
		{"Put", func(ctx context.Context) error { _, err := c.Put(ctx, k, v); return err }},
		{"Delete", func(ctx context.Context) error { _, err := c.Delete(ctx, k); return err }},
		{"Add", func(ctx context.Context) error { _, _, err := c.Add(ctx, cache.K("p", "n"), 1); return err }},
		{"Touch", func(ctx context.Context) error { return second(c.Touch(ctx, k)) }},
		{"MultiPut", func(ctx context.Context) error { _, err := c.MultiPut(ctx, []cache.Op{cache.PutOp(k, v)}); return err }},
		{"View", func(ctx context.Context) error { return c.View(ctx, nothing) }},
		{"Update", func(ctx context.Context) error { _, err := c.Update(ctx, nothing); return err }},
		{"Outcome", func(ctx context.Context) error { _, _, err := c.Outcome(ctx, cache.NewRequestID()); return err }},
		{"Ready", c.Ready},
		{"Nodes", func(ctx context.Context) error { _, err := a.Nodes(ctx); return err }},
		{"Shards", func(ctx context.Context) error { _, err := a.Shards(ctx); return err }},
		{"Stats", func(ctx context.Context) error { _, err := a.Stats(ctx); return err }},
		{"Health", func(ctx context.Context) error { _, err := a.Health(ctx); return err }},
		{"HotKeys", func(ctx context.Context) error { _, err := a.HotKeys(ctx, 1); return err }},
		{"SlowOps", func(ctx context.Context) error { _, err := a.SlowOps(ctx, 1); return err }},
		{"Alerts", func(ctx context.Context) error { _, err := a.Alerts(ctx); return err }},
		{"Reports", func(ctx context.Context) error { return second(a.Reports(ctx, 1)) }},
		{"Diagnose", func(ctx context.Context) error { return second(a.Diagnose(ctx)) }},
		{"CanStop", func(ctx context.Context) error { return second(a.CanStop(ctx, "n")) }},
		{"CompareReplicas", func(ctx context.Context) error { return second(a.CompareReplicas(ctx)) }},
		{"DrainLeaders", func(ctx context.Context) error { return a.DrainLeaders(ctx, "n") }},
		{"PlanDrain", func(ctx context.Context) error { return second(a.PlanDrain(ctx, "n")) }},
		{"Repairs", func(ctx context.Context) error { return second(a.Repairs(ctx)) }},
		{"Events", func(ctx context.Context) error { return second(a.Events(ctx, 1)) }},
		{"Flush", a.Flush},
		{"Compact", func(ctx context.Context) error { return drain(a.Compact(ctx)) }},
		{"Backup", func(ctx context.Context) error { return drain(a.Backup(ctx, dir)) }},
		{"Regroup", func(ctx context.Context) error { return a.Regroup(ctx, 0) }},
		{"LeaderZones", func(ctx context.Context) error { return second(a.LeaderZones(ctx)) }},
		{"SetLeaderZones", func(ctx context.Context) error { return a.SetLeaderZones(ctx, nil) }},
		{"Settings", func(ctx context.Context) error { return second(a.Settings(ctx)) }},
		{"Eviction", func(ctx context.Context) error { return second(a.Eviction(ctx)) }},
		{"SetEviction", func(ctx context.Context) error { return a.SetEviction(ctx, nil) }},
		{"UpgradeStatus", func(ctx context.Context) error { return second(a.UpgradeStatus(ctx)) }},
		{"FinalizeUpgrade", a.FinalizeUpgrade},
		{"StandbyStatus", func(ctx context.Context) error { return second(a.StandbyStatus(ctx)) }},
		{"Demote", func(ctx context.Context) error { return second(a.Demote(ctx)) }},
		{"Promote", func(ctx context.Context) error { return second(a.Promote(ctx, cache.PromoteOptions{})) }},
		{"ChangeSettings", func(ctx context.Context) error { return second(a.ChangeSettings(ctx, cache.ClusterSettings{})) }},
		{"Rebalance", func(ctx context.Context) error { _, err := a.Rebalance(ctx); return err }},
		{"Drain", func(ctx context.Context) error { return drain(a.Drain(ctx, "n")) }},
		{"Remove", func(ctx context.Context) error { return a.Remove(ctx, "n") }},
		{"TransferLeader", func(ctx context.Context) error { return a.TransferLeader(ctx, 0, "n") }},
		{"AsPrincipal", func(ctx context.Context) error { return second(c.AsPrincipal(ctx, cache.Principal{Name: "n"})) }},
		{"PutRole", func(ctx context.Context) error { return a.PutRole(ctx, cache.Role{Name: "r"}) }},
		{"DeleteRole", func(ctx context.Context) error { return a.DeleteRole(ctx, "r") }},
		{"Roles", func(ctx context.Context) error { return second(a.Roles(ctx)) }},
		{"CreateToken", func(ctx context.Context) error { _, _, err := a.CreateToken(ctx, "n", []string{"r"}, 0); return err }},
		{"RevokeToken", func(ctx context.Context) error { return a.RevokeToken(ctx, "id") }},
		{"Tokens", func(ctx context.Context) error { return second(a.Tokens(ctx)) }},
		{"As", func(ctx context.Context) error { return second(c.As(ctx, "secret")) }},
		{"VerifyBackup", func(ctx context.Context) error { return a.VerifyBackup(ctx, dir) }},
		{"RemoveBackup", func(ctx context.Context) error { return a.RemoveBackup(ctx, dir) }},
		{"RotateKeys", func(ctx context.Context) error { return drain(a.RotateKeys(ctx)) }},
		{"Keys", func(ctx context.Context) error { return second(a.Keys(ctx)) }},
		{"AuditVerify", func(ctx context.Context) error { return second(a.AuditVerify(ctx)) }},
	}...)
}

// tableCalls is calls for indexed tables.
func tableCalls(c *cache.Cache) []call {
	a, people := c.Admin(), peopleIn(c, byEmail, byAge)
	return []call{
		{"Tables", func(ctx context.Context) error { return second(a.Tables(ctx)) }},
		{"IndexedTable.Put", func(ctx context.Context) error { return second(people.Put(ctx, personKey(1), person{})) }},
		{"SuspendIndexes", func(ctx context.Context) error { return a.SuspendIndexes(ctx, "people") }},
		{"DropIndex", func(ctx context.Context) error { return a.DropIndex(ctx, "people", "age") }},
		{"DropTable", func(ctx context.Context) error { return a.DropTable(ctx, "people") }},
		{"IndexedTable.Touch", func(ctx context.Context) error { return second(people.Touch(ctx, personKey(1))) }},
		{"IndexedTable.Ready", func(ctx context.Context) error { return people.Ready(ctx) }},
		{"IndexedTable.Lookup", func(ctx context.Context) error { return second(people.Lookup(ctx, byEmail, "")) }},
		{"IndexedTable.Find", func(ctx context.Context) error { return drain(people.Find(ctx, byAge, cache.Primary("x"))) }},
		{"IndexedTable.Build", func(ctx context.Context) error { return people.Build(ctx) }},
		{"IndexedTable.Repair", func(ctx context.Context) error { return second(people.Repair(ctx)) }},
		{"IndexedTable.DropAll", people.DropAll},
	}
}

// drain returns the error of an iteration.
func drain[T any](seq func(func(T, error) bool)) error {
	for _, err := range seq {
		if err != nil {
			return err
		}
	}
	return nil
}

// wantError fails the test unless err is an *Error that wraps want.
func wantError(t *testing.T, what string, err, want error) {
	t.Helper()
	var detail *cache.Error
	if !errors.Is(err, want) || !errors.As(err, &detail) {
		t.Errorf("%s: got %v (%T), want *Error with %v", what, err, err, want)
		return
	}
	if detail.Op == "" || detail.Err == nil {
		t.Errorf("%s: the error has no op or no cause: %+v", what, detail)
	}
}

func TestNilContextIsInvalid(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	var none context.Context
	for _, call := range calls(c, t.TempDir()+"/backup") {
		wantError(t, call.name, call.do(none), cache.ErrInvalid)
	}
	_, err := cache.OpenContext(none, cache.Options{})
	wantError(t, "OpenContext", err, cache.ErrInvalid)
	wantError(t, "VerifyBackup", c.Admin().VerifyBackup(none, "x"), cache.ErrInvalid)
	wantError(t, "Restore", cache.Restore(none, "x", cache.Options{Dir: "y"}), cache.ErrInvalid)
	_, err = cache.Check(none, "x")
	wantError(t, "Check", err, cache.ErrInvalid)
}

func TestClosedCacheRefusesEverything(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	if err := c.Err(); err != nil {
		t.Fatalf("Err of an open cache: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	<-c.Done()
	if err := c.Err(); !errors.Is(err, cache.ErrClosed) {
		t.Errorf("Err: %v", err)
	}
	for _, call := range calls(c, t.TempDir()+"/backup") {
		wantError(t, call.name, call.do(t.Context()), cache.ErrClosed)
	}
	if err := c.Close(); err != nil {
		t.Errorf("the second Close: %v", err)
	}
}

// What Put takes, a batch or a transaction of one operation takes too.
func TestLargestValueAlone(t *testing.T) {
	c := cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxValueBytes: cache.HardMaxValueBytes}})
	ctx, k, v := t.Context(), cache.K("p", "s"), make([]byte, cache.HardMaxValueBytes)
	for name, write := range map[string]func() error{
		"Put":         func() error { return second(c.Put(ctx, k, v)) },
		"MultiPut":    func() error { return second(c.MultiPut(ctx, []cache.Op{cache.PutOp(k, v)})) },
		"Independent": func() error { return second(c.MultiPut(ctx, []cache.Op{cache.PutOp(k, v)}, cache.Independent())) },
		"Update":      func() error { return second(c.Update(ctx, func(tx *cache.Tx) error { return tx.Put(k, v) })) },
	} {
		if err := write(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A call that is refused for its options has no effect.
func TestBadOptionsApplyNothing(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, k, v := t.Context(), cache.K("p", "s"), []byte("v")
	put := func(opts ...cache.WriteOption) error { _, err := c.Put(ctx, k, v, opts...); return err }
	multi := func(ops []cache.Op, opts ...cache.TxOption) error {
		_, err := c.MultiPut(ctx, ops, opts...)
		return err
	}
	fine := []cache.Op{cache.PutOp(k, v)}
	for name, err := range map[string]error{
		"ttl":            put(cache.TTL(0)),
		"contradiction":  put(cache.IfAbsent(), cache.IfPresent()),
		"two expiries":   put(cache.TTL(time.Second), cache.ExpiresAt(time.Now())),
		"far expiry":     put(cache.ExpiresAt(time.Date(2255, 1, 1, 0, 0, 0, 0, time.UTC))),
		"bounds of put":  put(cache.Min(1)),
		"no sum fits":    func() error { _, _, err := c.Add(ctx, k, 1, cache.Min(1), cache.Max(0)); return err }(),
		"touch keeps":    second(c.Touch(ctx, k, cache.KeepTTL())),
		"delete expires": second(c.Delete(ctx, k, cache.ExpiresAt(time.Now()))),
		"zero id":        put(cache.WithRequestID(cache.RequestID{})),
		"nil option":     put(nil),
		"op with ttl":    multi([]cache.Op{cache.PutOp(k, v), cache.DeleteOp(k, cache.TTL(time.Second))}),
		"op with id":     multi([]cache.Op{cache.PutOp(k, v, cache.WithRequestID(cache.NewRequestID()))}),
		"zero op":        multi([]cache.Op{cache.PutOp(k, v), {}}),
		"attempts":       multi(fine, cache.MaxAttempts(-1)),
		"nil tx option":  multi(fine, nil),
		"view with id":   c.View(ctx, func(*cache.Tx) error { return put() }, cache.WithRequestID(cache.NewRequestID())),
		"view without f": c.View(ctx, nil),
		"independent": func() error {
			_, err := c.Update(ctx, func(*cache.Tx) error { return put() }, cache.Independent())
			return err
		}(),
		"limit of a get":   second(c.Get(ctx, k, cache.Limit(1))),
		"reverse multiget": second(c.MultiGet(ctx, []cache.Key{k}, cache.Reverse())),
		"negative limit":   drain(c.RangeScan(ctx, cache.All(), cache.Limit(-1))),
		"bad cursor":       drain(c.RangeScan(ctx, cache.All(), cache.From("nonsense"))),
		"no hot keys":      second(c.Admin().HotKeys(ctx, 0)),
		"zero outcome":     func() error { _, _, err := c.Outcome(ctx, cache.RequestID{}); return err }(),
	} {
		wantError(t, name, err, cache.ErrInvalid)
	}
	if _, err := c.Get(ctx, k); !errors.Is(err, cache.ErrNotFound) {
		t.Fatalf("something was applied: %v", err)
	}
	err := multi([]cache.Op{cache.PutOp(k, v), cache.PutOp(cache.K("q", ""), v, cache.TTL(-1))})
	if err == nil || !strings.Contains(err.Error(), "operation 1") {
		t.Errorf("the error does not say which operation is bad: %v", err)
	}
}

func second[T any](_ T, err error) error { return err }

func TestTxOutsideItsFunction(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, k := t.Context(), cache.K("p", "s")
	var leaked *cache.Tx
	if _, err := c.Update(ctx, func(tx *cache.Tx) error {
		leaked = tx
		wantError(t, "ttl in a transaction", tx.Put(k, nil, cache.TTL(-1)), cache.ErrInvalid)
		wantError(t, "id in a transaction", tx.Put(k, nil, cache.WithRequestID(cache.NewRequestID())), cache.ErrInvalid)
		wantError(t, "stale scan", drain(tx.RangeScan(cache.All(), cache.Stale(time.Second))), cache.ErrInvalid)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	useAfter := func(what string) {
		wantError(t, what+" Put", leaked.Put(k, []byte("v")), cache.ErrInvalid)
		wantError(t, what+" Delete", leaked.Delete(k), cache.ErrInvalid)
		wantError(t, what+" Add", leaked.Add(k, 1), cache.ErrInvalid)
		wantError(t, what+" Touch", leaked.Touch(k), cache.ErrInvalid)
		wantError(t, what+" Get", second(leaked.Get(k)), cache.ErrInvalid)
		wantError(t, what+" MultiGet", second(leaked.MultiGet([]cache.Key{k})), cache.ErrInvalid)
		wantError(t, what+" RangeScan", drain(leaked.RangeScan(cache.All())), cache.ErrInvalid)
	}
	useAfter("after Update:")
	if err := c.View(ctx, func(tx *cache.Tx) error {
		leaked = tx
		wantError(t, "Put in a View", tx.Put(k, []byte("v")), cache.ErrInvalid)
		wantError(t, "Delete in a View", tx.Delete(k), cache.ErrInvalid)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	useAfter("after View:")
	if _, err := c.Get(ctx, k); !errors.Is(err, cache.ErrNotFound) {
		t.Fatalf("something was applied: %v", err)
	}
}

func TestErrorsSayWhat(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, k := t.Context(), cache.K("p", "s")
	v, err := c.Put(ctx, k, []byte("one"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Put(ctx, k, []byte("two"), cache.IfVersion(v-1))
	wantError(t, "put", err, cache.ErrVersionMismatch)
	var mismatch *cache.VersionError
	if !errors.As(err, &mismatch) || mismatch.Key != k || mismatch.Want != v-1 || mismatch.Have != v {
		t.Errorf("got %+v", mismatch)
	}
	var detail *cache.Error
	if errors.As(err, &detail) && (detail.Op != "put" || detail.Key != k || detail.Outcome != cache.OutcomeNotApplied) {
		t.Errorf("got %+v", detail)
	}
	_, err = c.Delete(ctx, cache.K("q", ""), cache.IfPresent())
	if !errors.As(err, &mismatch) || mismatch.Want != cache.AnyVersion || mismatch.Have != 0 {
		t.Errorf("delete of an absent key: %v", err)
	}
	wantError(t, "empty primary", second(c.Put(ctx, cache.K("", "s"), nil)), cache.ErrInvalid)
	wantError(t, "long primary", second(c.Put(ctx, cache.K(strings.Repeat("x", 1025), ""), nil)), cache.ErrTooLarge)
	wantError(t, "large value", second(c.Put(ctx, k, make([]byte, 1<<20+1))), cache.ErrTooLarge)
	wantError(t, "large batch", second(c.MultiPut(ctx, make1001(k))), cache.ErrTooLarge)
}

// Of a batch that was refused, the error of each operation is an *Error for its own key.
func TestResultsOfARefusedBatch(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, taken := t.Context(), cache.K("p", "taken")
	if _, err := c.Put(ctx, taken, nil); err != nil {
		t.Fatal(err)
	}
	results, err := c.MultiPut(ctx, []cache.Op{cache.PutOp(cache.K("q", "free"), nil), cache.PutOp(taken, nil, cache.IfAbsent())})
	wantError(t, "the batch", err, cache.ErrVersionMismatch)
	if len(results) != 2 {
		t.Fatal(results)
	}
	for _, r := range results {
		wantError(t, r.Key.String(), r.Err, cache.ErrVersionMismatch)
		var detail *cache.Error
		var mismatch *cache.VersionError
		if !errors.As(r.Err, &detail) || detail.Key != r.Key || detail.Outcome != cache.OutcomeNotApplied ||
			!errors.As(r.Err, &mismatch) || mismatch.Key != taken {
			t.Errorf("%v: %+v", r.Key, detail)
		}
	}
}

// The operations of a batch do not overload an idle cache, however few may wait in it.
func TestIndependentOperationsLeaveRoomForOneAnother(t *testing.T) {
	c := cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxInFlight: 10}})
	ops := make([]cache.Op, 500)
	for i := range ops {
		ops[i] = cache.PutOp(cache.K(fmt.Sprint(i), ""), nil)
	}
	results, err := c.MultiPut(t.Context(), ops, cache.Independent())
	if err != nil || len(results) != len(ops) {
		t.Fatal(len(results), err)
	}
	for _, r := range results {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
}

func TestShardsOfADeletedRangeLeaveRoomForOneAnother(t *testing.T) {
	if testkit.Simulate(t, TestShardsOfADeletedRangeLeaveRoomForOneAnother) {
		return
	}
	c := cachetest.Open(t, cache.Options{Dir: t.TempDir(), Limits: cache.LimitOptions{MaxInFlight: 2}})
	for range 10 {
		if err := c.DeleteRange(t.Context(), cache.All()); err != nil {
			t.Fatal(err)
		}
	}
}

// AnyVersion means the same in a condition as in the error of one that did not hold.
func TestAnyVersionInAConditionIsPresence(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, k := t.Context(), cache.K("p", "s")
	wantError(t, "absent", second(c.Put(ctx, k, nil, cache.IfVersion(cache.AnyVersion))), cache.ErrVersionMismatch)
	check := []cache.Op{cache.CheckOp(k, cache.AnyVersion)}
	wantError(t, "check of an absent key", second(c.MultiPut(ctx, check)), cache.ErrVersionMismatch)
	if _, err := c.Put(ctx, k, nil); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(second(c.Put(ctx, k, nil, cache.IfVersion(cache.AnyVersion))), second(c.MultiPut(ctx, check))); err != nil {
		t.Errorf("present: %v", err)
	}
}

// An empty value is read as one wherever it comes from: nil is for what was not read.
func TestEmptyValueIsNotNil(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, k := t.Context(), cache.K("p", "s")
	if _, err := c.Update(ctx, func(tx *cache.Tx) error {
		err := tx.Put(k, nil)
		item, err2 := tx.Get(k)
		if item.Value == nil {
			t.Error("nil in the transaction that put it")
		}
		return errors.Join(err, err2)
	}); err != nil {
		t.Fatal(err)
	}
	if item, err := c.Get(ctx, k); err != nil || item.Value == nil {
		t.Errorf("%+v, %v", item, err)
	}
}

func make1001(k cache.Key) []cache.Op {
	ops := make([]cache.Op, 1001)
	for i := range ops {
		ops[i] = cache.PutOp(cache.K(k.Primary, fmt.Sprint(i)), nil)
	}
	return ops
}

func TestSentinelsAreDistinct(t *testing.T) {
	for i, a := range sentinels {
		for j, b := range sentinels {
			if errors.Is(a, b) != (i == j) {
				t.Errorf("errors.Is(%v, %v) = %v", a, b, i != j)
			}
		}
	}
}

// A read of a hot key allocates for the copy of the value and nothing else.
func TestHotGetAllocatesOnce(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, k := t.Context(), cache.K("p", "s")
	if _, err := c.Put(ctx, k, make([]byte, 256)); err != nil {
		t.Fatal(err)
	}
	get := func() {
		if _, err := c.Get(ctx, k); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		get() // the read cache takes a key in when it is asked for again
	}
	if allocs := testing.AllocsPerRun(1000, get); allocs > 1 {
		t.Errorf("%v allocations, want at most 1", allocs)
	}
}

func TestKeysOnlyLeavesValuesOut(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, k := t.Context(), cache.K("p", "s")
	v, err := c.Put(ctx, k, []byte("v"))
	if err != nil {
		t.Fatal(err)
	}
	one, err := c.Get(ctx, k, cache.KeysOnly())
	if err != nil || one.Value != nil || one.Version != v {
		t.Errorf("Get: %+v, %v", one, err)
	}
	many, err := c.MultiGet(ctx, []cache.Key{k}, cache.KeysOnly())
	if err != nil || many[0].Value != nil || many[0].Version != v {
		t.Errorf("MultiGet: %+v, %v", many, err)
	}
	for item, err := range c.RangeScan(ctx, cache.All(), cache.KeysOnly()) {
		if err != nil || item.Value != nil || item.Version != v {
			t.Errorf("RangeScan: %+v, %v", item, err)
		}
	}
}

func TestTouchesAreBounded(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	var puts, touches []cache.Op
	var keys []cache.Key
	for i := range 129 {
		keys = append(keys, cache.K("p", fmt.Sprint(i)))
		puts, touches = append(puts, cache.PutOp(keys[i], nil)), append(touches, cache.TouchOp(keys[i], cache.TTL(time.Hour)))
	}
	if _, err := c.MultiPut(t.Context(), puts); err != nil {
		t.Fatal(err)
	}
	for n, want := range map[int]error{128: nil, 129: cache.ErrTooLarge} {
		_, batch := c.MultiPut(t.Context(), touches[:n])
		_, update := c.Update(t.Context(), func(tx *cache.Tx) (err error) {
			for _, key := range keys[:n] {
				err = errors.Join(err, tx.Touch(key, cache.TTL(time.Hour)))
			}
			return err
		})
		if !errors.Is(batch, want) || !errors.Is(update, want) {
			t.Errorf("%d touches: %v in a batch, %v in a transaction", n, batch, update)
		}
	}
}

func TestRestoreAndCheckNeedTheirArguments(t *testing.T) {
	ctx := t.Context()
	wantError(t, "no backup", cache.Restore(ctx, "", cache.Options{Dir: t.TempDir()}), cache.ErrInvalid)
	wantError(t, "no directory", cache.Restore(ctx, t.TempDir(), cache.Options{}), cache.ErrInvalid)
	wantError(t, "bad options", cache.Restore(ctx, "x", cache.Options{Dir: "y", Shards: -1}), cache.ErrInvalid)
	wantError(t, "check nothing", second(cache.Check(ctx, "")), cache.ErrInvalid)
	wantError(t, "verify nothing", cache.VerifyBackup(ctx, ""), cache.ErrInvalid)
	c := cachetest.Open(t, cache.Options{})
	wantError(t, "backup nowhere", drain(c.Admin().Backup(ctx, "")), cache.ErrInvalid)
}

// A removal that leaves a file behind has destroyed the backup all the same.
func TestRemoveBackupInPart(t *testing.T) {
	c, dir := cachetest.Open(t, cache.Options{}), filepath.Join(t.TempDir(), "b")
	if err := errors.Join(drain(c.Admin().Backup(t.Context(), dir)), os.MkdirAll(filepath.Join(dir+".verified", "x"), 0o700)); err != nil {
		t.Fatal(err)
	}
	if e, ok := errors.AsType[*cache.Error](cache.RemoveBackup(dir)); !ok || e.Outcome != cache.OutcomeApplied {
		t.Errorf("the removal gives %v", e)
	}
}
