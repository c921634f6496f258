//go:build unix

package childprocess

import (
	"context"
	"errors"
	"io"
	"net/rpc"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestMain makes the test binary a process that waits as long as it is asked to, one that counts bytes, or one with a child.
// Time is real, as the processes are.
func TestMain(m *testing.M) {
	Main("waiter", func(greeting string) error {
		if greeting == "" {
			return errors.New("no greeting")
		}
		Serve(func(ctx context.Context, wait time.Duration) (string, error) {
			select {
			case <-time.After(wait):
				return greeting + wait.String(), nil
			case <-ctx.Done():
				return "", ctx.Err()
			}
		})
		return nil
	})
	Main("counter", func(any) error {
		Serve(func(_ context.Context, text string) (int, error) { return len(text), nil })
		return nil
	})
	Main("parent", runParent)
	testkit.VerifyNoLeaks(m)
}

func startWaiter(t *testing.T, greeting string, stderr io.Writer) *Process[time.Duration, string] {
	t.Helper()
	p, err := Start[time.Duration, string]("waiter", greeting, stderr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// askForever asks a question whose answer takes an hour, and leaves the process some time to get it.
func askForever(ctx context.Context, t *testing.T, p *Process[time.Duration, string]) <-chan error {
	t.Helper()
	ended := make(chan error, 1)
	go func() {
		_, err := p.Ask(ctx, time.Hour)
		ended <- err
	}()
	if _, err := p.Ask(ctx, time.Millisecond); err != nil {
		t.Fatal(err)
	}
	return ended
}

func TestProcess(t *testing.T) {
	ctx := testkit.Context(t)
	p := startWaiter(t, "after ", os.Stderr)
	if got, err := p.Ask(ctx, time.Millisecond); got != "after 1ms" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if p.PID() == os.Getpid() {
		t.Error("it is this process")
	}
	late := askForever(ctx, t, p)
	if err := p.Close(time.Minute); err != nil {
		t.Errorf("close: %v", err)
	}
	if err := <-late; err == nil {
		t.Error("an answer before an hour has passed")
	}
	if _, err := p.Ask(ctx, 0); !errors.Is(err, rpc.ErrShutdown) {
		t.Errorf("after the end: %v", err)
	}
}

// A caller whose process was killed does not take that for a refusal by the process.
func TestKill(t *testing.T) {
	ctx := testkit.Context(t)
	p := startWaiter(t, "after ", os.Stderr)
	lost := askForever(ctx, t, p)
	p.Kill()
	if err := <-lost; err == nil || errors.As(err, new(rpc.ServerError)) {
		t.Errorf("the answer of a process that was killed: %T %v", err, err)
	}
	if err := p.Close(time.Minute); err == nil {
		t.Error("a process that was killed has ended well")
	}
}

// A process that fails says why.
func TestRunFails(t *testing.T) {
	var stderr strings.Builder
	p := startWaiter(t, "", &stderr)
	if err := p.Close(time.Minute); err == nil || !strings.Contains(stderr.String(), "no greeting") {
		t.Errorf("%v: %q", err, stderr.String())
	}
}

func TestFreeAddrs(t *testing.T) {
	addrs, err := FreeAddrs(3)
	if err != nil || len(addrs) != 3 || addrs[0] == addrs[1] || addrs[1] == addrs[2] {
		t.Errorf("%v: %v", addrs, err)
	}
}

// A suspended process answers when it is resumed. No caller waits for it beyond its deadline, however much is asked.
func TestSuspend(t *testing.T) {
	ctx := testkit.Context(t)
	p, err := Start[string, int]("counter", nil, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	if err := p.Suspend(); err != nil {
		t.Fatal(err)
	}
	question := strings.Repeat("x", 1<<20) // a pipe holds less
	var callers sync.WaitGroup
	for range 3 {
		callers.Go(func() {
			short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			defer cancel()
			if _, err := p.Ask(short, question); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a suspended process: %v", err)
			}
		})
	}
	callers.Wait()
	if err := p.Resume(); err != nil {
		t.Fatal(err)
	}
	if n, err := p.Ask(ctx, question); n != len(question) || err != nil {
		t.Errorf("%d, %v", n, err)
	}
}

// runParent is a process with a child, which may be suspended.
func runParent(suspend bool) error {
	child, err := Start[time.Duration, string]("waiter", "after ", os.Stderr)
	if err == nil {
		_, err = child.Ask(context.Background(), 0)
	}
	if err == nil && suspend {
		err = child.Suspend()
		_, _ = syscall.Wait4(child.PID(), nil, syscall.WUNTRACED, nil) // until all its threads have stopped
	}
	Serve(func(context.Context, bool) (bool, error) { return true, err })
	return err
}

// A child ends with its parent, even if the parent is killed and the child suspended.
func TestChildEndsWithItsParent(t *testing.T) {
	for _, suspended := range []bool{false, true} {
		left, stderr, err := os.Pipe() // which ends when no process has stderr any more
		if err != nil {
			t.Fatal(err)
		}
		defer left.Close()
		p, err := Start[bool, bool]("parent", suspended, stderr)
		_ = stderr.Close()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.Ask(testkit.Context(t), true); err != nil {
			t.Error(err)
		}
		p.Kill()
		if err := left.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadAll(left); err != nil {
			t.Errorf("the child lives, suspended %t: %v", suspended, err)
		}
	}
}
