package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	truncatePoll = 20 * time.Millisecond
	// maxReplay is how many entries a new replica may replay from the start of the log. For a longer log, a snapshot is cheaper.
	maxReplay = 1000
	// replayBytesDivisor bounds the size of those entries to RaftConfig.LogBytes / replayBytesDivisor.
	replayBytesDivisor = 256
)

// appendEmptyEntry adds a no-op entry to the log of a group. It is accepted even when disks are full.
func (l *raftLog) appendEmptyEntry(ctx context.Context, id base.GroupID) error {
	nothing := logentry.Command{Step: logentry.Step{Kind: logentry.StepDropRecords}}
	return l.proposeTo(ctx, l.group(id), &logentry.Txn{Parts: []logentry.Part{{Command: nothing}}})
}

// truncateLog ensures that a new replica gets a snapshot, if the log is long or the group has data that predates its log. Raft
// sends a snapshot only if the log no longer starts at the first entry. A replica accepts only a snapshot that is ahead of its
// own state, so the group must have applied at least one entry.
func (l *raftLog) truncateLog(ctx context.Context, g *groupLog) error {
	adopted := false
	if r := g.Replica.Load(); r != nil {
		var err error
		if adopted, err = r.Group.Adopted(); err != nil {
			return err
		}
	}
	isTruncated := func() (truncated bool, last uint64, err error) {
		first, last, err := l.engine.LogRange(g.ID)
		r := g.Replica.Load()
		return first > 1 && r != nil && r.Group.Index() > 0, last, err
	}
	truncated, last, err := isTruncated()
	short := l.cfg.LogBytes / replayBytesDivisor
	if err != nil || truncated || !adopted && last <= maxReplay && l.engine.LogBytes(g.ID) <= short {
		return err
	}
	if err := l.appendEmptyEntry(ctx, g.ID); err != nil {
		return err
	}
	if err := l.engine.CompactLog(ctx, g.ID, min(short, l.engine.LogBytes(g.ID)/2)); err != nil {
		return err
	}
	for {
		if truncated, _, err := isTruncated(); err != nil || truncated {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: the log of group %d was not truncated in time", base.ErrUnavailable, g.ID)
		case <-time.After(truncatePoll):
		}
	}
}
