package catalog

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

func bankOptions() base.Requirements {
	return base.Requirements{
		StrictAudit: true, AuditWrites: true, Encryption: true, RequestRetention: time.Hour, RequestsPerShard: 1000,
		MaxValueBytes: 1 << 20, MaxBatchOps: 100, MaxBatchBytes: 4 << 20,
	}
}

// changed returns bankOptions with a change.
func changed(change func(*base.Requirements)) base.Requirements {
	r := bankOptions()
	change(&r)
	return r
}

func withoutAudit(r *base.Requirements)      { r.StrictAudit, r.AuditWrites = false, false }
func withoutEncryption(r *base.Requirements) { r.Encryption = false }

func declaredNode() *NodeRecord {
	n := transientNode()
	n.Protections = Declare(changed(func(r *base.Requirements) { r.RequestsPerShard = base.NoRequestLimit }), true)
	return n
}

func sampleRequirements() *requirementsRecord {
	return &requirementsRecord{levels: levelsOf(bankOptions()), held: [requirementCount]bool{requireEncryption: true}}
}

func declaring(i int, kind NodeKind, options base.Requirements) Joining {
	j := joiningAs(i, kind)
	j.Protections = Declare(options, options.StrictAudit)
	return j
}

// undeclared returns the catalog of three members that has just been finalized.
func undeclared(t *testing.T) *fakeKV {
	t.Helper()
	kv := finalized(t)
	must(t, kv, func(s *State) ([]base.Write, error) {
		return s.RaiseFormat(base.Format070, []string{name(0), name(1), name(2)})
	})
	return kv
}

// restartMembers has all three members declare the same options.
func restartMembers(t *testing.T, kv *fakeKV, options base.Requirements) (s *State) {
	t.Helper()
	for i := range 3 {
		s = mustJoin(t, kv, declaring(i, Durable, options))
	}
	return s
}

func mustSet(t *testing.T, kv *fakeKV, to base.Requirements) *State {
	t.Helper()
	return must(t, kv, func(s *State) ([]base.Write, error) { return s.SetRequirements(to) })
}

func wantRequirements(t *testing.T, when string, s *State, want base.Requirements) {
	t.Helper()
	if got := s.Requirements(); got != want {
		t.Errorf("%s: the requirements are\n%+v, want\n%+v", when, got, want)
	}
}

func TestRequirementsWaitForFinalization(t *testing.T) {
	s := restartMembers(t, finalized(t), bankOptions())
	if n, _ := s.Node(name(0)); encodeNode(&n)[0] != recordVersion || s.versions[requirementsKey()] != 0 {
		t.Errorf("the previous release could not read %+v, or the requirements", n)
	}
	if _, err := s.SetRequirements(bankOptions()); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("setting them: %v", err)
	}
}

func TestProtectionsAreAdoptedFromAllMembers(t *testing.T) {
	kv := undeclared(t)
	mustJoin(t, kv, declaring(0, Durable, bankOptions()))
	s := mustJoin(t, kv, declaring(1, Durable, bankOptions()))
	ofRequests := base.Requirements{RequestRetention: time.Hour, RequestsPerShard: 1000}
	wantRequirements(t, "with a silent member", s, ofRequests)
	if got := s.ExpectedRequirements(Protections{}); got != bankOptions() {
		t.Errorf("expected are %+v", got)
	}
	weak := changed(func(r *base.Requirements) { r.AuditWrites, r.Encryption, r.MaxBatchOps = false, false, 5 })
	s = mustJoin(t, kv, declaring(2, Durable, weak))
	wantRequirements(t, "with a weaker member", s, changed(func(r *base.Requirements) { r.AuditWrites, r.Encryption, r.MaxBatchOps = false, false, 0 }))
	wantRequirements(t, "after its restart", mustJoin(t, kv, declaring(2, Durable, bankOptions())), bankOptions())
}

func TestRemovalOfTheLastWeakMemberEndsItsVeto(t *testing.T) {
	kv := undeclared(t)
	mustJoin(t, kv, declaring(3, Transient, changed(withoutEncryption)))
	wantRequirements(t, "with it", restartMembers(t, kv, bankOptions()), changed(withoutEncryption))
	mustForget(t, kv, name(3))
	wantRequirements(t, "without it", must(t, kv, (*State).AdoptRequirements), bankOptions())
}

func TestWeakerNodesCannotJoin(t *testing.T) {
	s := restartMembers(t, undeclared(t), bankOptions())
	for _, c := range []struct {
		kind    NodeKind
		change  func(*base.Requirements)
		refusal string
	}{
		{Durable, withoutAudit, "a strict audit log of writes"},
		{NoReplicas, withoutAudit, "a strict audit log of writes"},
		{NoReplicas, func(r *base.Requirements) { r.AuditWrites = false }, "a strict audit log of writes"},
		{Transient, withoutEncryption, "encryption at rest"},
		{NoReplicas, withoutEncryption, ""},
		{Durable, func(r *base.Requirements) { r.RequestRetention, r.MaxBatchOps = time.Second, 1 }, ""},
	} {
		_, err := s.Join(declaring(3, c.kind, changed(c.change)), start)
		refused := errors.Is(err, base.ErrInvalid) && strings.Contains(err.Error(), c.refusal)
		if refused != (c.refusal != "") {
			t.Errorf("kind %d with %+v: %v", c.kind, changed(c.change), err)
		}
	}
}

func TestRequestRequirementsOutlastTheirNode(t *testing.T) {
	kv := undeclared(t)
	before := restartMembers(t, kv, bankOptions())
	more := changed(func(r *base.Requirements) { r.RequestRetention, r.RequestsPerShard = 24*time.Hour, base.NoRequestLimit })
	s := mustJoin(t, kv, declaring(3, NoReplicas, more))
	if s.PlacementEpoch() != before.PlacementEpoch() {
		t.Error("the peer has invalidated the plans of the reconciler")
	}
	mustForget(t, kv, name(3))
	wantRequirements(t, "after it has left", must(t, kv, (*State).AdoptRequirements), more)
}

func TestLoweredRequirementIsHeldUntilNoNodeAsksForMore(t *testing.T) {
	for what, lower := range map[string]func(*base.Requirements){
		"audit":      withoutAudit,
		"encryption": withoutEncryption,
		"retention":  func(r *base.Requirements) { r.RequestRetention = time.Minute },
		"count":      func(r *base.Requirements) { r.RequestsPerShard = 10 },
		"limit":      func(r *base.Requirements) { r.MaxBatchOps = 500 },
	} {
		kv, lowered := undeclared(t), changed(lower)
		restartMembers(t, kv, bankOptions())
		wantRequirements(t, what+" is lowered", mustSet(t, kv, lowered), lowered)
		mustJoin(t, kv, declaring(0, Durable, lowered))
		wantRequirements(t, what+", after a rollout was undone", restartMembers(t, kv, bankOptions()), lowered)
		restartMembers(t, kv, lowered)
		wantRequirements(t, what+", after it was turned off and on", restartMembers(t, kv, bankOptions()), bankOptions())
	}
}

func TestSettingOneRequirementHoldsNoOther(t *testing.T) {
	kv := undeclared(t)
	restartMembers(t, kv, changed(withoutAudit))
	to := mustJoin(t, kv, declaring(0, Durable, bankOptions())).Requirements()
	to.RequestRetention = 2 * time.Hour
	mustSet(t, kv, to)
	wantRequirements(t, "after the rollout", restartMembers(t, kv, bankOptions()), changed(func(r *base.Requirements) { r.RequestRetention = 2 * time.Hour }))
}

func TestLimitsFollowTheMembers(t *testing.T) {
	kv := undeclared(t)
	restartMembers(t, kv, bankOptions())
	for _, ops := range []int{5000, 10} {
		next := changed(func(r *base.Requirements) { r.MaxBatchOps = ops })
		if s := mustJoin(t, kv, declaring(0, Durable, next)); s.Requirements() == next {
			t.Errorf("one member has changed the limit to %d", ops)
		}
		wantRequirements(t, "after the rollout", restartMembers(t, kv, next), next)
	}
}

func TestImpossibleRequirementsAreRefused(t *testing.T) {
	s := restartMembers(t, undeclared(t), changed(withoutEncryption))
	for want, to := range map[string]base.Requirements{
		"lacks encryption":    bankOptions(),
		"reads and writes":    {StrictAudit: true, AuditWrites: true, AuditReads: true},
		"needs StrictAudit":   {AuditWrites: true},
		"retention is -1ns":   {RequestRetention: -1},
		"retention is 169h":   {RequestRetention: 169 * time.Hour},
		"per shard is -1":     {RequestsPerShard: -1},
		"a value is 4194305;": {MaxValueBytes: base.HardMaxValueBytes + 1},
	} {
		if _, err := s.SetRequirements(to); !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", to, err)
		}
	}
}
