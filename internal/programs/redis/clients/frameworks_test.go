//go:build linux

package clients

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func needFramework(t *testing.T, probe ...string) {
	if _, err := output(probe[0], probe[1:]...); err != nil {
		need(t, fmt.Errorf("this is one of the tools for the argument \"frameworks\": %w", err))
	}
}

func TestCeleryAndLimitersSurviveAKilledServer(t *testing.T) {
	testkit.RowOnly(t)
	needFramework(t, "/usr/bin/python3", "-c", "import celery, limits")
	c := startCluster(t, buildServer(t), 3, false, "--auth")
	runThroughFailure(t, c, syscall.SIGKILL, [][]string{{"/usr/bin/python3", "-B", "testdata/frameworks/celery_client.py"}})
}

func TestFrameworks(t *testing.T) {
	testkit.RowOnly(t)
	needNodeModule(t, "bee-queue")
	needFramework(t, "ruby", "-e", "gem 'sidekiq'")
	needFramework(t, "php", "-r", "require 'Symfony/Component/Lock/autoload.php';")
	c := startCluster(t, buildServer(t), 3, false, "--auth")
	for _, line := range [][]string{
		{"sidekiq", "--concurrency", "3", "--require", "./testdata/frameworks/sidekiq_client.rb"},
		{"php", "-d", "display_errors=stderr", "testdata/frameworks/symfony.php"},
		{"node", "testdata/frameworks/queues.js"},
	} {
		t.Run(line[0], func(t *testing.T) { c.runChecks(t, line...) })
	}
}

// runChecks runs a program that checks a library by itself.
func (c *cluster) runChecks(t *testing.T, line ...string) {
	startProcess(t, c.command(line...)).wantOutput(t, "verified\n")
}

// wantOutput waits for the program to succeed, and to have printed a text.
func (p *process) wantOutput(t testing.TB, text string) {
	select {
	case <-p.ended:
	case <-time.After(timeout):
		t.Fatal("it did not end")
	}
	if !p.ProcessState.Success() || !strings.Contains(p.output(), text) {
		t.Errorf("its checks failed: %v", p.ProcessState)
	}
}

// The tests of asynq come from its module, at the version in testdata/asynq.
func TestAsynqSuite(t *testing.T) {
	testkit.RowOnly(t)
	t.Setenv("GOWORK", "off")
	_, err := output("go", "-C", "testdata/asynq", "mod", "download")
	need(t, err)
	const skipped = "TestSchedulerWhenRedisDown" // it uses no server
	// The suite flushes before each case, which takes time for each shard, and allows half a second for all cases of a test.
	c := startCluster(t, buildServer(t), 1, false, "--redis-allow-flush", "--shards=3")
	for _, pkg := range []string{"github.com/hibiken/asynq/internal/rdb", "github.com/hibiken/asynq"} {
		run := func(selection string) (string, error) {
			return output("go", "-C", "testdata/asynq", "test", "-count=1", "-v", "-vet=off", "-timeout=20m", selection, pkg, "-redis_addr", c.nodes[0].redis)
		}
		out, err := run("-skip=^" + skipped + "$")
		passed := strings.Count(out, "\n--- PASS: ")
		for range lateRepeats {
			late := lateTests(out)
			if len(late) == 0 {
				break
			}
			t.Logf("repeating %v, which found a timestamp too late", late)
			out, err = run("-run=^(" + strings.Join(late, "|") + ")$")
			passed += strings.Count(out, "\n--- PASS: ")
		}
		if t.Logf("%s: %d tests passed", pkg, passed); err != nil || passed < 100 {
			t.Errorf("%s", regexp.MustCompile(`(?m)^\s*(=== |--- PASS).*\n`).ReplaceAllString(out, ""))
		}
	}
}

// lateRepeats is how often a late test of asynq is repeated. It has to pass in the end.
const lateRepeats = 3

// lateTests returns the failed tests of asynq, provided that each reports only differences between timestamps. Those tests allow
// half a second for several calls, which a busy machine can exceed, or expect that two readings of their own clock fall in the
// same second.
func lateTests(out string) (names []string) {
	failure := regexp.MustCompile(`(?m)^--- FAIL: (\w+)`)
	difference := regexp.MustCompile(`(?m)^ +[-+][ \x{a0}]\t.*`)
	timestamp := regexp.MustCompile(`: +s"\d{4}-\d\d-\d\d [^"]*",$`)
	if !strings.Contains(out, "\nFAIL\n") { // the run has not ended normally
		return nil
	}
	for test := range strings.SplitSeq(out, "=== RUN") {
		name, lines := failure.FindStringSubmatch(test), difference.FindAllString(test, -1)
		if name == nil {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(lines), timestamp.MatchString)
		if len(lines) == 0 || !areNextSeconds(others) {
			return nil
		}
		names = append(names, name[1])
	}
	return names
}

// areNextSeconds reports whether the lines of a difference are all pairs of a wanted Unix time and the second after it.
func areNextSeconds(lines []string) bool {
	seconds := regexp.MustCompile(`^ +-.*: +(\d{10}),\n +\+.*: +(\d{10}),$`)
	for pair := range slices.Chunk(lines, 2) {
		match := seconds.FindStringSubmatch(strings.Join(pair, "\n"))
		if match == nil {
			return false
		}
		want, _ := strconv.ParseInt(match[1], 10, 64)
		if match[2] != strconv.FormatInt(want+1, 10) {
			return false
		}
	}
	return true
}

func TestOnlyLateTestsAreRepeated(t *testing.T) {
	const (
		late  = "=== RUN   TestLate\n    - \tAt: s\"2027-01-02 15:54:58.3\",\n    + \tAt: s\"2027-01-02 15:54:58.9\",\n--- FAIL: TestLate (1s)\n"
		wrong = "=== RUN   TestWrong\n    - \tSize: 1,\n    + \tSize: 2,\n--- FAIL: TestWrong (1s)\n"
		next  = "=== RUN   TestNext\n    - \t\tScore:   1798950674,\n    + \t\tScore:   1798950675,\n--- FAIL: TestNext (1s)\n"
		score = "=== RUN   TestScore\n    - \t\tScore:   1798950674,\n    + \t\tScore:   1798950673,\n--- FAIL: TestScore (1s)\n"
		other = "=== RUN   TestOther\n    no reply\n--- FAIL: TestOther (1s)\n"
	)
	for out, want := range map[string]string{
		late + "FAIL\n":         "TestLate",
		late + next + "FAIL\n":  "TestLate TestNext",
		late:                    "",
		late + wrong + "FAIL\n": "",
		late + score + "FAIL\n": "",
		late + other + "FAIL\n": "",
	} {
		if got := strings.Join(lateTests(out), " "); got != want {
			t.Errorf("got %q, want %q for:\n%s", got, want, out)
		}
	}
}
