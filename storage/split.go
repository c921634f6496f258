package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/keyenc"
)

// splitKey returns the key of the NodeShard entry that records a split. Its value is the new shard count, in two bytes. The entry is
// ingested atomically with the new shards, so it is correct even if a crash keeps the identity from being rewritten.
func splitKey() []byte { return []byte("split") }

// splitReportBytes is how much a split reads between two reports of its progress.
const splitReportBytes = 64 << 20

// SplitPlan says where the entries of a store with one shard belong.
type SplitPlan struct {
	Shards int
	// ShardOf returns the shard of a primary's records, expiry entries and history. History entries without a primary are dropped.
	ShardOf func(primary string) base.ShardID
	// Place is called for every other entry, in key order. It calls put for each entry that a new shard should get as a result. The
	// keys for each shard must be ascending.
	Place func(kind Kind, key, value []byte, put func(shard base.ShardID, key, value []byte) error) error
	// Progress is called with the number of uncompressed bytes read so far.
	Progress func(bytes int64)
}

// Split turns a store with Identity.Splittable into one with several shards. Only Config.BeforeStart may call it. It reads the store
// once, writes the files of all shards to temporary directories, and installs them atomically. Until then, an error or a crash leaves
// the store unchanged. The error wraps base.ErrNoSpace if the disk has no room for a second copy of the data.
func (s *Store) Split(ctx context.Context, plan SplitPlan) error {
	if err := s.flush(ctx); err != nil { // with unflushed data, the engine would only log the ingestion and perform it later
		return err
	}
	bytes, err := s.shardBytes(0)
	if err := cmp.Or(err, CheckSpace(s.cfg, bytes)); err != nil {
		return err
	}
	w := splitWriter{ctx: ctx, plan: plan}
	defer w.cleanUp()
	for range plan.Shards + 1 {
		b, err := s.newTableBuilder(ctx, false)
		if err != nil {
			return diskio.Typed("split", err)
		}
		w.builders = append(w.builders, b)
	}
	if err := s.scan(s.db, spanOf(0).Start, spanOf(0).End, w.add); err != nil {
		return err
	}
	paths, err := w.finish()
	if err != nil {
		return diskio.Typed("split", err)
	}
	err = s.replacing("split", 0, func() error {
		all := pebble.KeyRange{Start: spanOf(0).Start, End: spanOf(base.ShardID(plan.Shards - 1)).End}
		_, err := s.db.IngestAndExcise(ctx, paths, nil, nil, all)
		return err
	})
	if err != nil {
		return err
	}
	return s.recordSplit()
}

// splitWriter writes the files of a split.
type splitWriter struct {
	ctx      context.Context
	plan     SplitPlan
	builders []*tableBuilder // by shard, and then one for NodeShard

	key, primary   []byte // scratch buffers
	read, reported int64
}

// add writes the next entry of shard 0 to its new shard.
func (w *splitWriter) add(engineKey, value []byte) error {
	if w.ctx.Err() != nil {
		return base.ContextEndedError(w.ctx)
	}
	w.read += int64(len(engineKey) + len(value))
	if w.read-w.reported >= splitReportBytes {
		w.plan.Progress(w.read)
		w.reported = w.read
	}
	_, space, body, err := keyenc.SplitPrefix(engineKey)
	if err != nil {
		return fmt.Errorf("%w: %w", base.ErrCorrupt, err)
	}
	encoded := body
	switch space {
	case keyenc.SpaceRecord:
	case keyenc.SpaceExpiry, keyenc.SpaceChange:
		encoded = body[min(8, len(body)):] // skip the expiry time or version
	default:
		return w.plan.Place(Kind(space), body, value, func(shard base.ShardID, key, value []byte) error { return w.put(shard, space, key, value) })
	}
	length := keyenc.EncodedPrimaryLen(encoded)
	if length <= 0 {
		return fmt.Errorf("%w: a key without a primary: %x", base.ErrCorrupt, engineKey)
	}
	w.primary = keyenc.AppendPrimary(poison.Reset(w.primary), encoded[:length])
	if len(w.primary) == 0 {
		return nil
	}
	return w.put(w.plan.ShardOf(string(w.primary)), space, body, value)
}

func (w *splitWriter) put(shard base.ShardID, space keyenc.Space, body, value []byte) error {
	w.key = append(keyenc.AppendPrefix(poison.Reset(w.key), shard, space), body...)
	return diskio.Typed("split", w.builders[min(int(shard), w.plan.Shards)].add(w.ctx, w.key, value))
}

// finish adds the entry that records the split (see splitKey), and returns the paths of all files once they are durable.
func (w *splitWriter) finish() (paths []string, _ error) {
	if err := w.put(NodeShard, keyenc.SpaceMeta, splitKey(), binary.BigEndian.AppendUint16(nil, uint16(w.plan.Shards))); err != nil {
		return nil, err
	}
	for _, b := range w.builders {
		if err := b.closeTable(nil); err != nil {
			return nil, err
		}
		paths = append(paths, b.paths...)
	}
	return paths, nil
}

func (w *splitWriter) cleanUp() {
	for _, b := range w.builders {
		b.cleanUp()
	}
}

// noticeSplit corrects the identity in memory if the store has been split, and reports whether it has.
func (s *Store) noticeSplit() (bool, error) {
	if !s.id.Splittable {
		return false, nil
	}
	mark, found, err := s.Space(NodeShard).Value(KindMeta, splitKey())
	if err != nil || !found {
		return false, err
	}
	if len(mark) != 2 {
		return false, fmt.Errorf("%w: the mark of a split has %d bytes", base.ErrCorrupt, len(mark))
	}
	s.id.Shards, s.id.Splittable = int(binary.BigEndian.Uint16(mark)), false
	return true, nil
}

// recordSplit rewrites the identity if the store has been split.
func (s *Store) recordSplit() error {
	if split, err := s.noticeSplit(); err != nil || !split {
		return err
	}
	return s.writeIdentityNow(s.Identity())
}

// settleShards completes a split that a crash has interrupted, or lets the owner start one. It then checks the shard count.
func (s *Store) settleShards() error {
	if err := s.recordSplit(); err != nil {
		return err
	}
	if s.id.Splittable && s.cfg.BeforeStart != nil {
		if err := s.cfg.BeforeStart(s); err != nil {
			return err
		}
	}
	return s.id.hasShards(s.cfg.Shards)
}
