package inflight

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestScenarios runs the files in testdata/waiting against a Queue with a stall time of one second. Each command prints whose wait it has ended.
//
//	join NAME USE...   a use is read, add or write with keys, as in write=(a,b)
//	grant NAME         gives it the cluster's turn
//	progress NAME      it has finished a run
//	leave NAME
//	sleep for=D
//	limit to=N
//
// The flag -rewrite updates the results.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/waiting", func(t *testing.T, path string) {
		testkit.Bubble(func(t *testing.T) {
			s := &scenario{queue: NewQueue(100, time.Second), waiters: map[string]*Waiter{}, turns: map[string]*Turn{}}
			t.Cleanup(s.waiting.Wait)
			datadriven.RunTest(t, path, s.run)
		})(t)
	})
}

// scenario is the state of one file.
type scenario struct {
	queue   *Queue
	waiting sync.WaitGroup

	mu      sync.Mutex // protects the fields below
	waiters map[string]*Waiter
	turns   map[string]*Turn
	events  []string
}

func (s *scenario) run(t *testing.T, d *datadriven.TestData) string {
	var pause time.Duration
	s.mu.Lock()
	switch name := d.CmdArgs[0].Key; d.Cmd {
	case "join":
		s.join(t, name, d.CmdArgs[1:])
	case "grant":
		s.turns[name] = &Turn{granted: time.Now()}
	case "progress":
		s.waiters[name].Progress()
	case "leave":
		s.waiters[name].Leave(s.turns[name])
		delete(s.waiters, name)
	case "sleep":
		d.ScanArgs(t, "for", &pause)
	case "limit":
		d.ScanArgs(t, "to", &s.queue.limit)
	default:
		t.Errorf("unknown command %q", d.Cmd)
	}
	s.mu.Unlock()
	time.Sleep(pause)
	synctest.Wait()
	events := slices.Sorted(slices.Values(s.events))
	s.events = nil
	return strings.Join(events, "\n")
}

// join starts a transaction that reports the end of its wait. REQUIRES: s.mu is held.
func (s *scenario) join(t *testing.T, name string, args []datadriven.CmdArg) {
	var uses []use
	for _, arg := range args {
		mode, known := map[string]useMode{"read": useRead, "add": useAdd, "write": useExclusive}[arg.Key]
		if !known {
			t.Errorf("unknown use %q", arg.Key)
		}
		for _, key := range arg.Vals {
			uses = append(uses, use{hashKey(base.K(key, "")), mode})
		}
	}
	s.queue.mu.Lock()
	w := s.queue.join(mergeUses(uses))
	s.queue.mu.Unlock()
	if w == nil {
		s.events = append(s.events, "the queue is full")
		return
	}
	s.waiters[name] = w
	s.waiting.Go(func() {
		turn := w.Wait(t.Context())
		s.mu.Lock()
		defer s.mu.Unlock()
		s.turns[name] = turn
		switch {
		case s.waiters[name] == nil: // it has given up
		case !w.Covers(nil, nil):
			s.events = append(s.events, fmt.Sprint(name, " continues without a turn"))
		case turn != nil:
			s.events = append(s.events, fmt.Sprint(name, " has its turn, and that of the cluster"))
		default:
			s.events = append(s.events, fmt.Sprint(name, " has its turn"))
		}
	})
}
