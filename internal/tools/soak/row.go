package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// maxLimit is the longest that a row may run. Building its programs does not count.
const maxLimit = 10 * time.Minute

// kind is how a row is built and run.
type kind int

const (
	plain        kind = iota
	underRace         // with the race detector and -short, and without the tests that only rows run
	withHangs         // with a runtime in which simulated time passes while goroutines wait for a mutex
	racingServer      // against a server that has the race detector
	fuzzing           // each fuzz target in turn
	emulated          // for another platform, with -short, and without the tests that only rows run
	ciStage           // a stage of .ci/run, named by the pattern
)

// row is one job of the soak.
type row struct {
	name    string
	kind    kind
	pkg     string // directory, relative to the checkout
	pattern string // as for "go test -run"
	skip    string // as for "go test -skip"
	flags   string // of the test program
	limit   time.Duration

	env      []string // additional variables
	release  string   // commit of an earlier release, whose server is passed with -earlier
	platform platform // of an emulated row
	// The row has every parts-th of the tests that the pattern selects, from the index part on. 0 parts is all of them.
	part, parts int
}

// tests returns a pattern that selects exactly the named tests, which are given without the prefix "Test".
func tests(names ...string) string { return "^Test(" + strings.Join(names, "|") + ")$" }

// split divides a row that would exceed maxLimit.
func (r row) split(parts int) (rows []row) {
	if parts == 1 {
		return []row{r}
	}
	for i := range parts {
		one := r
		one.name, one.part, one.parts = fmt.Sprintf("%s/%d", r.name, i+1), i, parts
		rows = append(rows, one)
	}
	return rows
}

// selected returns the top-level functions of the row's package that it runs.
func (r row) selected(root string) ([]string, error) {
	names, err := testFunctions(filepath.Join(root, r.pkg))
	if err != nil {
		return nil, err
	}
	topLevel, _, _ := strings.Cut(r.pattern, "/")
	pattern, err := regexp.Compile(topLevel)
	if err != nil {
		return nil, err
	}
	skip, err := regexp.Compile(r.skip)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		skipped := r.skip != "" && skip.MatchString(name)
		return skipped || !pattern.MatchString(name)
	})
	var own []string
	for i, name := range names {
		if r.parts == 0 || i%r.parts == r.part {
			own = append(own, name)
		}
	}
	return own, nil
}

// testFunctions returns the sorted names of the tests, examples and fuzz targets in a directory.
func testFunctions(dir string) (names []string, _ error) {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	declaration := regexp.MustCompile(`\nfunc ((?:Test|Example|Fuzz)\w*)\(`)
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			if name := string(match[1]); name != "TestMain" {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
