package harness

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// paymentReplay applies payments to the reference model in the order of their versions. It also describes them as transactions on lists,
// where the list of a key has its writers.
type paymentReplay struct {
	model   *testkit.Model
	writers map[base.Key][]int
	items   map[base.Key][]base.Item // what each of the writers has left
	txns    []ListTxn
}

// checkPayments checks that the order of the versions explains every condition, sum, read and final item. CheckLists then checks that the
// views and the times of the calls agree with that order. Of a declined payment, it checks only that nothing was applied.
func checkPayments(history []*recordedPayment, final map[base.Key]base.Item) error {
	var applied, views []*recordedPayment
	for _, p := range history {
		if len(p.Writes) == 0 {
			views = append(views, p)
			continue
		}
		receipt := p.Writes[len(p.Writes)-1].Key
		p.version = final[receipt].Version
		if p.txn.Outcome != Unknown && (p.txn.Outcome == OK) != (p.version != 0) {
			return fmt.Errorf("%v has version %d after %v", receipt, p.version, &p.txn)
		}
		if p.version != 0 {
			applied = append(applied, p)
		}
	}
	slices.SortFunc(applied, func(a, b *recordedPayment) int { return cmp.Compare(a.version, b.version) })
	r := &paymentReplay{model: testkit.NewModel(), writers: map[base.Key][]int{}, items: map[base.Key][]base.Item{}}
	for _, p := range applied {
		if err := r.apply(p); err != nil {
			return fmt.Errorf("%v version %d: %w", &p.txn, p.version, err)
		}
	}
	for _, p := range views {
		if err := r.view(p); err != nil {
			return err
		}
	}
	if err := r.finish(final); err != nil {
		return err
	}
	return CheckLists(r.txns)
}

func equalItems(a, b base.Item) bool {
	return a.Version == b.Version && bytes.Equal(a.Value, b.Value) && a.ExpiresAt.Equal(b.ExpiresAt)
}

func (r *paymentReplay) apply(p *recordedPayment) error {
	t, now := p.txn, p.version.Time()
	for i, key := range p.Reads {
		if want := r.model.Get(now, key); t.Outcome == OK && !equalItems(p.found[i], want) {
			return fmt.Errorf("read %+v, want %+v", p.found[i], want)
		}
		t.Ops = append(t.Ops, ListOp{Key: key.String(), Read: r.writers[key]})
	}
	want, applied := r.model.Apply(testkit.SoloCommit(p.version), p.Writes...)
	if !applied {
		return fmt.Errorf("applied, but the model declines it: %+v", want)
	}
	for i, got := range p.results {
		if t.Outcome == OK && (got.Sum != want[i].Sum || got.Version != want[i].Version) {
			return fmt.Errorf("returned %+v, want %+v", got, want[i])
		}
	}
	element := len(r.txns) + 1
	for _, w := range p.Writes {
		if w.Kind == base.WriteCheck {
			t.Ops = append(t.Ops, ListOp{Key: w.Key.String(), Read: r.writers[w.Key]})
			continue
		}
		t.Ops = append(t.Ops, ListOp{Key: w.Key.String(), Append: element})
		r.writers[w.Key] = append(r.writers[w.Key], element)
		r.items[w.Key] = append(r.items[w.Key], r.model.Get(now, w.Key))
	}
	r.txns = append(r.txns, t)
	return nil
}

// view adds the reads of a view. A missing key is left out, since it does not tell after which write it was read.
func (r *paymentReplay) view(p *recordedPayment) error {
	t := p.txn
	for _, it := range p.found {
		if t.Outcome != OK || !it.Exists() {
			continue
		}
		at := slices.IndexFunc(r.items[it.Key], func(written base.Item) bool { return equalItems(it, written) })
		if at < 0 {
			return fmt.Errorf("%v read %+v, which no payment has left", &t, it)
		}
		t.Ops = append(t.Ops, ListOp{Key: it.Key.String(), Read: r.writers[it.Key][:at+1]})
	}
	r.txns = append(r.txns, t)
	return nil
}

// finish compares the final items with the model, and adds a read of all lists.
func (r *paymentReplay) finish(final map[base.Key]base.Item) error {
	for key, got := range final {
		if len(r.writers[key]) == 0 {
			return fmt.Errorf("no applied payment has written %+v", got)
		}
	}
	last := ListTxn{Client: FinalClient, Outcome: OK, Call: Forever - time.Second, Return: Forever}
	for key, items := range r.items {
		got, want := final[key], items[len(items)-1]
		expired := !got.Exists() && !want.ExpiresAt.IsZero()
		if !expired && !equalItems(got, want) {
			return fmt.Errorf("the final item is %+v, want %+v", got, want)
		}
		last.Ops = append(last.Ops, ListOp{Key: key.String(), Read: r.writers[key]})
	}
	r.txns = append(r.txns, last)
	return nil
}
