//go:build linux

package clients

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// The checker of the memory budget runs generated clients against a server with a small one. It requires that every request
// of a well-behaved client succeeds, that the server never idles while such a request waits, and that the heap is bounded.

const (
	budgetMB = 64
	// heapOverheadMB is the live heap besides the budget: the storage engine with the settings below, the connections, one
	// overdraft, and what is allocated during a collection.
	heapOverheadMB = 160
	budgetTimeout  = 10 * time.Second
	// maxIdle is twice the time that the server gives a stalled client.
	maxIdle = 2 * budgetTimeout / 3
	// idleCPU is the share of a processor below which the server does nothing for its clients.
	idleCPU = 0.05
)

// crowd is how many clients of each kind a run has.
type crowd struct {
	uploaders, callers, mixed, subscribers, stalled int
}

// budgetRun is one run of the checker. It ends with its first violation.
type budgetRun struct {
	*cluster
	ctx  context.Context
	fail context.CancelCauseFunc

	mu       sync.Mutex // protects the fields below
	waiting  int        // requests of well-behaved clients
	finished int
}

// request makes a request that must succeed, and that depends on no other client.
func (r *budgetRun) request(name string, do func() error) {
	if r.ctx.Err() != nil {
		return
	}
	r.mu.Lock()
	r.waiting++
	r.mu.Unlock()
	r.require(name, do())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting--
	r.finished++
}

func (r *budgetRun) require(name string, err error) {
	if err != nil {
		r.fail(fmt.Errorf("%s failed: %.200v", name, err))
	}
}

// progress returns a number that grows when a request ends or a stalled client is closed.
func (r *budgetRun) progress() (events, waiting int) {
	closed := strings.Count(r.nodes[0].output(), "closing a stalled")
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.finished + closed, r.waiting
}

// watchForIdling returns when the run ends.
func (r *budgetRun) watchForIdling() {
	seen, since, cpuSince := -1, time.Now(), 0.0
	for r.ctx.Err() == nil {
		time.Sleep(200 * time.Millisecond)
		events, waiting := r.progress()
		cpu, _ := r.usage()
		busy := cpu-cpuSince > idleCPU*maxIdle.Seconds()
		if events != seen || waiting == 0 || busy {
			seen, since, cpuSince = events, time.Now(), cpu
		} else if time.Since(since) > maxIdle {
			r.fail(fmt.Errorf("the server idles while %d requests wait", waiting))
		}
	}
}

// liveHeapMB returns the most that a garbage collection has left.
func (r *budgetRun) liveHeapMB() (most int) {
	for _, match := range regexp.MustCompile(`\d+->\d+->(\d+) MB`).FindAllStringSubmatch(r.nodes[0].output(), -1) {
		live, _ := strconv.Atoi(match[1]) // the pattern has only digits
		most = max(most, live)
	}
	return most
}

// checkBudget returns the first violation, or nil.
func checkBudget(t *testing.T, server string, who crowd) error {
	t.Setenv("GODEBUG", "gctrace=1")
	r := &budgetRun{cluster: startCluster(t, server, 1, false, "--shards=6", "--memtable-mb=8", "--block-cache-mb=8", "--read-cache-mb=8",
		fmt.Sprint("--request-memory-mb=", budgetMB), fmt.Sprint("--request-timeout=", budgetTimeout))}
	r.ctx, r.fail = context.WithCancelCause(t.Context())
	wellBehaved, stalled := r.generate(who, testkit.Rand(t))
	var background, clients sync.WaitGroup
	for _, run := range append(stalled, r.watchForIdling) {
		background.Go(run)
	}
	for _, run := range wellBehaved {
		clients.Go(run)
	}
	clients.Wait()
	violation := context.Cause(r.ctx)
	r.fail(nil)
	background.Wait()
	heap := r.liveHeapMB()
	events, _ := r.progress()
	t.Logf("%d requests, %d stalled clients closed, live heap of at most %d MB", r.finished, events-r.finished, heap)
	if violation == nil && (heap == 0 || heap > budgetMB+heapOverheadMB) {
		return fmt.Errorf("the live heap reached %d MB", heap)
	}
	return violation
}

func TestBudgetServesEveryone(t *testing.T) {
	testkit.RowOnly(t)
	server := serverUnderTest(t)
	for name, who := range map[string]crowd{
		"uploads":  {uploaders: 100},
		"callers":  {callers: 60},
		"everyone": {uploaders: 30, callers: 30, mixed: 200, subscribers: 20, stalled: 36},
		// For a server with the race detector, which cannot serve the larger crowd within its request timeout.
		"few": {uploaders: 10, callers: 10, mixed: 50, subscribers: 10, stalled: 36},
	} {
		t.Run(name, func(t *testing.T) { must(t, checkBudget(t, server, who)) })
	}
}

func wantBudgetViolation(t *testing.T, server string, who crowd) {
	violation := checkBudget(t, server, who)
	starved := func(text string) bool { return violation != nil && strings.Contains(violation.Error(), text) }
	if !slices.ContainsFunc([]string{"idles", "OOM"}, starved) {
		t.Fatalf("the checker found %v", violation)
	}
	t.Log("found:", violation)
}

// Without an order and an overdraft, new input takes all memory that is freed, and complete requests wait for each other.
func TestBudgetCheckerFindsADeadlock(t *testing.T) {
	testkit.RowOnly(t)
	server := buildFaultyServer(t, "../../../../examples/memory/queue.go", "b.blocked = h.ticket", "", "if b.overdrawn == nil {", "if false {")
	wantBudgetViolation(t, server, crowd{uploaders: 100})
}

func TestBudgetCheckerFindsHeldBuffers(t *testing.T) {
	testkit.RowOnly(t)
	wantBudgetViolation(t, buildFaultyServer(t, "../blocking.go", "c.in.Trim()", ""), crowd{callers: 60})
}
