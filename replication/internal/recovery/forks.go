package recovery

import (
	"errors"
	"fmt"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
)

// checkOneHistory returns an error if the history of a group has forked: the best log contradicts an entry that another replica
// knows to be committed. That log must not be applied to the other replica's data, and only the operator can choose between the
// two.
func checkOneHistory(best *replica, replicas []*replica) error {
	for _, r := range replicas {
		if r.log == nil || r.term == 0 || r.term >= best.term {
			continue
		}
		term, err := best.termAt(min(max(r.committed[r.group], r.appliedIndex), r.log.Last, best.log.Last))
		if err != nil {
			return fmt.Errorf("%s: %w", best.Dir, err)
		}
		if term > r.term {
			return fmt.Errorf("%w: %s has writes that %s continued without, for example after a start from older disk snapshots; "+
				"recover them separately and compare the results", base.ErrInvalid, r.Dir, best.Dir)
		}
	}
	return nil
}

// termAt returns the term of a log entry, or 0 if the entry has been compacted away or is corrupt.
func (r *replica) termAt(index uint64) (term uint64, err error) {
	if index == r.log.Snapshot.Index {
		return r.log.Snapshot.Term, nil
	}
	err = r.source.log.Entries(r.log.NodeInfo, index, func(e raftpb.Entry) error {
		term = e.Term
		return errStop
	})
	if errors.Is(err, errStop) || errors.Is(err, base.ErrCorrupt) {
		err = nil
	}
	return term, err
}
