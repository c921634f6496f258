// Package cachectl implements the cachectl command. Its main function is in examples/cachectl.
package cachectl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/distributedcache/cache"
)

const (
	exitOK     = 0
	exitNo     = 1
	exitUsage  = 2
	exitFailed = 3
)

// Main runs the command line of the process, and exits the process.
func Main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends a command that waits for its input or its output
	code := run(ctx, os.Args[1:], terminal{os.LookupEnv, os.Stdin, os.Stdout, os.Stderr})
	stop()
	os.Exit(code)
}

// surviveBrokenPipe is called after a change. If the reader of the output has ended, the signal would end the process before it can
// tell the outcome.
func surviveBrokenPipe() { signal.Ignore(syscall.SIGPIPE) }

// terminal has the input and the output of a command.
type terminal struct {
	env    func(string) (string, bool)
	in     io.Reader
	out    io.Writer // results, and nothing else
	errors io.Writer // errors and progress
}

// errNo ends a command whose answer is no, after the reason was printed.
var errNo = errors.New("no")

// yesOrNo returns err, or errNo if there is none and the answer is no.
func yesOrNo(yes bool, err error) error {
	if err == nil && !yes {
		return errNo
	}
	return err
}

// usageError is a wrong command line.
type usageError struct{ message string }

func (e *usageError) Error() string { return e.message }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// run is main without the process.
func run(ctx context.Context, args []string, t terminal) int {
	c := &call{env: t.env, in: t.in, out: newOutput(t.out), errors: newOutput(t.errors), changed: new(atomic.Bool)}
	err := c.execute(ctx, args)
	if lost := c.out.close(); lost != nil && (err == nil || errors.Is(err, errNo) || err == lost) { // the only failure
		err, c.applied = lost, c.applied || c.changed.Load()
	}
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, errNo):
		return exitNo
	}
	c.printError(err)
	if _, wrong := errors.AsType[*usageError](err); wrong {
		return exitUsage
	}
	if errors.Is(err, cache.ErrNotFound) { // which is an answer
		return exitNo
	}
	return exitFailed
}
