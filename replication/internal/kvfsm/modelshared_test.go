package kvfsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// In a scenario with a counter, tries add to the key of counterShard in their first part, and have nothing on their anchors.
const counterShard = 1

func counterKey() base.Key { return base.K(modelKeys[counterShard], "") }

func sharedChecks() []scenario {
	two := []base.Version{inTime, tooLate}
	checking := func(written, checked int) []part {
		return []part{{shard: written, write: true}, {shard: checked, read: true, check: true}}
	}
	return []scenario{
		{
			name: "two that write what the other checks", shards: 2, stamps: two,
			tries: []try{
				{name: "A", of: 0, deadline: deadline, parts: checking(0, 1)},
				{name: "B", of: 1, deadline: deadline, parts: checking(1, 0)},
			},
		},
		{
			name: "a check in a prepare, one in a decision, and a write of their key", shards: 2, stamps: two,
			tries: []try{
				{name: "A", of: 0, deadline: deadline, parts: checking(0, 1)},
				{name: "B", of: 1, deadline: deadline, parts: checking(0, 1), anchor: 1},
				{name: "C", of: 2, parts: writes(1), plain: true},
			},
		},
		{
			name: "two shared checks, and a write of their key", shards: 2, stamps: two,
			tries: []try{
				{name: "A", of: 0, deadline: deadline, parts: checking(0, 1)},
				{name: "B", of: 1, deadline: deadline, parts: checking(0, 1)},
				{name: "C", of: 2, parts: writes(1), plain: true},
			},
		},
	}
}

func sharedAdds() []scenario {
	const expiry = deadline / 2
	two := []base.Version{inTime, tooLate}
	adding := func(of, anchor int, w base.Write) try {
		parts := []part{{shard: counterShard, write: true, counter: &w}, {shard: anchor}}
		return try{name: string(rune('A' + of)), of: of, deadline: deadline, parts: parts, anchor: 1}
	}
	plain, daily, debit := testkit.Add("", 2), testkit.Add("", 2), testkit.Within(testkit.Add("", -3), 0, 100)
	daily.TTL = time.Hour
	debit.Cond.Kind = base.CondPresent
	deleting := try{name: "C", of: 2, plain: true, parts: []part{{shard: counterShard, write: true, counter: &base.Write{Kind: base.WriteDelete}}}}
	return []scenario{
		{
			name: "shared adds to a key that expires", shards: 2, stamps: []base.Version{inTime, expiry, tooLate},
			counter: &base.Write{Value: []byte("3"), ExpiresAt: expiry}, tries: []try{adding(0, 0, daily), adding(1, 0, debit)},
		},
		{
			name: "shared adds with two anchors", shards: 3, stamps: two,
			counter: &base.Write{Value: []byte("3")}, tries: []try{adding(0, 0, debit), adding(1, 2, debit)},
		},
		{
			name: "adds that create a key with and without a TTL", shards: 2, stamps: two,
			counter: &base.Write{Kind: base.WriteDelete}, tries: []try{adding(0, 0, plain), adding(1, 0, daily)},
		},
		{
			name: "shared adds with a bound and a condition, and a delete", shards: 2, stamps: two,
			counter: &base.Write{Value: []byte("1")}, tries: []try{adding(0, 0, plain), adding(1, 0, debit), deleting},
		},
	}
}

// addState is what a coordinator knows of its add.
type addState struct {
	shared bool
	number int64 // the sum; before the decision of a shared add, what its prepare has found
	upTo   base.Version
	until  base.Version
}

// firstWorld returns the state in which a scenario begins.
func (m *model) firstWorld() (w world) {
	if m.counter == nil {
		return w
	}
	var err error
	w.shards[counterShard], _, err = m.lab.step(0, labStep{id: stepID{kind: 'c'}, cmd: cmd(1, onCounter(m.counter))})
	if err != nil {
		m.lab.t.Fatal(err)
	}
	return w
}

func onCounter(w *base.Write) base.Write {
	keyed := *w
	keyed.Key = counterKey()
	return keyed
}

// sharePart rewrites the command of a part that checks, or that writes the counter.
func (m *model) sharePart(p *part, key base.Key, c *logentry.Command) {
	c.Concurrent = p.check || p.counter != nil
	if p.check {
		c.Writes = []base.Write{{Kind: base.WriteCheck, Key: key, Cond: base.Cond{Kind: base.CondVersion, Version: c.Reads[0].Version}}}
		c.Reads = nil
		c.Probe = m.bug.checksUnlocked
	}
	if p.counter == nil {
		return
	}
	c.Writes = []base.Write{onCounter(p.counter)}
	if c.Step.Kind == logentry.StepPrepare {
		c.Hot, c.Shared = true, []logentry.SharedAdd{{Key: key}}
	}
	if m.bug.ownAnchors {
		c.Step.Anchor = 0
	}
}

// noteCounter notes what a step has done to the counter. old is the state of the shard before it.
func (m *model) noteCounter(w *world, i, p int, old int32, s labStep, res *logentry.Result) {
	a := &w.tries[i]
	_, held := m.lab.states[old].facts.held[uint8(i)]
	switch kind := logentry.StepKind(s.id.kind); {
	case res.Status != logentry.StatusApplied:
	case m.tries[i].plain, kind == logentry.StepCommit && held:
		a.applied[p]++
	case kind == logentry.StepPrepare && a.phase == preparing:
		a.add = addState{shared: res.Sums[0].Outcome == logentry.SumNone, number: res.Sums[0].Number, upTo: res.Versions[0]}
		if !m.bug.ignoreExpiry {
			a.add.until = res.Until
		}
	}
}

// decide completes a decision.
func (s addState) decide(t *try, c *logentry.Command, id *stepID) {
	id.add = s
	if s.until != 0 {
		c.Step.Deadline = min(c.Step.Deadline, s.until-2)
	}
	if s.shared {
		c.Hot, c.Step.Outcome.Versions = true, []base.Version{base.PendingVersion}
		c.Shared = []logentry.SharedAdd{{Key: counterKey(), Add: *t.parts[0].counter.Add, Number: s.number, Version: s.upTo}}
	}
}

// commit completes a commit.
func (s addState) commit(c *logentry.Command, id *stepID) {
	id.add = s
	if s.shared {
		c.Hot, c.Shared = true, []logentry.SharedAdd{{Key: counterKey(), Number: s.number}}
	}
}

// replayCounter checks that the order of the versions explains the decided tries and their sums, and returns the item that they leave.
func (m *model) replayCounter(w *world) (base.Item, error) {
	if m.counter == nil {
		return base.Item{}, nil
	}
	order := []int{0, 1, 2}[:len(m.tries)]
	slices.SortFunc(order, func(i, j int) int { return cmp.Compare(w.tries[i].decided, w.tries[j].decided) })
	serial := testkit.NewModel()
	serial.Apply(testkit.SoloCommit(1), onCounter(m.counter))
	for _, i := range order {
		a := &w.tries[i]
		if a.decided == 0 {
			continue
		}
		want, applied := serial.Apply(testkit.SoloCommit(a.decided), onCounter(m.tries[i].parts[0].counter))
		if !applied || want[0].Sum != a.add.number {
			return base.Item{}, fmt.Errorf("%s has the sum %d at %d, want %+v", m.tries[i].name, a.add.number, a.decided, want[0])
		}
	}
	return serial.Get(base.Version(1).Time(), counterKey()), nil
}

// checkCounter checks the stored counter once nothing is prepared.
func (m *model) checkCounter(w *world) error {
	want, err := m.replayCounter(w)
	if err != nil || m.counter == nil {
		return err
	}
	expires := base.Version(0)
	if !want.ExpiresAt.IsZero() {
		expires = base.VersionAt(want.ExpiresAt)
	}
	got := m.lab.states[w.shards[counterShard]].facts.records[counterKey().Primary]
	if got.Version != want.Version || string(got.Value) != string(want.Value) || got.ExpiresAt != uint64(expires) {
		return fmt.Errorf("the counter is %+v, want %+v", got, want)
	}
	return nil
}
