package memory

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Requests that together want twenty times the budget all finish, and never hold more than it.
func TestGrowingRequestsShareTheBudget(t *testing.T) {
	if testkit.Simulate(t, TestGrowingRequestsShareTheBudget) {
		return
	}
	const size, step = 64 << 20, 1 << 20
	b, seed := NewBudget(size), testkit.Rand(t)
	var allocated atomic.Int64
	var requests sync.WaitGroup
	for range 60 {
		steps, claim := int64(1+seed.IntN(40)), b.NewClaim()
		requests.Go(func() {
			defer claim.Release()
			err := claim.Retry(t.Context(), time.Minute, func() error {
				for range steps {
					if err := claim.Add(step); err != nil {
						return err
					}
					defer allocated.Add(-step)
					if allocated.Add(step) > size*3/4 {
						t.Error("large requests have more than their part")
					}
					time.Sleep(time.Millisecond)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	if b.Used() != 0 {
		t.Errorf("%d bytes remain", b.Used())
	}
}

func TestSmallClaimsHaveAReserve(t *testing.T) {
	if testkit.Simulate(t, TestSmallClaimsHaveAReserve) {
		return
	}
	b := NewBudget(4 << 20)
	large, other := b.NewClaim(), b.NewClaim()
	for _, c := range []struct{ got, want error }{
		{large.Set(3 << 20), nil},
		{other.Set(smallBytes), nil},
		{other.Add(1), ErrFull},
		{other.Await(t.Context(), time.Second, 1<<20), cache.ErrOverloaded},
		{other.Await(t.Context(), time.Second, 4<<20), cache.ErrTooLarge},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("got %v, want %v", c.got, c.want)
		}
	}
}

// Requests of unknown size arrive in parts, and then need twice as much again. Together they want thirty times the budget.
func TestRequestsThatHoldInputAllFinish(t *testing.T) {
	if testkit.Simulate(t, TestRequestsThatHoldInputAllFinish) {
		return
	}
	const size, part, maxParts, timeout = 32 << 20, 100 << 10, 40, 5 * time.Second
	b, seed := NewBudget(size), testkit.Rand(t)
	var requests sync.WaitGroup
	for range 200 {
		parts, account := 1+seed.IntN(maxParts), b.NewAccount(timeout, func() { t.Error("a client that keeps up was closed") })
		input, work := account.NewClaim(), account.NewClaim()
		requests.Go(func() {
			defer account.Close()
			defer input.Release()
			defer work.Release()
			for i := range parts {
				if err := input.AwaitPart(t.Context(), timeout, (i+1)*part); err != nil {
					t.Errorf("part %d of %d: %v", i, parts, err)
					return
				}
				account.BeginTransfer()
				time.Sleep(time.Millisecond)
				account.EndTransfer(part)
			}
			if err := work.Retry(t.Context(), timeout, func() error { return work.Add(2 * parts * part) }); err != nil {
				t.Error(err)
			}
			if used := b.Used(); used > size+3*maxParts*part {
				t.Errorf("%d bytes are used, which is more than one overdraft", used)
			}
			time.Sleep(10 * time.Millisecond)
		})
	}
	requests.Wait()
	if got := b.Stats(); got != (Stats{Size: size}) {
		t.Errorf("in the end: %+v", got)
	}
}

func TestLargeRequestsWaitInOrder(t *testing.T) {
	if testkit.Simulate(t, TestLargeRequestsWaitInOrder) {
		return
	}
	b := NewBudget(8 << 20)
	holder, small := b.NewClaim(), b.NewClaim()
	if err := holder.Set(4 << 20); err != nil {
		t.Fatal(err)
	}
	served := make(chan int, 2)
	for _, megabytes := range []int{6, 1} { // the second would fit at once
		go func() {
			claim := b.NewClaim()
			defer claim.Release()
			if err := claim.Await(t.Context(), time.Minute, megabytes<<20); err != nil {
				t.Error(err)
			}
			served <- megabytes
		}()
		time.Sleep(time.Second)
	}
	if err := small.Set(smallBytes); err != nil || b.Stats().Waiting != 2 {
		t.Errorf("a small request: %v, %+v", err, b.Stats())
	}
	holder.Release()
	if first, second := <-served, <-served; first != 6 {
		t.Errorf("%d MiB were served before %d", first, second)
	}
}
