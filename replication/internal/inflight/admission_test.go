package inflight

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// put returns a transaction that stores a value of its caller.
func put(value []byte) *logentry.Txn {
	w := base.Write{Key: base.K("key", ""), Value: value}
	return &logentry.Txn{Borrowed: true, Parts: []logentry.Part{{Command: logentry.Command{Writes: []base.Write{w}}}}}
}

// enter lets so many transactions in, or fails.
func enter(t *testing.T, a *Admission, n int) (all []*Pending) {
	t.Helper()
	for range n {
		p, err := a.Enter(context.Background(), put(nil))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

// serve answers transactions, so many in a second.
func serve(a *Admission, all []*Pending, rate int) {
	for i, p := range all {
		if i%10 == 9 {
			time.Sleep(10 * time.Second / time.Duration(rate))
		}
		a.Answer(p, nil)
	}
}

// TestRefusedIfItWouldWaitTooLong has a log do 10,000 writes in a second: whoever has less time
// than what is ahead of him takes is refused at once, and told how long that is.
func TestRefusedIfItWouldWaitTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 10_000
		a := NewAdmission(100_000, 0)
		serve(a, enter(t, a, rate), rate)
		if err := a.Check(context.Background()); err != nil {
			t.Errorf("nothing waits: %v", err)
		}
		waiting := enter(t, a, rate/2)
		for limit, welcome := range map[time.Duration]bool{550 * time.Millisecond: false, 700 * time.Millisecond: true} {
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			checked := a.Check(ctx)
			p, err := a.Enter(ctx, put(nil))
			cancel()
			if (err == nil) != welcome || (checked == nil) != welcome {
				t.Errorf("%d wait, %v of time: %v", len(waiting), limit, err)
			}
			if err == nil {
				a.Answer(p, nil)
				continue
			}
			var e *base.Error
			if !errors.Is(err, base.ErrOverloaded) || !IsNotApplied(err) || !errors.As(err, &e) {
				t.Fatal(err)
			}
			if e.RetryAfter < 300*time.Millisecond || e.RetryAfter > 700*time.Millisecond {
				t.Errorf("half a second's work waits, to come back after %v", e.RetryAfter)
			}
		}
		serve(a, waiting, rate)
		if n, refused := a.InFlight(); n != 0 || refused != 2 {
			t.Errorf("%d wait, %d were refused", n, refused)
		}
	})
}

// A log that had little to do is not taken for a slow one when a large value or a burst comes.
func TestQuietLogIsNotSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAdmission(100_000, 0)
		for range 3 {
			for range 2 * windowCheckWork {
				time.Sleep(100 * time.Millisecond)
				a.Answer(enter(t, a, 1)[0], nil)
			}
			large, err := a.Enter(context.Background(), put(make([]byte, 1<<20)))
			if err != nil {
				t.Fatal(err)
			}
			burst := enter(t, a, 2*minAhead)
			time.Sleep(20 * time.Millisecond)
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			if err := a.Check(ctx); err != nil {
				t.Error(err)
			}
			cancel()
			serve(a, append(burst, large), 100_000)
		}
	})
}

// TestFewAreNeverTooMany has a log that takes a second for a write. What waits goes into one
// group, so nobody is refused, however little time he has.
func TestFewAreNeverTooMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAdmission(1000, 0)
		for range 3 {
			p := enter(t, a, 1)
			time.Sleep(time.Second)
			a.Answer(p[0], nil)
		}
		waiting := enter(t, a, minAhead-1)
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		p, err := a.Enter(ctx, put(nil))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range append(waiting, p) {
			a.Answer(p, nil)
		}
	})
}

// TestComeBackOneAfterTheOther has many refused at one moment. They are told to come back
// spread over time, and not later than there is a use for them.
func TestComeBackOneAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, limit, more = 10_000, 1000, 2000
		a := NewAdmission(limit, 0)
		for range 20 {
			serve(a, enter(t, a, limit), rate)
		}
		waiting := enter(t, a, limit)
		var slots [4]int // of a tenth of a second
		for range more {
			_, err := a.Enter(context.Background(), put(nil))
			var e *base.Error
			if !errors.As(err, &e) {
				t.Fatal(err)
			}
			slots[min(int(e.RetryAfter/(100*time.Millisecond)), len(slots)-1)]++
		}
		if slots[0] == more || slots[1] == more || slots[3] > 0 {
			t.Errorf("of %d that were refused, so many come back in each tenth of a second: %v", more, slots)
		}
		serve(a, waiting, rate)
	})
}

// TestNothingIsDoneForThoseWhoHaveGone lets the time of a caller end before its turn comes.
func TestNothingIsDoneForThoseWhoHaveGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAdmission(10, 0)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		p, err := a.Enter(ctx, put(nil))
		if err != nil {
			t.Fatal(err)
		}
		if a.Take(p, time.Now().Add(time.Second), 0) { // the processor has not got to the caller yet
			t.Error("taken after its deadline")
		}
		err = a.Await(ctx, p, "the disk")
		if !errors.Is(err, base.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) || !IsNotApplied(err) {
			t.Error(err)
		}
		if n, _ := a.InFlight(); n != 0 {
			t.Errorf("%d wait", n)
		}
	})
}

// TestNothingIsDoneForThoseWhoWillHaveGone has a log take a write whose answer would come too late.
func TestNothingIsDoneForThoseWhoWillHaveGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAdmission(10, 0)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		for _, need := range []time.Duration{500 * time.Millisecond, 2 * time.Second} {
			p, err := a.Enter(ctx, put(nil))
			if err != nil {
				t.Fatal(err)
			}
			if a.Take(p, time.Now(), need) {
				if need > time.Second {
					t.Error("taken though its answer would come too late")
				}
				a.Answer(p, nil)
			}
			err = a.Await(ctx, p, "the disk")
			var e *base.Error
			if late := need > time.Second; late != (errors.Is(err, base.ErrOverloaded) && errors.As(err, &e) && e.RetryAfter > 0 && IsNotApplied(err)) {
				t.Errorf("an answer needs %v: %v", need, err)
			}
		}
		if n, refused := a.InFlight(); n != 0 || refused != 1 {
			t.Errorf("%d wait, %d were refused", n, refused)
		}
	})
}

// TestSmallValuesAreBoundedTogether has so many small values wait that they are refused for their
// bytes, and lets large ones in beside them.
func TestSmallValuesAreBoundedTogether(t *testing.T) {
	const bytes = 3 << 10
	a := NewAdmission(1_000_000, 0)
	var waiting []*Pending
	for {
		p, err := a.Enter(context.Background(), put(make([]byte, bytes)))
		if err != nil {
			if !errors.Is(err, base.ErrOverloaded) {
				t.Error(err)
			}
			break
		}
		if waiting = append(waiting, p); len(waiting)*bytes > maxSmallBytes {
			t.Fatalf("%d values of %d bytes wait", len(waiting), bytes)
		}
	}
	if len(waiting)*bytes < maxSmallBytes*9/10 {
		t.Errorf("refused while %d values of %d bytes wait", len(waiting), bytes)
	}
	large, err := a.Enter(context.Background(), put(make([]byte, 1<<20)))
	if err != nil {
		t.Fatal(err)
	}
	a.Answer(waiting[0], nil)
	a.Answer(waiting[1], nil)
	small, err := a.Enter(context.Background(), put(make([]byte, bytes)))
	if err != nil {
		t.Fatalf("beside a large one: %v", err)
	}
	for _, p := range append(waiting[2:], large, small) {
		a.Answer(p, nil)
	}
	if n, _ := a.InFlight(); n != 0 || a.bytes.Load() != 0 || a.large.Load() != 0 {
		t.Errorf("%d wait, with %d bytes, %d of them large", n, a.bytes.Load(), a.large.Load())
	}
}

// TestLargeValuesWaitUncopied has callers store far more at once than may be in memory.
func TestLargeValuesWaitUncopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, bytes = 200, 1 << 20
		a := NewAdmission(1000, 0)
		value := make([]byte, bytes)
		entered := make(chan *Pending, callers)
		var all sync.WaitGroup
		for range callers {
			all.Go(func() {
				p, err := a.Enter(context.Background(), put(value))
				if err != nil {
					t.Error(err)
					return
				}
				entered <- p
			})
		}
		most := 0
		for range callers {
			synctest.Wait()
			most = max(most, len(entered))
			p := <-entered
			if &p.Txn.Parts[0].Command.Writes[0].Value[0] == &value[0] {
				t.Fatal("the log has the memory of the caller")
			}
			a.Answer(p, nil)
		}
		all.Wait()
		if most == 0 || most*bytes > maxLargeBytes {
			t.Errorf("%d values of %d bytes were copied at once", most, bytes)
		}
		held := enter(t, a, 1)
		if err := a.copied.Acquire(context.Background(), maxLargeBytes); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if _, err := a.Enter(ctx, put(value)); !errors.Is(err, base.ErrUnavailable) || !IsNotApplied(err) {
			t.Errorf("no room for it in time: %v", err)
		}
		a.copied.Release(maxLargeBytes)
		a.Answer(held[0], nil)
		if n, _ := a.InFlight(); n != 0 {
			t.Error(fmt.Sprint(n, " wait"))
		}
	})
}

// A node with little memory lets fewer bytes wait, and a value that is larger than that alone.
func TestLittleMemory(t *testing.T) {
	a := NewAdmissionWithBudget(1_000_000, 1, 0)
	small, bytes := 0, 3<<10
	for ; ; small += bytes {
		if _, err := a.Enter(context.Background(), put(make([]byte, bytes))); err != nil {
			break
		}
	}
	if small > minWaitingBytes || small < minWaitingBytes*9/10 {
		t.Errorf("%d bytes of small values wait", small)
	}
	huge, err := a.Enter(context.Background(), put(make([]byte, 2*minWaitingBytes)))
	if err != nil {
		t.Fatal(err)
	}
	if a.copied.TryAcquire(1) {
		t.Error("another large value may wait beside one that takes all the memory")
	}
	a.Answer(huge, nil)
	if !a.copied.TryAcquire(minWaitingBytes) {
		t.Error("the memory is not free again")
	}
}
