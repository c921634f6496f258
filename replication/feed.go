package replication

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// RecordPolicy adds the encoded roles and eviction rules to the changes that the archiver uploads. It has no effect while no
// archiver is watching, or before the upgrade is finalized.
func (h *Host) RecordPolicy(ctx context.Context, policy []byte) error {
	if !h.Finalized() {
		return nil
	}
	return h.log.Propose(ctx, &logentry.Txn{Parts: []logentry.Part{{Command: logentry.Command{
		Step: logentry.Step{Kind: logentry.StepPolicy}, Policy: policy,
	}}}})
}

// RecordedPolicy returns what was passed to RecordPolicy, if an archived change is such a record.
func RecordedPolicy(c *storage.Change) (policy []byte, ok bool) {
	if !base.IsFeedRecord(c.Kind, c.Key) {
		return nil, false
	}
	record := kvfsm.FeedRecord{Kind: kvfsm.FeedPolicy}
	return c.Record.Value, c.Key == record.Change(c.Version).Key
}

// ChangeOfItems returns the effect of an archived change on items. An ordinary change is returned as it is. A feed record of a
// range deletion on the given shard becomes an EventDeleteRange, and any other feed record becomes nil.
func ChangeOfItems(c *storage.Change, shard base.ShardID, shards int) (*storage.Change, error) {
	if !base.IsFeedRecord(c.Kind, c.Key) {
		return c, nil
	}
	record, err := kvfsm.DecodeFeedRecord(c, shards)
	if err != nil || record.Kind != kvfsm.FeedClear || record.Shard != shard {
		return nil, err
	}
	return &storage.Change{Kind: base.EventDeleteRange, Version: c.Version, Key: record.Range.Start, End: record.Range.End}, nil
}

// DecodeChange returns the effect of an archived change on items or, if the change records an applied request, the ID of that
// request. Both results are zero for other feed records.
func DecodeChange(c *storage.Change) (items *storage.Change, applied base.RequestID, _ error) {
	if !base.IsFeedRecord(c.Kind, c.Key) {
		return c, applied, nil
	}
	record, err := kvfsm.DecodeFeedRecord(c, base.MaxShards)
	if err != nil {
		return nil, applied, err
	}
	if record.Kind == kvfsm.FeedRequest && wasApplied(record.Result) {
		return nil, record.Request, nil
	}
	items, err = ChangeOfItems(c, record.Shard, base.MaxShards)
	return items, applied, err
}
