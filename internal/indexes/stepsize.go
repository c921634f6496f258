package indexes

import (
	"errors"

	"github.com/distributedcache/cache/internal/base"
)

// maxStepKeys bounds the keys of one transaction of a job, because other writes wait while it commits.
const maxStepKeys = 256

// stepSize is how many keys the next transaction of a job handles. Steps shrink when they conflict with writers, and grow while
// they do not.
type stepSize struct {
	keys    int
	maxKeys int
}

func newStepSize(limits base.Limits) stepSize {
	keys := min(maxStepKeys, limits.MaxBatchOps)
	return stepSize{keys: keys, maxKeys: keys}
}

func (s *stepSize) shrink() { s.keys = max(s.keys/2, 1) }

// grow sets the size after a successful step to about one and a half times the keys that it has handled.
func (s *stepSize) grow(handled int) { s.keys = min(handled+handled/2+1, s.maxKeys) }

// shrinkIfTooLarge reports whether a step with this many keys has failed only because it was too large, so that a smaller one may
// succeed. If so, it lowers the maximum size for the rest of the job.
func (s *stepSize) shrinkIfTooLarge(keys int, err error) bool {
	if keys <= 1 || !errors.Is(err, base.ErrTooLarge) {
		return false
	}
	s.maxKeys = keys * 2 / 3
	s.keys = s.maxKeys
	return true
}
