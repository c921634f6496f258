package replication

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// WriteCatalog applies writes to the catalog atomically, as MultiWrite does for other shards.
func (h *Host) WriteCatalog(ctx context.Context, writes []base.Write) ([]base.Result, error) {
	d := h.newDraft(base.RequestID{})
	d.OnOneShard(writes, base.CatalogShard)
	return h.proposeDraft(ctx, d, writes)
}

// ReadCatalog returns all items of the catalog.
func (h *Host) ReadCatalog(ctx context.Context) ([]base.Item, error) {
	return h.ReadCatalogRange(ctx, base.All())
}

// ReadCatalogRange returns the items of the catalog in a range.
func (h *Host) ReadCatalogRange(ctx context.Context, r base.Range) ([]base.Item, error) {
	v, err := h.ViewRange(ctx, h.Catalog.List[:], r, base.ReadOptions{})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	var items []base.Item
	for it, err := range v.Scan(ctx, h.Catalog.List[:], r, base.ReadOptions{}) {
		if err != nil {
			return nil, err
		}
		items = append(items, it)
	}
	return items, nil
}
