package recovery

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

// maxPageItems bounds the items of one response to a Cut. A response is also limited to about pieceBytes.
const maxPageItems = 1000

// Read serves a transport.SnapshotGet or transport.SnapshotPage.
func (p *Participant) Read(ctx context.Context, q *transport.Request) ([]byte, error) {
	part, err := p.open(q.ID)
	if err != nil {
		return nil, err
	}
	defer p.leave(part)
	if q.Kind == transport.SnapshotGet {
		return part.get(ctx, q, p.store.Identity().Shards)
	}
	return part.page(ctx, q)
}

// SendTxns serves a transport.SnapshotTxns.
func (p *Participant) SendTxns(ctx context.Context, q *transport.Request, send func(piece []byte) error) error {
	part, err := p.open(q.ID)
	if err != nil {
		return err
	}
	defer p.leave(part)
	snap, err := part.snapshotOf(ctx, q.Shards...)
	if err != nil {
		return err
	}
	var txns []byte
	for _, id := range q.Shards {
		txns, err = kvfsm.AppendTxns(txns, snap, id)
		if err != nil {
			return err
		}
	}
	for piece := range slices.Chunk(txns, pieceBytes) {
		if err := send(piece); err != nil {
			return err
		}
	}
	return nil
}

func (p *part) get(ctx context.Context, q *transport.Request, shards int) ([]byte, error) {
	var page transport.Page
	bytes := 0
	for _, key := range q.Keys {
		id := shard.Of(key.Primary, shards)
		snap, err := p.snapshotOf(ctx, id)
		if err != nil {
			return nil, err
		}
		rec, err := snap.Get(id, key)
		if err != nil {
			return nil, err
		}
		page.Items = append(page.Items, itemAt(key, rec, q.Read.Now))
		bytes += len(rec.Value)
		if bytes >= pieceBytes {
			break
		}
	}
	return page.Append(nil), nil
}

// itemAt returns the item of a record, with version 0 if it has expired by now.
func itemAt(key base.Key, rec storage.Record, now uint64) base.Item {
	if rec.Expired(now) {
		return base.Item{Key: key}
	}
	return rec.Item(key)
}

func (p *part) page(ctx context.Context, q *transport.Request) ([]byte, error) {
	snap, err := p.snapshotOf(ctx, q.Shards...)
	if err != nil {
		return nil, err
	}
	scan := snap.ScanShards(q.Shards, storage.PageRequest{
		Range: q.Range, Reverse: q.Read.Reverse, KeysOnly: q.Read.KeysOnly, Now: q.Read.Now, MaxBytes: pieceBytes / len(q.Shards),
	})
	defer scan.Close()
	items, more, err := scan.Page(ctx, min(max(q.Read.Limit, 1), maxPageItems))
	if err != nil {
		return nil, err
	}
	fit := 0
	for bytes := 0; fit < len(items) && bytes < pieceBytes; fit++ {
		bytes += items[fit].Key.Bytes() + len(items[fit].Value)
	}
	page := transport.Page{Items: items[:fit]}
	if fit == 0 || fit == len(items) && !more {
		page.Items = append(page.Items, base.Item{})
	}
	return page.Append(nil), nil
}
