package diskio

import (
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// lookFor looks once a second, and returns the first hang.
func lookFor(w *Watchdog, d time.Duration) Hang {
	for began := time.Now(); time.Since(began) < d; time.Sleep(time.Second) {
		if hang, found := w.Check(); found {
			return hang
		}
	}
	return Hang{}
}

func TestWatchdogFindsOneAmongMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Watchdog
		var busy sync.WaitGroup
		defer busy.Wait()
		for i := range 500 { // slow operations that overlap
			busy.Go(func() {
				time.Sleep(time.Duration(i) * 300 * time.Millisecond)
				read, other := w.reads.begin(), w.others.begin()
				time.Sleep(readLimit - time.Millisecond)
				read.end()
				time.Sleep(otherLimit - readLimit)
				other.end()
			})
		}
		for ops, want := range map[*pending]Hang{&w.reads: {readLimit, true}, &w.others: {otherLimit, false}} {
			if got := lookFor(&w, 40*time.Second); got != (Hang{}) {
				t.Errorf("a busy disk: %v", got)
			}
			op := ops.begin()
			if got := lookFor(&w, 2*want.Age+2*time.Second); got != want {
				t.Errorf("%v, want %v", got, want)
			}
			op.end()
		}
	})
}

func TestWatchdogIgnoresAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Watchdog
		defer w.reads.begin().end()
		w.Check()
		time.Sleep(time.Hour)
		if hang, found := w.Check(); found {
			t.Error(hang)
		}
	})
}

// Each method that may use the disk counts as an operation, also one that a later version of the engine adds.
func TestWatchdogSeesEachMethod(t *testing.T) {
	var w Watchdog
	w.reads.young.Store(2) // so that an operation that begins panics in another way than the missing inner file does
	w.others.young.Store(2)
	panicOf := func(fn func()) (cause any) {
		defer func() { cause = recover() }()
		fn()
		return nil
	}
	counted := panicOf(func() { w.reads.begin() })
	for _, v := range []reflect.Value{reflect.ValueOf(w.FS(nil)), reflect.ValueOf(vfs.File(&watchedFile{dog: &w}))} {
		for method, fn := range v.Methods() {
			if slices.Contains([]string{"PathBase", "PathDir", "PathJoin", "Unwrap", "Fd", "Lock"}, method.Name) { // locks are taken at the start
				continue
			}
			var args []reflect.Value
			for in := range fn.Type().Ins() {
				args = append(args, reflect.Zero(in))
			}
			if fn.Type().IsVariadic() {
				args = args[:len(args)-1]
			}
			if panicOf(func() { fn.Call(args) }) != counted {
				t.Errorf("%v.%s is not watched", v.Type(), method.Name)
			}
		}
	}
}
