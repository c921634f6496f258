package kvfsm

import (
	"errors"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func sampleTxnEntry() []byte {
	record := CommitRecord{At: 17, Shards: []base.ShardID{2}}
	return appendTxnEntry(nil, 300, outcomeKey(base.RequestID{1}), record.append(nil))
}

func TestSnapshotTxnsBytes(t *testing.T) {
	entry := sampleTxnEntry()
	testkit.Golden(t, "snapshot_txns_v1", entry)
	_, commits, err := decodeTxns(entry)
	if record := commits[anchoredTxn{300, base.RequestID{1}}]; err != nil || record == nil || record.At != 17 {
		t.Errorf("decoded %+v: %v", record, err)
	}
	for n := 1; n < len(entry); n++ {
		if _, err := UnappliedWrites(entry[:n]); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("truncated to %d bytes: %v", n, err)
		}
	}
	entry[0]++
	if _, err := UnappliedWrites(entry); err == nil {
		t.Error("an unknown version was accepted")
	}
}

func FuzzUnappliedWrites(f *testing.F) {
	f.Add(sampleTxnEntry())
	f.Fuzz(func(t *testing.T, txns []byte) {
		if _, err := UnappliedWrites(txns); err != nil && !errors.Is(err, base.ErrCorrupt) {
			t.Error(err)
		}
	})
}
