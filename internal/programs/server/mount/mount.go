// Package mount checks whether the file system of a path responds. On a network share whose server is down, every system call
// blocks indefinitely, so the server runs this check before it uses a path.
package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"
)

const (
	// Patience is the time after which a file system counts as hanging.
	Patience = 5 * time.Second
	// againAfter is the age of a hanging look at which another begins: the share may have been mounted anew. The time doubles
	// with each look, which bounds the threads that wait in the kernel.
	againAfter = time.Minute
	// remindEvery is the time between two warnings of Await.
	remindEvery = time.Minute
)

// ErrHangs is the error of a path whose file system does not answer.
var ErrHangs = errors.New("the file system is not responding; check the mount and its file server")

// Path is a file or a directory, which need not exist.
type Path struct {
	name  string
	touch func(name string)

	mu       sync.Mutex    // protects the rest
	answered chan struct{} // closed when the newest look has ended
	began    time.Time     // of that look
	again    time.Duration // see againAfter
}

// At returns the Path of a name.
func At(name string) *Path {
	p := &Path{name: name, touch: touch, answered: make(chan struct{})}
	close(p.answered)
	return p
}

// touch opens a path, since NFS may answer a stat from its cache. An error is an answer too.
func touch(name string) {
	if f, err := os.Open(name); err == nil {
		_ = f.Close()
	}
}

// Check returns ErrHangs unless the file system answers. Callers share a look, and do not wait for a look that hangs already.
func (p *Path) Check() error {
	answered, began := p.look()
	select {
	case <-answered:
		return nil
	case <-time.After(Patience - time.Since(began)):
		return fmt.Errorf("%s: %w", p.name, ErrHangs)
	}
}

func (p *Path) look() (<-chan struct{}, time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.answered:
		p.again = againAfter
	default:
		if time.Since(p.began) < p.again {
			return p.answered, p.began
		}
		p.again *= 2
	}
	answered := make(chan struct{})
	p.answered, p.began = answered, time.Now()
	go func() {
		defer close(answered)
		p.touch(p.name)
	}()
	return p.answered, p.began
}

// Await waits for the file systems of paths that a start cannot do without, and names in the log the path that it waits for.
// It reports whether all have answered before ctx ended.
func Await(ctx context.Context, log *slog.Logger, names ...string) bool {
	for _, name := range names {
		p := At(name)
		p.touch = touchUnlessPipe
		if !p.await(ctx, log) {
			return false
		}
	}
	return true
}

// touchUnlessPipe leaves a pipe alone, whose writer may deliver a secret only once.
func touchUnlessPipe(name string) {
	if info, err := os.Stat(name); err == nil && info.Mode()&fs.ModeNamedPipe == 0 {
		touch(name)
	}
}

func (p *Path) await(ctx context.Context, log *slog.Logger) bool {
	for pause := Patience; ; pause = remindEvery {
		answered, _ := p.look()
		select {
		case <-answered:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(pause):
			log.Warn("startup is waiting for a file system", "file", p.name, "error", ErrHangs)
		}
	}
}
