package harness

import (
	"context"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
)

// pipelinedFeature draws invoice numbers in bursts. It has one client.
type pipelinedFeature struct {
	*site
	requests []cache.RequestID
}

func invoiceCounter() cache.Key { return cache.K("invoices", "last") }

func drawInvoice(ctx context.Context, c *cache.Cache, id cache.RequestID) error {
	_, _, err := drawNumber(ctx, c, invoiceCounter(), cache.Pipelined(), cache.WithRequestID(id))
	return err
}

func (f *pipelinedFeature) start(from *archiver.Restored) {
	if from != nil {
		f.check()
	}
}

func (f *pipelinedFeature) step(ctx context.Context, rng *rand.Rand) error {
	return f.onAny(rng, func(c *cache.Cache) error {
		var burst errgroup.Group
		for range 6 {
			id := cache.NewRequestID()
			f.requests = append(f.requests, id)
			burst.Go(func() error { return drawInvoice(ctx, c, id) })
		}
		return burst.Wait()
	})
}

// check retries every request. Each must then have drawn one number.
func (f *pipelinedFeature) check() {
	for _, id := range f.requests {
		f.eventually("a retried invoice", func() error { return drawInvoice(f.ctx, f.api(0), id) })
	}
	item, err := f.api(0).Get(f.ctx, invoiceCounter())
	if err != nil || number(item) != len(f.requests) {
		f.violation("%d requests have drawn %s invoice numbers (error %v)", len(f.requests), item.Value, err)
	}
}
