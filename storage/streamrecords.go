package storage

import (
	"context"
	"io"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/records"
	"github.com/distributedcache/cache/storage/internal/stream"
)

// ReadRecords calls fn for each record in a stream of Export, including expired ones. The value is valid until fn returns.
// The stream is known to be intact only when ReadRecords returns without an error.
func ReadRecords(ctx context.Context, from io.Reader, fn func(base.Key, Record) error) (StreamInfo, error) {
	sr, err := stream.NewReader(from)
	if err != nil {
		return StreamInfo{}, err
	}
	err = readEntries(ctx, sr, func(engineKey, value []byte) error {
		_, space, _, err := keyenc.SplitPrefix(engineKey)
		if err != nil || space != keyenc.SpaceRecord {
			return err
		}
		_, key, err := keyenc.DecodeRecordKey(engineKey)
		if err != nil {
			return err
		}
		record, err := records.Decode(value)
		if err != nil {
			return err
		}
		return fn(key, record)
	})
	if err != nil {
		return StreamInfo{}, err
	}
	return sr.Info(), nil
}
