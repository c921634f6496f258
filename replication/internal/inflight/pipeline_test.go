package inflight

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// extend starts a commit that reads and writes the key "a".
func extend(t *testing.T, p *Pipeline) *Link {
	guesses, _ := p.Follow(t.Context(), keys("a"), time.Now())
	return p.Start(Run{Reads: keys("a"), Guessed: guesses, Writes: []Guess{{Key: keys("a")[0], Write: &base.Write{}}}, Pass: func() {}})
}

func TestFailureBreaksTheRestOfAChain(t *testing.T) {
	p := NewPipeline(10, time.Hour)
	links := []*Link{extend(t, p), extend(t, p), extend(t, p), extend(t, p)}
	if p.Start(Run{Reads: keys("a")}) != nil {
		t.Error("a run that has not read the newest guess may commit")
	}
	links[0].End(true)
	if links[1].Conflicted(t.Context()) {
		t.Error("the conflict is blamed on a predecessor that has committed")
	}
	if usable, _ := p.inspect(keys("a"), time.Now()); usable != nil || links[3].AwaitPredecessors(t.Context()) {
		t.Error("the end of the chain is still in use")
	}
	for _, i := range []int{3, 1, 2} {
		links[i].End(false)
	}
	if !p.Idle() || len(p.slots) != 0 {
		t.Errorf("%d links and %d keys are left", p.links.Load(), len(p.slots))
	}
}

func TestFullChainWaitsForAStalledCommitOnce(t *testing.T) {
	if testkit.Simulate(t, TestFullChainWaitsForAStalledCommitOnce) {
		return
	}
	p, began := NewPipeline(2, time.Second), time.Now()
	extend(t, p)
	extend(t, p)
	for range 3 {
		l := extend(t, p)
		if waited := time.Since(began); waited != time.Second || l.run.Guessed != nil {
			t.Errorf("after %v, a run builds on %v", waited, l.run.Guessed)
		}
		l.End(true)
	}
}
