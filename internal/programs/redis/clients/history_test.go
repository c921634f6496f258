//go:build linux

package clients

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/internal/test/testkit"
)

var (
	historyFamilies = flag.Int("families", 30, "families of keys in each concurrent Redis history")
	historySize     = flag.Int("servers", 3, "servers in the cluster of concurrent Redis histories")
	checkedServer   = flag.String("server", "", "run the checkers against this server program instead of a new build")
)

const (
	// Each team of maxClients connections works on one family of keys, and takes the next after familySteps.
	teams       = 3
	familySteps = 150
	// maxPipeline bounds the steps that a client sends before it reads.
	maxPipeline = 3
	// exposedClients of each team keep working during a kill. Each leaves steps with an unknown outcome, and the
	// search takes exponential time in their number.
	exposedClients = 3
	// manyShards gives a standalone server the shards of a cluster. The held watches are sized to widen the ranges of that many.
	manyShards = "--shards=30"
)

// largeValue is what slow readers leave in their sockets.
var largeValue = newValueID(0, 1<<20)

// dial connects from its own loopback address, as another machine would.
func (c *cluster) dial(server, machine int) (redis.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+machine))}}
	return redis.Dial("tcp", c.nodes[server%len(c.nodes)].redis, redis.DialNetDial(dialer.Dial), redis.DialPassword(c.token),
		redis.DialReadTimeout(timeout), redis.DialWriteTimeout(timeout))
}

func send(conn redis.Conn, words ...string) {
	_ = conn.Send(words[0], redis.Args{}.AddFlat(words[1:])...) // Receive reports a failure
}

// history is the steps of concurrent clients, by family.
type history struct {
	*cluster
	faults bool // errors are expected

	clock     atomic.Int64
	lastValue atomic.Int64
	steps     [teams]atomic.Int64

	shelter sync.RWMutex // held for reading by the other clients while they work, and for writing during a kill
	kills   int

	mu         sync.Mutex
	operations map[int][]porcupine.Operation
	published  map[string]publication // by the ID of the message
	heard      [][]string             // IDs of messages, by connection of a subscriber
	violations []string
	unknowns   int
}

func (h *history) violation(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.violations = append(h.violations, fmt.Sprintf(format, args...))
}

// plainWord matches the strings in replies that are not values: keys, fields, numbers and the IDs of entries.
var plainWord = regexp.MustCompile(`^(k\d+:\w+|f\d|\d+|1-\d+)$`)

var idFromClock = regexp.MustCompile(`^\d{13}-\d+$`)

// describe returns a reply as the model writes it.
func (h *history) describe(reply any) string {
	switch reply := reply.(type) {
	case nil:
		return "nil"
	case []any:
		words := make([]string, len(reply))
		for i, item := range reply {
			words[i] = h.describe(item)
		}
		return list(words)
	case []byte:
		if id, intact := idOf(string(reply)); intact {
			return id
		}
		if idFromClock.Match(reply) {
			return clockID
		}
		if !plainWord.Match(reply) {
			h.violation("a reply has bytes that nobody stored: %.60q", reply)
		}
		return string(reply)
	}
	return fmt.Sprint(reply)
}

// historyClient is one connection. It moves to the next server after a failure.
type historyClient struct {
	*history
	generator
	team    int
	number  int // within its team
	server  int
	conn    redis.Conn
	applied map[int]int // steps with a reply, by family

	killsSeen int
}

func (c *historyClient) run(ctx context.Context) {
	defer c.disconnect()
	for ctx.Err() == nil {
		err := c.work()
		if err == nil {
			continue
		}
		if !c.faults {
			c.violation("a healthy server failed: %v", err)
			return
		}
		c.disconnect()
		c.server++
		time.Sleep(20 * time.Millisecond)
	}
}

func (c *historyClient) disconnect() {
	if c.conn != nil {
		_ = c.conn.Close() // it may be broken
		c.conn = nil
	}
}

// work connects if necessary, and sends a few pipelines.
func (c *historyClient) work() (err error) {
	if c.number >= exposedClients {
		c.shelter.RLock()
		defer c.shelter.RUnlock()
		if c.killsSeen != c.kills {
			c.killsSeen = c.kills
			c.disconnect()
		}
	}
	if c.conn == nil {
		if c.conn, err = c.dial(c.server, c.team*maxClients+c.number); err != nil {
			return err
		}
	}
	family := int(c.steps[c.team].Load()/familySteps)*teams + c.team
	for _, steps := range c.pipelines(family) {
		c.steps[c.team].Add(int64(len(steps)))
		if err := c.exchange(family, steps); err != nil {
			return err
		}
	}
	return nil
}

// exchange sends steps as a pipeline and records their replies.
func (c *historyClient) exchange(family int, steps []step) (broken error) {
	slow, began := c.rand.IntN(30) == 0, c.clock.Add(1)
	if slow {
		send(c.conn, "GET", "large")
	}
	for _, s := range steps {
		for _, request := range s.requests() {
			send(c.conn, request...)
		}
	}
	_ = c.conn.Flush() // Receive reports a failure
	if slow {
		time.Sleep(30 * time.Millisecond)
		if reply, err := c.conn.Receive(); err == nil && c.describe(reply) != largeValue {
			c.violation("a slow reader got another value")
		}
	}
	for _, s := range steps {
		var reply any
		var err error
		for range s.requests() {
			reply, err = c.conn.Receive()
		}
		c.record(family, s, began, reply, err)
		if s.commands[0][0] == "WATCH" && err != nil {
			return err // the EXEC would abort
		}
	}
	return c.conn.Err()
}

// notApplied matches the errors that promise that a step had no effect.
var notApplied = regexp.MustCompile(`^(TRYAGAIN|CLUSTERDOWN|LOADING) `)

func (c *historyClient) record(family int, s step, began int64, reply any, err error) {
	refusal, refused := errors.AsType[redis.Error](err)
	if refused && !notApplied.MatchString(string(refusal)) && !strings.HasPrefix(string(refusal), "INDETERMINATE ") {
		c.violation("%v failed: %v", s.commands, err)
	} else if refused && !c.faults && !strings.HasPrefix(string(refusal), "TRYAGAIN ") {
		c.violation("%v failed on a healthy server: %v", s.commands, err)
	}
	op := porcupine.Operation{ClientId: c.number, Call: began, Return: math.MaxInt64, Output: unknown}
	switch {
	case err == nil:
		c.notePublication(s, reply)
		c.applied[family]++
		s.client, s.sequence = c.number, c.applied[family]
		op.Output, op.Return = c.describe(reply), c.clock.Add(1)
	case notApplied.MatchString(string(refusal)) || !s.writes():
		return
	}
	op.Input = s
	c.mu.Lock()
	defer c.mu.Unlock()
	c.operations[family] = append(c.operations[family], op)
	if err != nil {
		c.unknowns++
	}
}

func (h *history) progress() (families int, violated bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.operations) - holders, len(h.violations) > 0
}

// recordHistory runs the clients. With kills, it kills and restarts a server once for every ten families.
func recordHistory(t *testing.T, c *cluster, kills bool) *history {
	h := &history{cluster: c, faults: kills, operations: map[int][]porcupine.Operation{}, published: map[string]publication{}}
	conn, err := c.dial(0, 0)
	must(t, err)
	_, err = conn.Do("SET", "large", valueOf(largeValue))
	must(t, errors.Join(err, conn.Close()))

	seed := testkit.Rand(t)
	clients := make([]*historyClient, teams*maxClients)
	for i := range clients {
		clients[i] = &historyClient{history: h, team: i / maxClients, number: i % maxClients, applied: map[int]int{}}
		clients[i].generator = generator{testkit.Fork(seed), func() int64 { return h.lastValue.Add(1) }}
		if clients[i].team > 0 { // the first team shares a server, as in Sentinel mode
			clients[i].server = i
		}
	}
	unsubscribe := h.subscribe(t)
	held := h.holdWatches(t, seed, 0)
	h.runClients(t, clients, seed)
	unsubscribe()
	for family := range maps.Clone(h.operations) { // so that the last writes are checked too
		if family < 0 {
			continue
		}
		reader := clients[family%teams*maxClients]
		reader.conn, err = c.dial(family, 0)
		must(t, err)
		must(t, reader.exchange(family, []step{reader.readAll(family)}))
		reader.disconnect()
	}
	held = append(held, h.holdWatches(t, seed, 1)...)
	time.Sleep(*holdTime)
	for _, w := range held {
		w.end()
	}
	return h
}

func (h *history) runClients(t *testing.T, clients []*historyClient, r *rand.Rand) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for _, client := range clients {
		running.Go(func() { client.run(ctx) })
	}
	for families, violated := 0, false; ; {
		want := families + 10
		testkit.Eventually(t, timeout, "progress", func() bool {
			families, violated = h.progress()
			return violated || families >= want
		})
		if violated || families >= *historyFamilies {
			return
		}
		if h.faults {
			h.restart(pick(r, h.nodes))
		}
	}
}

// restart kills a server and starts it again.
func (h *history) restart(n *node) {
	h.shelter.Lock()
	h.kills++
	n.stop(syscall.SIGKILL)
	h.shelter.Unlock()
	n.process = startProcess(h.t, n.again())
	testkit.Eventually(h.t, timeout, "a restarted server", func() bool { return h.ask(n.redis, "SET ready 1") == "+OK" })
}

// check returns what is wrong with the history.
func (h *history) check(t *testing.T) (violations []string) {
	total, undecided, began := 0, 0, testkit.CPUTime()
	violations = slices.Concat(h.violations, h.checkMessages())
	for family, operations := range h.operations {
		total += len(operations)
		switch checkFamily(operations) {
		case porcupine.Illegal:
			violations = append(violations, fmt.Sprintf("family %d is not linearizable:\n%s", family, describeOperations(operations)))
		case porcupine.Unknown: // many steps with an unknown outcome can make the search too long
			undecided++
		}
	}
	t.Logf("the check took %v of CPU time", testkit.CPUTime()-began)
	t.Logf("%d operations in %d families; %d outcomes were unknown, and %d families too hard to check", total, len(h.operations), h.unknowns, undecided)
	if undecided > len(h.operations)/10 {
		violations = append(violations, "too few families were checked")
	}
	return violations
}

// checkFamily gives up after an amount of CPU time, so that its result does not depend on the load of the machine.
func checkFamily(operations []porcupine.Operation) porcupine.CheckResult {
	const maxCPU, stepsPerCheck = 15 * time.Second, 1024
	model, began := redisModel(), testkit.CPUTime()
	step, steps, exhausted := model.Step, 0, false
	model.StepContext = nil
	model.Step = func(state, input, output any) (bool, any) {
		steps++
		if steps%stepsPerCheck == 0 {
			exhausted = testkit.CPUTime()-began > maxCPU
		}
		if exhausted {
			return false, state
		}
		return step(state, input, output)
	}
	switch {
	case porcupine.CheckOperations(model, operations):
		return porcupine.Ok
	case exhausted:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}

func describeOperations(operations []porcupine.Operation) string {
	var lines strings.Builder
	for _, op := range operations {
		s := op.Input.(step)
		fmt.Fprintf(&lines, "%d-%d client %d: %s %.300s, watch %d => %.300s\n", op.Call, op.Return, op.ClientId, s.atomic, fmt.Sprint(s.commands), s.watch, op.Output)
	}
	return lines.String()
}

func TestConcurrentHistoriesAreLinearizable(t *testing.T) {
	testkit.CITier(t)
	server := serverUnderTest(t)
	for _, size := range []int{1, *historySize} {
		for _, hard := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d servers, audit log and kills %t", size, hard), func(t *testing.T) {
				var flags []string
				if hard {
					flags = []string{"--auth", "--audit-dir", t.TempDir(), manyShards}
				}
				c := startCluster(t, server, size, false, flags...)
				if violations := recordHistory(t, c, hard).check(t); len(violations) > 0 {
					t.Errorf("%d violations, the first: %s\nthe last: %.200s", len(violations), violations[0], violations[len(violations)-1])
				}
			})
		}
	}
}

func serverUnderTest(t *testing.T) string {
	if *checkedServer != "" {
		return *checkedServer
	}
	return buildServer(t)
}

// buildFaultyServer builds the server with texts in one of its files replaced. They come in pairs.
func buildFaultyServer(t *testing.T, file string, rightAndWrong ...string) string {
	original, err := filepath.Abs(file)
	must(t, err)
	source, err := os.ReadFile(original)
	must(t, err)
	changed := string(source)
	for pair := range slices.Chunk(rightAndWrong, 2) {
		if !strings.Contains(changed, pair[0]) {
			t.Fatalf("%s no longer has %q", original, pair[0])
		}
		changed = strings.Replace(changed, pair[0], pair[1], 1)
	}
	dir := t.TempDir()
	faulty, overlay, server := filepath.Join(dir, "faulty.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "server")
	must(t, os.WriteFile(faulty, []byte(changed), 0o600))
	must(t, os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, original, faulty), 0o600))
	_, err = output("go", slices.Concat([]string{"build", "-C", root}, testkit.BuildFlags(), []string{"-overlay", overlay, "-o", server, "./examples/server"})...)
	must(t, err)
	return server
}

// wantViolation fails unless the history of a server has a violation with some text.
func wantViolation(t *testing.T, server, text string) {
	violations := recordHistory(t, startCluster(t, server, 1, false, manyShards), false).check(t)
	at := slices.IndexFunc(violations, func(v string) bool { return strings.Contains(v, text) })
	if at < 0 {
		t.Fatalf("none of %d violations says %q", len(violations), text)
	}
	t.Logf("found: %.200s", violations[at])
}

// A collection that keeps the slices of its caller lets a pop reply from the buffer of another connection.
func TestHistoryCheckerFindsASharedBuffer(t *testing.T) {
	testkit.RowOnly(t)
	wantViolation(t, buildFaultyServer(t, "../collection/pager.go", "e.Value = bytes.Clone(e.Value)", ""), "")
}

// Without the history, WATCH misses what has come and gone.
func TestHistoryCheckerFindsAMissedWrite(t *testing.T) {
	testkit.RowOnly(t)
	wantViolation(t, buildFaultyServer(t, "../watch.go", "t.writtenSince(marks)", "marks == nil"), "is not linearizable")
}

// A publisher that does not hold its keys can be overtaken between its commit and its messages. Every other one pauses there, so
// that this does not depend on the scheduler.
func TestHistoryCheckerFindsMessagesOutOfOrder(t *testing.T) {
	testkit.RowOnly(t)
	const send = "t.sendMessages()"
	const pause = "if len(t.published) > 0 && c.s.order.sent.Add(1)%2 == 0 { time.Sleep(200 * time.Millisecond) }\n"
	wantViolation(t, buildFaultyServer(t, "../pipeline.go", "order.secure(t)", "error(nil)", send, pause+send), "arrived after")
}

// A stream that is taken for absent once it is empty forgets its last ID.
func TestHistoryCheckerFindsAForgottenStream(t *testing.T) {
	testkit.RowOnly(t)
	wantViolation(t, buildFaultyServer(t, "../collection/collection.go", "c.length > 0 || c.created", "c.length > 0"), "is not linearizable")
}

func TestModelRejectsWrongHistories(t *testing.T) {
	// A line is "call return client commands => reply". Commands are separated by commas.
	for history, want := range map[string]bool{
		"1 2 0 LPUSH q a => 1; 3 6 1 RPOP q => a; 4 5 2 RPOP q => nil":                       true,
		"1 2 0 LPUSH q a => 1; 3 6 1 RPOP q => a; 4 5 2 RPOP q => a":                         false, // delivered twice
		"1 2 0 LPUSH q a => 1; 3 4 1 RPOP q => nil":                                          false, // lost
		"1 99 0 LPUSH q a => ?; 3 4 1 RPOP q => nil; 5 6 1 RPOP q => a":                      true,
		"1 2 0 SET s a => OK; 1 3 0 SET s b => OK; 4 5 1 GET s => a":                         false, // a pipeline out of order
		"1 4 0 LPUSH high a,LPUSH low b => [1 1]; 2 3 1 BRPOP high low 0 => [low b]":         false, // against the priority
		"1 2 0 WATCH k => OK; 3 4 1 SET k a,DEL k => [OK 1]; 5 6 0 GET k,GET k => nil":       true,
		"1 2 0 WATCH k => OK; 3 4 1 SET k a,DEL k => [OK 1]; 5 6 0 GET k,GET k => [nil nil]": false, // a missed write
		"1 2 0 WATCH k => OK; 3 4 1 SET other a => OK; 5 6 0 GET k,GET k => nil":             false, // an abort without a reason
		"1 2 0 XADD x 1-* f a,XDEL x 1-0 => [1-0 1]; 3 4 1 XADD x 1-* f b => 1-1":            true,
		"1 2 0 XADD x 1-* f a,XDEL x 1-0 => [1-0 1]; 3 4 1 XADD x 1-* f b => 1-0":            false, // an ID used twice
		"1 2 0 XADD x * f a => clock; 3 4 1 XREAD BLOCK 50 STREAMS x 0 => nil":               false, // a missed entry
		"1 2 0 SADD s a,SADD s b => [1 1]; 3 99 1 SPOP s => ?; 4 5 2 SMEMBERS s => [a]":      true,
	} {
		var operations []porcupine.Operation
		applied, watches := map[int]int{}, map[int]int64{}
		for line := range strings.SplitSeq(history, "; ") {
			var op porcupine.Operation
			_, err := fmt.Sscan(line, &op.Call, &op.Return, &op.ClientId)
			must(t, err)
			commands, reply, _ := strings.Cut(strings.SplitN(line, " ", 4)[3], " => ")
			applied[op.ClientId]++
			s := step{client: op.ClientId, sequence: applied[op.ClientId]}
			for command := range strings.SplitSeq(commands, ",") {
				s.commands = append(s.commands, strings.Fields(command))
			}
			if s.commands[0][0] == "WATCH" {
				watches[op.ClientId] = op.Call
			}
			s.watch = watches[op.ClientId]
			if len(s.commands) > 1 {
				s.atomic = "multi"
			}
			op.Input, op.Output = s, reply
			operations = append(operations, op)
		}
		if got := porcupine.CheckOperations(redisModel(), operations); got != want {
			t.Errorf("%s: linearizable is %t", history, got)
		}
	}
}
