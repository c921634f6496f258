package replication

import (
	"slices"

	"github.com/distributedcache/cache/storage"
)

const (
	// sweepLateAfter is how long after their expiry time keys may be removed before the sweep counts as late.
	sweepLateAfter = 2 * sweepInterval
	// A late sweep removes lateSweepLimit entries per command, plus twice what writers have added since its previous command.
	lateSweepLimit = 4 * sweepLimit
	// maxSweepLimit is half of the entries that the command format allows. maxSweepBytes bounds the total key size of a command
	// with more than sweepLimit entries.
	maxSweepLimit, maxSweepBytes = 1 << 15, 1 << 20
)

// sweepPace sizes the sweep commands of one shard. A command waits in the same log as the writes, so commands of a fixed size
// would fall behind writers that have more keys in flight. The size therefore grows with the write rate, which keeps pace with
// any number of writers. A large backlog without writers is still removed in short commands.
type sweepPace struct {
	written int64             // Space.ExpiriesWritten at the previous command
	late    bool              // the previous command ended with a key that was overdue
	page    []storage.Expired // the entries of the previous command; nil once the sweep has caught up
}

// limit returns how many entries the next command may remove.
func (p *sweepPace) limit(written int64) int {
	added := written - p.written
	p.written = written
	if !p.late {
		return sweepLimit
	}
	fitting := maxSweepBytes / max(p.page[0].Key.Bytes(), 1) // avoids reading long keys that fitSweep would discard
	return max(int(min(lateSweepLimit+2*added, maxSweepLimit, int64(fitting))), sweepLimit)
}

// advanced records a full page, and reports whether it had new entries. If it had none, transactions hold locks on its keys.
func (p *sweepPace) advanced(page []storage.Expired, now uint64) bool {
	stuck := len(page) <= len(p.page) && slices.Equal(page, p.page[:len(page)])
	p.page, p.late = page, page[len(page)-1].At+uint64(sweepLateAfter.Microseconds()) < now
	return !stuck
}

// caughtUp records that nothing more can be removed for now.
func (p *sweepPace) caughtUp() { p.page, p.late = nil, false }

// fitSweep returns how many of the entries go into one command.
func fitSweep(page []storage.Expired) int {
	bytes := 0
	for i := range page {
		if bytes += page[i].Key.Bytes(); i >= sweepLimit && bytes > maxSweepBytes {
			return i
		}
	}
	return len(page)
}
