package harness

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// readLeaseFeature reads a key until a node holds a lease, and then expects it to see a write of another node at once.
type readLeaseFeature struct{ *site }

func (readLeaseFeature) start(*archiver.Restored) {}

func (readLeaseFeature) check() {}

func (f readLeaseFeature) step(ctx context.Context, rng *rand.Rand) error {
	key := base.K("leased", "")
	reader, writer := f.c.Client(rng.IntN(siteNodes)), f.c.Client(rng.IntN(siteNodes))
	local := false
	for i := 0; i < 5 && !local; i++ {
		began := time.Now()
		if _, _, err := reader.Get(ctx, key); err != nil {
			return err
		}
		local = time.Since(began) == 0
	}
	written, err := writer.Put(ctx, base.Write{Key: key})
	if err != nil {
		return err
	}
	_, read, err := reader.Get(ctx, key)
	switch {
	case err != nil:
		return err
	case read < written:
		f.violation("read version %d after version %d was acknowledged", read, written)
	case !local:
		return errors.New("the node got no lease")
	}
	return nil
}
