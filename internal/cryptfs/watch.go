package cryptfs

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// probeInterval is between two calls with which Watch tries a provider, which may bill and log each; reprobeInterval follows a failure.
const probeInterval, reprobeInterval = 5 * time.Minute, time.Minute

// Watch finds out, until ctx ends, whether p could open the directory again. A running node has the data keys in memory, so it would not
// miss its master key, and it alone can wrap them with another. report gets nil, or each failure that follows another.
func (k *Keys) Watch(ctx context.Context, p Provider, report func(error)) {
	for pause := probeInterval; diskio.Pause(pause, ctx.Done(), nil); {
		switch err := k.probe(ctx, p); {
		case ctx.Err() != nil:
			return
		case err == nil:
			report(nil)
			pause = probeInterval
		case pause == reprobeInterval:
			report(err)
		default:
			pause = reprobeInterval
		}
	}
}

// probe has p unwrap one data key: a rotation has wrapped all of them together.
func (k *Keys) probe(ctx context.Context, p Provider) error {
	keys := k.record.Load().Keys
	if len(keys) == 0 {
		return nil
	}
	key, err := Unwrap(ctx, p, keys[0].Wrapped)
	if err == nil && !bytes.Equal(key, k.state.Load().keys[keys[0].ID]) {
		return fmt.Errorf("%w: the provider returned another key", base.ErrInvalid)
	}
	return err
}
