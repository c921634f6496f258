//go:build linux

package compare

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

var (
	previousCommit  = flag.String("previous", "", "`commit` of the release to compare with")
	candidateCommit = flag.String("candidate", "", "`commit` to compare, instead of the working tree")
	nodeCount       = flag.Int("nodes", 1, "`number` of nodes on each side")
	onlyShapes      = flag.String("shapes", "", "run the shapes whose names match this regular `expression`")
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// api is a way to call the product.
type api struct {
	name    string
	program string
	start   func(t *testing.T, binary string, f family, nodes int) system
}

var (
	libraryAPI = api{"library", embeddedProgram, func(t *testing.T, binary string, _ family, nodes int) system {
		return startLibrary(t, binary, nodes)
	}}
	httpAPI = api{"http", serverProgram, func(t *testing.T, binary string, f family, nodes int) system {
		return startServers(t, binary, f, nodes, connectHTTP)
	}}
	redisAPI = api{"redis", serverProgram, func(t *testing.T, binary string, f family, nodes int) system {
		return startServers(t, binary, f, nodes, connectRedis)
	}}
)

func (a api) nameOf(f family, s shape) string { return a.name + "/" + f.name + "/" + s.name }

// plan says what to compare.
type plan struct {
	previous  string
	candidate string // empty for the working tree
	nodes     int
	shapes    string // a regular expression
}

// run returns a finding for each selected shape.
func (p plan) run(t *testing.T, through api, families []family) (findings []finding) {
	previous, candidate := build(t, p.previous, through.program), build(t, p.candidate, through.program)
	t.Setenv("GOGC", "") // as deployed, whatever the build uses
	t.Setenv("GOMEMLIMIT", "")
	selected, g := regexp.MustCompile(p.shapes), newGenerator(testkit.Rand(t))
	for _, f := range families {
		shapes := slices.DeleteFunc(slices.Clone(f.shapes), func(s shape) bool { return !selected.MatchString(through.nameOf(f, s)) })
		if len(shapes) == 0 {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			c := &comparison{generator: g, nodes: p.nodes}
			c.previous = through.start(t, previous, f, p.nodes)
			c.candidate = through.start(t, candidate, f, p.nodes)
			for _, s := range shapes {
				found := c.judge(s)
				found.shape = through.nameOf(f, s)
				t.Log(found)
				findings = append(findings, found)
			}
		})
	}
	return findings
}

func (f finding) String() string { return fmt.Sprintf("%s: %s: %s", f.shape, f.kind, f.detail) }

// report returns the lines of the report, and those of them that fail the row.
func report(previous string, findings []finding) (lines, failures []string) {
	for _, f := range findings {
		reason := reasonFor(previous, f)
		switch {
		case f.kind == same:
		case reason != "":
			lines = append(lines, fmt.Sprintf("%v (intended: %s)", f, reason))
		case f.kind == differs, f.kind == refused, f.kind == refusedByBoth:
			lines = append(lines, f.String())
			failures = append(failures, f.String())
		default:
			lines = append(lines, f.String())
		}
	}
	summary := fmt.Sprintf("%d of %d shapes differ from %s", len(lines), len(findings), previous)
	return slices.Insert(lines, 0, summary), failures
}

// compareWithPrevious prints the report in the form that internal/tools/soak keeps.
func compareWithPrevious(t *testing.T, through api, families []family) {
	if *previousCommit == "" {
		t.Skip("needs -previous: make compare names the release")
	}
	findings := plan{*previousCommit, *candidateCommit, *nodeCount, *onlyShapes}.run(t, through, families)
	lines, failures := report(*previousCommit, findings)
	for _, line := range lines {
		fmt.Println("REPORT:", line)
	}
	if len(failures) > 0 {
		t.Errorf("fix these, or add them to intentions with a reason:\n%s", strings.Join(failures, "\n"))
	}
}

func TestLibrary(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, libraryAPI, libraryFamilies())
}

func TestLibraryTransactions(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, libraryAPI, libraryTransactionFamilies())
}

func TestHTTP(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, httpAPI, httpFamilies())
}

func TestRedisCommands(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, redisAPI, redisCommandFamilies(testkit.Rand(t)))
}

func TestRedisTransactions(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, redisAPI, redisTransactionFamilies())
}

func TestRedisPublishing(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, redisAPI, redisPublishingFamilies())
}

func TestRedisWatches(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, redisAPI, redisWatchFamilies())
}

func TestRedisConnections(t *testing.T) {
	testkit.RowOnly(t)
	compareWithPrevious(t, redisAPI, redisConnectionFamilies())
}
