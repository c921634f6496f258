package kvfsm

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// replayedPerBatch keeps a batch of replayed requests well below the size of a memtable.
const replayedPerBatch = 1000

// markRestored restarts the retention of the remembered requests. A restore can take longer than that retention, and clients
// can retry only afterwards.
func (l *requestLog) markRestored(b *storage.Batch, shard base.ShardID) {
	for class := range l.indexes {
		if index := &l.indexes[class]; index.first < index.next {
			b.Set(shard, storage.KindRequest, []byte{index.keys.restore}, wire.AppendUint64(nil, index.next))
		}
	}
}

// hasRestored reports whether any request from before a restore is still remembered.
func (l *requestIndex) hasRestored() bool { return l.oldest.Load() < l.restored.Load() }

// IsAboutRequests reports whether the record adds or forgets requests, and so can be converted with SiteRecord.
func (f *FeedRecord) IsAboutRequests() bool {
	return f.Kind == FeedRequest || f.Kind == FeedForget || f.Kind == FeedForgetGenerated
}

// SiteRecord converts a feed record about requests into the change that a standby or a restored store applies. hasClasses is false
// if that target does not use cluster format 9, and so has only one request index. It then keeps generated IDs with the others,
// and forgets them only once they are older than the longest possible retention.
func (f *FeedRecord) SiteRecord(hasClasses bool) logentry.SiteRecord {
	record := logentry.SiteRecord{Request: f.Request, Result: f.Result, ForgetTo: f.ForgetTo}
	switch {
	case f.Kind == FeedForgetGenerated && hasClasses:
		record.Class = logentry.GeneratedRequests
	case f.Kind == FeedForgetGenerated:
		record.ForgetTo -= min(f.ForgetTo, base.Version(base.MaxRequestRetention.Microseconds()))
	case f.Result != nil && !hasClasses:
		record.Result = new(*f.Result)
		record.Result.Home = 0
	}
	return record
}

// ReplayRequests applies records about requests, in order, to a shard of a store that is not running. The shard may already have
// some of the requests.
func ReplayRequests(store *storage.Store, shard base.ShardID, records []FeedRecord) error {
	if len(records) == 0 {
		return nil
	}
	var l requestLog
	if err := l.open(store.Space(shard)); err != nil {
		return err
	}
	for chunk := range slices.Chunk(records, replayedPerBatch) {
		changes := make([]logentry.SiteRecord, len(chunk))
		for i := range chunk {
			changes[i] = chunk[i].SiteRecord(true) // the store gets the format of its source
		}
		if err := l.replay(store, shard, changes); err != nil {
			return err
		}
	}
	return nil
}

func (l *requestLog) replay(store *storage.Store, shard base.ShardID, records []logentry.SiteRecord) error {
	if err := store.Writable(); err != nil {
		return err
	}
	b := store.NewBatch()
	defer b.Release()
	if err := l.apply(b, shard, records); err != nil {
		return err
	}
	l.markRestored(b, shard)
	if b.Empty() {
		return nil
	}
	return b.Apply()
}

// apply adds and forgets requests, as the shard from which the records come has done.
func (l *requestLog) apply(b *storage.Batch, shard base.ShardID, records []logentry.SiteRecord) (err error) {
	for i := 0; i < len(records) && err == nil; i++ {
		if r := &records[i]; r.Result == nil {
			err = l.indexes[r.Class].forgetUpTo(b, shard, r.ForgetTo)
		} else {
			err = l.replace(b, shard, r.Request, *r.Result)
		}
	}
	return err
}

// replace stores a request, and removes an older request with the same ID. The removal leaves a hole in the sequence.
func (l *requestLog) replace(b *storage.Batch, shard base.ShardID, id base.RequestID, entry logentry.Remembered) error {
	buf, found, err := b.Value(shard, storage.KindRequest, idKey(id))
	if err != nil {
		return err
	}
	if found {
		old, err := logentry.DecodeRemembered(buf)
		if err != nil || old.At >= entry.At { // the base backup already has this use of the ID, or a later one
			return err
		}
		b.Unset(shard, storage.KindRequest, l.indexes[old.Class(id)].keys.entry(old.Sequence))
	}
	l.add(b, shard, id, &entry)
	return nil
}
