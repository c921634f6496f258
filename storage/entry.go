package storage

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/records"
	"github.com/distributedcache/cache/storage/internal/stream"
)

// readEntries validates every entry of a stream, and calls fn with its engine key and value. Both slices are valid until fn
// returns. The result is nil only if the stream is complete and intact.
func readEntries(ctx context.Context, sr *stream.Reader, fn func(key, value []byte) error) error {
	prefix := keyenc.AppendShardStart(nil, sr.Header().Shard)[:shardPrefixLen]
	var engineKey []byte
	for ctx.Err() == nil {
		key, value, err := sr.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		engineKey = append(append(engineKey[:0], prefix...), key...)
		if _, err := checkEntry(engineKey, value); err != nil {
			return err
		}
		if err := fn(engineKey, value); err != nil {
			return err
		}
	}
	return base.ContextEndedError(ctx)
}

// checkEntry validates an engine key and its value, as far as this package knows their format, and returns the key's space. The
// error wraps ErrCorrupt.
func checkEntry(key, value []byte) (keyenc.Space, error) {
	_, space, _, err := keyenc.SplitPrefix(key)
	if err != nil {
		return 0, fmt.Errorf("%w: entry %.40x: %w", base.ErrCorrupt, key, err)
	}
	switch space {
	case keyenc.SpaceRecord:
		if _, _, err = keyenc.DecodeRecordKey(key); err == nil {
			_, _, err = records.DecodeHead(value)
		}
	case keyenc.SpaceExpiry:
		_, err = decodeExpired(key, value)
	case keyenc.SpaceChange:
		if _, _, err = keyenc.DecodeChangeKey(key); err == nil {
			err = new(Change).decode(value, true, true)
		}
	case keyenc.SpaceMeta, keyenc.SpaceLock, keyenc.SpaceTxn, keyenc.SpaceRequest:
	default:
		err = fmt.Errorf("unknown space %#x", byte(space))
	}
	if err != nil {
		return space, fmt.Errorf("%w: entry %.40x: %w", base.ErrCorrupt, key, err)
	}
	return space, nil
}
