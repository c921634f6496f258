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

// probeInterval is how often Watch probes a provider, which may bill and log each call. reprobeInterval applies after a failure.
const probeInterval, reprobeInterval = 5 * time.Minute, time.Minute

// Watch periodically checks that p can still unwrap the data keys, until ctx is canceled. A running node has these keys in
// memory, so it would not otherwise notice the loss of its master key. And only the running node can still rewrap them with a new one.
//
// report is called with nil after a successful probe, and with an error from the second consecutive failure on, or if a probe hangs.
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

// awaitProbe runs a probe and returns its result. It calls report if the probe takes as long as a timeout plus the delay before a
// second probe. A provider may ignore its context, as a key file on a network share does.
func (k *Keys) awaitProbe(ctx context.Context, p Provider, report func(error)) error {
	const hangTimeout = providerTimeout + reprobeInterval
	result := outside.Start(func() error { return k.probe(ctx, p) })
	select {
	case err := <-result:
		return err
	case <-time.After(hangTimeout):
		report(fmt.Errorf("%w: the key provider or the key file's disk has not responded for %v", base.ErrUnavailable, hangTimeout))
		return <-result
	}
}

// probe asks p to unwrap one data key. One is enough, because a rotation wraps all keys with the same master key.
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
