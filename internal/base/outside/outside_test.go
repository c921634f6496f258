package outside

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/slogtest"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func TestStart(t *testing.T) {
	for want, f := range map[string]func() error{
		"EOF":    func() error { return io.EOF },
		"oops":   func() error { panic("oops") },
		"Goexit": func() error { runtime.Goexit(); return nil },
	} {
		if err := <-Start(f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestGroupBoundsCallsThatHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		for i := range 2 * maxAbandoned {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := g.Do(ctx, func() error { time.Sleep(time.Hour); return nil })
			if cancel(); err == nil || errors.Is(err, context.DeadlineExceeded) != (i < maxAbandoned) {
				t.Fatalf("call %d: %v", i, err)
			}
		}
		if Await(&g) {
			t.Error("no call hangs")
		}
		time.Sleep(time.Hour)
		if err := g.Do(t.Context(), func() error { return nil }); err != nil || g.Busy() {
			t.Errorf("after the hang: %v; busy: %v", err, g.Busy())
		}
	})
}

func TestLatest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type answer struct {
			value string
			err   error
			takes time.Duration
		}
		var next atomic.Pointer[answer]
		l := NewLatest("first", func() (string, error) { a := next.Load(); time.Sleep(a.takes); return a.value, a.err })
		for _, step := range []struct {
			after time.Duration
			answer
			want string // empty for an error
		}{
			{0, answer{"slow", nil, time.Second}, "first"},
			{time.Minute, answer{"overtaken", nil, time.Minute}, "slow"},
			{time.Second, answer{"not asked for", nil, 0}, "slow"},
			{askAgainAfter, answer{"prompt", nil, 0}, "prompt"},
			{time.Hour, answer{"", io.EOF, time.Second}, "prompt"},
			{time.Minute, answer{"slow", nil, time.Second}, ""},
			{time.Minute, answer{"", io.EOF, 0}, ""},
		} {
			time.Sleep(step.after)
			next.Store(&step.answer)
			began := time.Now()
			if got, err := l.Get(); got != step.want || (err != nil) != (got == "") || time.Since(began) > resultTimeout {
				t.Errorf("%+v: %q, %v after %v", step, got, err, time.Since(began))
			}
		}
	})
}

func TestLatestBoundsCallsThatHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		l := NewLatest(1, func() (int, error) { calls.Add(1); <-t.Context().Done(); return 0, nil })
		for range 365 * 24 {
			_, _ = l.Get()
			time.Sleep(time.Hour)
		}
		if calls.Load() < 10 || calls.Load() > 25 || l.Silence() < 365*24*time.Hour {
			t.Errorf("%d calls in a silence of %v", calls.Load(), l.Silence())
		}
	})
}

// The calls of each caller are made in their order, also if some are late or end their goroutine.
func TestRelayKeepsTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 200
		var r Relay
		var callers sync.WaitGroup
		made := make([][]int, 4)
		for caller := range made {
			callers.Go(func() {
				for i := range calls {
					began := time.Now()
					r.Do(func() {
						if i%(40+caller) == 0 {
							time.Sleep(time.Duration(caller+1) * relayTimeout)
						}
						if made[caller] = append(made[caller], i); i%7 == 0 {
							runtime.Goexit()
						}
					})
					if waited := time.Since(began); waited > relayTimeout {
						t.Errorf("a caller has waited for %v", waited)
					}
					time.Sleep(relayTimeout / 2)
				}
			})
		}
		if callers.Wait(); !Await(&r) || r.Delay() != 0 || r.TakeDropped() != 0 {
			t.Fatal("the relay has not made all calls")
		}
		for _, list := range made {
			if len(list) != calls || !slices.IsSorted(list) {
				t.Error(list)
			}
		}
	})
}

func TestLoggerIsAHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		origin := slog.New(slog.NewJSONHandler(&out, nil))
		logger := new(Relay).Logger(origin)
		err := slogtest.TestHandler(logger.Handler(), func() (records []map[string]any) {
			for line := range bytes.Lines(out.Bytes()) {
				records = append(records, nil)
				if err := json.Unmarshal(line, &records[len(records)-1]); err != nil {
					t.Fatal(err)
				}
			}
			return records
		})
		if err != nil || Origin(logger) != origin || Origin(logger.With("a", 1)) == origin {
			t.Errorf("%v, or a wrong origin", err)
		}
	})
}

func TestBacklogKeepsTheValuesOfItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Relay
		var out bytes.Buffer
		r.Do(func() { time.Sleep(time.Second) })
		list, table, pointer := []int{1}, map[int]int{0: 1}, &struct{ N int }{1}
		r.Logger(slog.New(slog.NewJSONHandler(&out, nil))).Info("", "l", list, "t", table, "p", pointer, "e", io.EOF)
		list[0], table[0], pointer.N = 2, 2, 2
		if !Await(&r) || !strings.Contains(out.String(), `"l":[1],"t":"map[0:1]","p":"&{N:1}","e":"EOF"`) {
			t.Error(out.String())
		}
	})
}
