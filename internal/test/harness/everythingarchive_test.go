package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/node"
)

// archiveFeature checks that the archive advances, and that it stays intact and continuous.
type archiveFeature struct{ *site }

func (f *archiveFeature) start(*archiver.Restored) { f.archived() }

func (f *archiveFeature) step(ctx context.Context, rng *rand.Rand) error {
	return f.onAny(rng, func(c *cache.Cache) error {
		_, err := archiveOneWrite(ctx, c)
		return err
	})
}

// archiveOneWrite writes a key and waits until that can be restored.
func archiveOneWrite(ctx context.Context, c *cache.Cache) (status cache.ArchiveStatus, _ error) {
	ctx, cancel := context.WithTimeout(ctx, lifeCall)
	defer cancel()
	version, err := c.Put(ctx, cache.K("archived", ""), nil)
	for err == nil && (status.Version < version || status.LastBase.IsZero()) {
		time.Sleep(time.Second)
		if ctx.Err() != nil {
			return status, fmt.Errorf("version %d is not archived: %+v", version, status)
		}
		status, err = c.Admin().ArchiveStatus(ctx)
	}
	return status, err
}

// archived waits until the current state can be restored.
func (s *site) archived() (status cache.ArchiveStatus) {
	s.eventually("the archive", func() (err error) {
		status, err = archiveOneWrite(s.ctx, s.api(0))
		return err
	})
	return status
}

func (f *archiveFeature) check() {
	status := f.archived()
	if status.LastGap != nil {
		f.violation("the archive has lost changes: %+v", *status.LastGap)
	}
	if report, err := node.VerifyArchive(f.ctx, f.store, status.Lineage, f.c.keys); err != nil || len(report.Problems) > 0 {
		f.violation("the archive is not intact: %+v, %v", report, err)
	}
}
