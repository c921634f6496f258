// Package childprocess starts the current executable again, as a child process that serves calls from its parent.
//
// Calls use JSON-RPC over the child's stdin and stdout. The child exits when its stdin is closed, which happens when the parent
// closes the child, and also when the parent exits or is killed.
package childprocess

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"time"
)

// Question is a question as it is sent to a process.
type Question[Q any] struct {
	TimeoutMs int64 // 0: none
	Body      Q
}

// Process is a process that answers a question of type Q with an A.
type Process[Q, A any] struct {
	cmd    *exec.Cmd
	client *rpc.Client
	ended  chan struct{}
}

const (
	// stdoutDelay is the time that is left to read the last answers when the process has ended.
	stdoutDelay = 10 * time.Second
	// endTimeout is the time that a process has to end by itself. Most parents are less patient.
	endTimeout = 2 * time.Minute
)

// Start runs the present program again, which must call Main with the same name. The process has the configuration as JSON. A
// command such as ip netns exec NAME, if there is one, runs the program as its last arguments.
func Start[Q, A any](name string, config any, stderr io.Writer, within ...string) (*Process[Q, A], error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	words := slices.Concat(within, []string{program, name, string(text)})
	cmd := exec.Command(words[0], words[1:]...)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	answers, stdout := io.Pipe()
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay, cmd.SysProcAttr = stdout, stderr, stdoutDelay, ownProcessGroup()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process[Q, A]{cmd: cmd, ended: make(chan struct{})}
	p.client = jsonrpc.NewClient(connection{answers, stdin})
	go func() {
		defer close(p.ended)
		_ = cmd.Wait() // ProcessState has the exit status
		_ = stdout.Close()
	}()
	return p, nil
}

// Ask sends a question and waits for the answer, until ctx or the process ends. Any number of questions may be open. An error
// of the process itself is an rpc.ServerError. After any other error the process may have acted on the question, or may still do
// so, so the caller must not change what the question refers to.
func (p *Process[Q, A]) Ask(ctx context.Context, question Q) (none A, err error) {
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	q := Question[Q]{Body: question}
	if deadline, ok := ctx.Deadline(); ok {
		q.TimeoutMs = max(time.Until(deadline).Milliseconds(), 1)
	}
	var answer A
	done := make(chan *rpc.Call, 1)
	go p.client.Go("Process.Answer", q, &answer, done) // which waits while stdin of a suspended process is full
	select {
	case call := <-done:
		return answer, call.Error
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// PID returns the id of the process.
func (p *Process[Q, A]) PID() int { return p.cmd.Process.Pid }

// Kill ends the process without a chance to do anything about it.
func (p *Process[Q, A]) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.ended
}

// Close has the process end by itself, and kills it after a timeout, which is an error. So is another exit status than 0.
func (p *Process[Q, A]) Close(timeout time.Duration) error {
	_ = p.client.Close() // closes stdin
	select {
	case <-p.ended:
	case <-time.After(timeout):
		p.Kill()
		return fmt.Errorf("the process did not end within %v", timeout)
	}
	if code := p.cmd.ProcessState.ExitCode(); code != 0 {
		return fmt.Errorf("the process ended with %d", code)
	}
	return nil
}

// Main has to be called first in the main function, or the TestMain, of a program that calls Start. In a process that Start has
// started under the name it calls run, which calls Serve, and exits.
func Main[C any](name string, run func(config C) error) {
	if len(os.Args) != 3 || os.Args[1] != name {
		return
	}
	signal.Ignore(os.Interrupt) // Ctrl-C is for the parent, which then closes stdin
	var config C
	err := json.Unmarshal([]byte(os.Args[2]), &config)
	if err == nil {
		err = run(config)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Serve answers questions on stdin until there are no more, and returns when all are answered. The context of a question
// ends with that of the caller, and when no more questions can come. From then on the process has two minutes to end.
func Serve[Q, A any](answer func(context.Context, Q) (A, error)) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	context.AfterFunc(ctx, func() {
		time.Sleep(endTimeout)
		os.Exit(1)
	})
	server := rpc.NewServer()
	if err := server.RegisterName("Process", &service[Q, A]{ctx, answer}); err != nil {
		panic(err) // the method below is one that can be called
	}
	server.ServeCodec(codec{jsonrpc.NewServerCodec(connection{os.Stdin, os.Stdout}), cancel})
}

// connection is one with a process, or with its parent.
type connection struct {
	io.Reader
	io.WriteCloser
}

// codec ends the context of all questions when the parent is gone.
type codec struct {
	rpc.ServerCodec
	gone func()
}

// ReadRequestHeader implements rpc.ServerCodec.
func (c codec) ReadRequestHeader(r *rpc.Request) error {
	err := c.ServerCodec.ReadRequestHeader(r)
	if err != nil {
		c.gone()
	}
	return err
}

// service has the method that the parent calls.
type service[Q, A any] struct {
	ctx    context.Context // ends when the parent is gone
	answer func(context.Context, Q) (A, error)
}

// Answer answers a question.
func (s *service[Q, A]) Answer(q Question[Q], answer *any) (err error) {
	ctx, cancel := s.ctx, func() {}
	if q.TimeoutMs > 0 {
		ctx, cancel = context.WithTimeout(ctx, time.Duration(q.TimeoutMs)*time.Millisecond)
	}
	defer cancel()
	*answer, err = s.answer(ctx, q.Body)
	return err
}

// FreeAddrs returns loopback addresses with free ports. They are below the ports that systems give to outgoing connections, so
// that none of these takes one while a process is down.
func FreeAddrs(n int) (addrs []string, err error) {
	const lowest, ports, tries = 20_000, 12_000, 1000
	for range tries {
		if len(addrs) == n {
			return addrs, nil
		}
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(lowest+rand.N(ports))))
		if err == nil {
			defer l.Close() // when all are found, so that they differ
			addrs = append(addrs, l.Addr().String())
		}
	}
	return nil, errors.New("found no free ports on 127.0.0.1")
}
