package storage

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/distributedcache/cache/internal/base"
)

// reusingSource writes one piece, and then overwrites its buffer.
type reusingSource struct{}

func (reusingSource) Export(_ context.Context, _ base.ShardID, w io.Writer) (StreamInfo, error) {
	piece := []byte("piece")
	defer clear(piece)
	_, err := w.Write(piece)
	return StreamInfo{}, err
}

func TestLentSourceIsReleasedBesideAHangingWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var releases atomic.Int32
		ctx, cancel := context.WithCancel(t.Context())
		from, done := Lend(ctx, reusingSource{}, func() { releases.Add(1) }, ctx.Err)
		disk, file := io.Pipe()
		go func() {
			_, err := from.Export(ctx, 0, file)
			file.CloseWithError(err)
		}()
		synctest.Wait()
		cancel()
		if synctest.Wait(); releases.Load() != 1 {
			t.Error("the source is kept")
		}
		if got, err := io.ReadAll(disk); string(got) != "piece" || !errors.Is(err, context.Canceled) {
			t.Errorf("the disk got %q: %v", got, err)
		}
		_, err := from.Export(t.Context(), 1, io.Discard)
		if done(); err == nil || releases.Load() != 1 {
			t.Errorf("%d releases; the next export: %v", releases.Load(), err)
		}
	})
}
