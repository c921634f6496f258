package inflight

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// nearQueue is a TurnSender without a network.
type nearQueue struct {
	script
	queue  *Queue
	silent bool
}

func (n *nearQueue) AskTurn(ctx context.Context, id base.RequestID, request []byte) ([]byte, error) {
	if n.silent {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.queue.Handle(ctx, id, request)
}

func newNearTurns() (*Turns, *nearQueue) {
	near := &nearQueue{queue: NewClusterQueue()}
	return NewTurns(near, base.CallTimeout(time.Minute)), near
}

// Each transaction starts exactly when the last earlier one that conflicts with it has ended.
func TestTurnsFollowArrival(t *testing.T) {
	rng := testkit.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		const takes = 70 * time.Millisecond
		turns, near := newNearTurns()
		began, ends := time.Now(), map[use]time.Duration{}
		var all sync.WaitGroup
		for range 100 {
			uses := mergeUses([]use{{rng.Uint64N(5), useMode(rng.IntN(3))}, {rng.Uint64N(5), useMode(rng.IntN(3))}})
			var want time.Duration
			for _, u := range uses {
				for earlier, end := range ends {
					if earlier.key == u.key && earlier.mode.conflicts(u.mode) {
						want = max(want, end)
					}
				}
			}
			for _, u := range uses {
				ends[u] = max(ends[u], want+takes)
			}
			all.Go(func() {
				turn, err := turns.await(t.Context(), uses)
				if got := time.Since(began); err != nil || got != want {
					t.Errorf("%v starts after %v, want %v: %v", uses, got, want, err)
				}
				time.Sleep(takes)
				turn.End(t.Context())
			})
			synctest.Wait()
		}
		all.Wait()
		time.Sleep(contendedFor)
		if left := near.queue.Len() + len(near.queue.byID) + len(near.queue.lines); left > 0 || !turns.Uncontended() {
			t.Errorf("%d entries are left, calm: %t", left, turns.Uncontended())
		}
	})
}

func TestTurnsThatNeverEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, _ := newNearTurns()
		began, uses := time.Now(), []use{{key: 1}}
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { _, _ = turns.await(t.Context(), uses) })
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := turns.await(ctx, uses); !IsNotApplied(err) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a call that ran out of time: %v", err)
		}
		all.Wait()
		if took := time.Since(began); took > turnLease+turnPoll {
			t.Errorf("the line stood still for %v", took)
		}
	})
}

func TestTransactionsDoWithoutASilentQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, near := newNearTurns()
		near.silent = true
		began := time.Now()
		for range 20 {
			if turn, err := turns.await(t.Context(), []use{{key: 1}}); turn != nil || err != nil {
				t.Fatal(turn, err)
			}
		}
		if took := time.Since(began); took > 2*turnTimeout {
			t.Errorf("waited %v", took)
		}
	})
}

func sampleTurn() []byte {
	return turnMessage{waiting: true, uses: []use{{hashKey(base.K("fees", "balance")), useAdd}, {7, useOnAnchor}}}.encode()
}

func TestTurnGolden(t *testing.T) { testkit.Golden(t, "turn_v1", sampleTurn()) }

func FuzzTurnMessage(f *testing.F) {
	f.Add(sampleTurn())
	f.Fuzz(func(t *testing.T, buf []byte) {
		m, err := decodeTurnMessage(buf)
		if errors.Is(err, base.ErrInvalid) {
			return
		}
		if again, err := decodeTurnMessage(m.encode()); err != nil || !reflect.DeepEqual(again, m) {
			t.Errorf("%x: %+v becomes %+v, %v", buf, m, again, err)
		}
	})
}
