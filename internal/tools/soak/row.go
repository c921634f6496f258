package main

import (
	"strings"
	"time"
)

// timeLimit ends a row that hangs. Building its programs does not count.
const timeLimit = 20 * time.Minute

// kind is how a row is built and run.
type kind int

const (
	plain        kind = iota
	withHangs         // with a runtime in which simulated time passes while goroutines wait for a mutex
	racingServer      // against a server that has the race detector
	emulated          // for arm64, with -short, and without the long tests
)

// row is one job of the soak.
type row struct {
	name    string
	part    string // of the campaigns; make release runs each part as a target
	kind    kind
	pkg     string // directory, relative to the checkout
	pattern string // as for "go test -run"
	skip    string // as for "go test -skip"
	flags   string // of the test program

	earlier, oldest string // commits of releases, whose servers are passed with the flags of these names
}

// tests returns a pattern that selects exactly the named tests, which are given without the prefix "Test".
func tests(names ...string) string { return "^Test(" + strings.Join(names, "|") + ")$" }
