package cryptfs

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/outside"
)

// probeInterval is between two calls with which Watch tries a provider, which may bill and log each; reprobeInterval follows a failure.
const probeInterval, reprobeInterval = 5 * time.Minute, time.Minute

// Watch finds out, until ctx ends, whether p could open the directory again. A running node has the data keys in memory, so it would not
// miss its master key, and it alone can wrap them with another. report gets nil, each failure that follows another, and an error for a
// probe that hangs.
func (k *Keys) Watch(ctx context.Context, p Provider, report func(error)) {
	for pause := probeInterval; backoff.Sleep(ctx, pause); {
		switch err := k.awaitProbe(ctx, p, report); {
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

// awaitProbe returns the result of a probe, and reports a probe that takes as long as a failure and the pause after it. A provider may
// ignore its context, as a key file on a share does.
func (k *Keys) awaitProbe(ctx context.Context, p Provider, report func(error)) error {
	const patience = providerTimeout + reprobeInterval
	result := outside.Start(func() error { return k.probe(ctx, p) })
	select {
	case err := <-result:
		return err
	case <-time.After(patience):
		report(fmt.Errorf("%w: the key provider or the key file's disk has not responded for %v", base.ErrUnavailable, patience))
		return <-result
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
		return fmt.Errorf("%w: the provider returned a different key", base.ErrInvalid)
	}
	return err
}
