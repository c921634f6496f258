package recovery

import (
	"errors"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// findOutdated marks the sources that are outdated copies of their directories, and so may lack entries that their nodes
// acknowledged. Their data and logs are still used, but they do not count toward a quorum.
func (r *recovery) findOutdated() error {
	var all []storage.Files
	for _, s := range r.sources {
		if s.store != nil {
			all = append(all, s.store.Files())
		}
	}
	for _, s := range r.sources {
		if s.log == nil || r.cfg.CheckAge == nil {
			continue
		}
		mark, err := s.log.Mark()
		if err == nil {
			err = r.cfg.CheckAge(s.store.Files(), mark, all)
		}
		if errors.Is(err, base.ErrCorrupt) {
			s.outdated = fmt.Sprintf("it does not count toward a quorum: %v", err)
		} else if err != nil {
			return fmt.Errorf("%s: %w", s.Dir, err)
		}
	}
	return nil
}
