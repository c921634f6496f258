package storage

import (
	"context"
	"io"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/base/poison"
)

// Lend wraps from as the source of a backup whose target disk may hang, so that the owner of from can take it back. That matters
// because a snapshot retains deleted data, and a running export keeps its node from closing.
//
// When ctx is canceled, a running export stops using from, even if its write is blocked, and release is called. Exports then fail with
// the error that ended returns. The caller must call done, which calls release unless that has already happened.
func Lend(ctx context.Context, from Source, release func(), ended func() error) (_ Source, done func()) {
	s := &lentSource{from: from, ctx: ctx, ended: ended, inUse: make(chan struct{}, 1)}
	release = sync.OnceFunc(release)
	takeBack := func() {
		s.inUse <- struct{}{}
		defer func() { <-s.inUse }()
		release()
	}
	stop := context.AfterFunc(ctx, takeBack)
	return s, func() { stop(); takeBack() }
}

type lentSource struct {
	from  Source
	ctx   context.Context
	ended func() error
	inUse chan struct{} // a semaphore, held while from is exporting or being released
}

// Export implements Source. It returns only after the last write to w has returned.
func (s *lentSource) Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	out := &abandonableWriter{to: w, source: s}
	defer out.wait()
	s.inUse <- struct{}{}
	defer func() { <-s.inUse }()
	if s.ctx.Err() != nil {
		return StreamInfo{}, s.ended()
	}
	return s.from.Export(ctx, shard, out)
}

// abandonableWriter runs each write in the background, and abandons it when the context of its source is canceled.
type abandonableWriter struct {
	to        io.Writer
	source    *lentSource
	piece     []byte       // a copy of the data, because the caller may reuse its buffer while an abandoned write still runs
	abandoned <-chan error // receives the result of the abandoned write; nil if there is none
}

// Write implements io.Writer.
func (w *abandonableWriter) Write(p []byte) (int, error) {
	if w.abandoned != nil {
		return 0, w.source.ended()
	}
	w.piece = append(poison.Reset(w.piece), p...)
	var n int
	written := outside.Start(func() (err error) { n, err = w.to.Write(w.piece); return err })
	select {
	case err := <-written:
		return n, err
	case <-w.source.ctx.Done():
		w.abandoned = written
		return 0, w.source.ended()
	}
}

func (w *abandonableWriter) wait() {
	if w.abandoned != nil {
		<-w.abandoned
	}
}
