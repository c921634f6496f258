package storage

import (
	"context"
	"io"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/base/poison"
)

// Lend returns from as the source of a backup whose disk may hang. When ctx ends, a running export leaves from and release is called,
// whatever the backup waits for: a snapshot keeps deleted data, and an export keeps its node from closing. Exports then fail with the
// error of ended. done has to be called; it calls release unless that has happened.
func Lend(ctx context.Context, from Source, release func(), ended func() error) (_ Source, done func()) {
	s := &lentSource{from: from, ctx: ctx, ended: ended, turn: make(chan struct{}, 1)}
	release = sync.OnceFunc(release)
	takeBack := func() {
		s.turn <- struct{}{}
		defer func() { <-s.turn }()
		release()
	}
	stop := context.AfterFunc(ctx, takeBack)
	return s, func() { stop(); takeBack() }
}

type lentSource struct {
	from  Source
	ctx   context.Context
	ended func() error
	turn  chan struct{} // full while from exports, or is released
}

// Export implements Source. It returns only when w is not in use any more.
func (s *lentSource) Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	out := &leavingWriter{to: w, source: s}
	defer out.wait()
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if s.ctx.Err() != nil {
		return StreamInfo{}, s.ended()
	}
	return s.from.Export(ctx, shard, out)
}

// leavingWriter stops waiting for a write when the context of its source ends.
type leavingWriter struct {
	to     io.Writer
	source *lentSource
	piece  []byte       // a copy, as the caller of Write may reuse its own
	left   <-chan error // of the write that was left behind, or nil
}

// Write implements io.Writer.
func (w *leavingWriter) Write(p []byte) (int, error) {
	if w.left != nil {
		return 0, w.source.ended()
	}
	w.piece = append(poison.Reset(w.piece), p...)
	var n int
	written := outside.Start(func() (err error) { n, err = w.to.Write(w.piece); return err })
	select {
	case err := <-written:
		return n, err
	case <-w.source.ctx.Done():
		w.left = written
		return 0, w.source.ended()
	}
}

func (w *leavingWriter) wait() {
	if w.left != nil {
		<-w.left
	}
}
