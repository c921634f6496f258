package raftnode

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

// FoundLogMark returns the mark that the raft log had when it was opened, or 0 if it had none. See MarkLog.
func (n *Node) FoundLogMark() uint64 { return n.logs.MarkAtOpen() }

// MarkLog durably stores a mark in the raft log. A mark is an increasing number that the caller also stores elsewhere, so that it can
// detect at the next start that the log was replaced by an older copy. If ctx is done first, the write continues in the background,
// and further calls fail until it has finished, because a late write must not overwrite a newer mark.
func (n *Node) MarkLog(ctx context.Context, mark uint64) error {
	if n.marking.Swap(true) {
		return fmt.Errorf("%w: an earlier mark of the raft log is still waiting for the disk", base.ErrUnavailable)
	}
	done := make(chan error, 1)
	n.calls.Go(func() {
		err := n.logs.SetMark(mark)
		n.marking.Store(false)
		done <- err
	})
	select {
	case err := <-done:
		return err
	case <-n.fence.Tripped():
		return n.Failed()
	case <-ctx.Done():
		return base.ContextEndedError(ctx)
	}
}
