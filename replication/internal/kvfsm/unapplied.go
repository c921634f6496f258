package kvfsm

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// txnsVersion is the version of the encoding of AppendTxns.
const txnsVersion = 1

// AppendTxns appends the commit records and prepared transactions of a shard in a snapshot. The results for several
// shards may be concatenated. Each entry is
//
//	version u8 | shard uvarint | prefix u8 | transaction id 16 bytes | stored value, with its length
func AppendTxns(buf []byte, sn *storage.Snapshot, shard base.ShardID) ([]byte, error) {
	for kv, err := range sn.Values(shard, storage.KindTxn, []byte{outcomePrefix}, 0) {
		if err != nil {
			return nil, err
		}
		if kv.Key[0] > preparedPrefix {
			break
		}
		buf = appendTxnEntry(buf, shard, kv.Key, kv.Value)
	}
	return buf, nil
}

func appendTxnEntry(buf []byte, shard base.ShardID, key, value []byte) []byte {
	buf = wire.AppendUvarint(append(buf, txnsVersion), uint64(shard))
	return wire.AppendBytes(append(buf, key...), value)
}

// anchoredTxn identifies a commit record.
type anchoredTxn struct {
	anchor base.ShardID
	txn    base.RequestID
}

func decodeTxns(buf []byte) (prepares []*logentry.Command, commits map[anchoredTxn]*CommitRecord, _ error) {
	commits = map[anchoredTxn]*CommitRecord{}
	for r := wire.NewReader(buf); r.Len() > 0; {
		version := r.Byte()
		id := anchoredTxn{anchor: base.ShardID(r.Number(base.MaxShards))}
		prefix := r.Byte()
		r.Fixed(id.txn[:])
		value := r.Bytes(len(buf))
		err := r.Err()
		switch {
		case err != nil:
		case version == txnsVersion && prefix == outcomePrefix:
			commits[id], err = decodeCommitRecord(id.txn, value)
		case version == txnsVersion && prefix == preparedPrefix:
			var cmd *logentry.Command
			cmd, err = logentry.DecodeCommand(value)
			prepares = append(prepares, cmd)
		default:
			err = fmt.Errorf("unknown entry %q of version %d", prefix, version)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%w: transactions of a snapshot: %v", base.ErrCorrupt, err)
		}
	}
	return prepares, commits, nil
}

// UnappliedWrite is a put or delete of a committed transaction that is still only prepared on its shard.
type UnappliedWrite struct {
	base.Write
	At base.Version
	// Shared marks the sum of a shared add. The shard may have applied a later sum, which includes this one.
	Shared bool
}

// UnappliedWrites returns the newest write to each key that Detach would apply. txns is the result of AppendTxns for all
// shards of a consistent snapshot.
func UnappliedWrites(txns []byte) (map[base.Key]UnappliedWrite, error) {
	prepares, commits, err := decodeTxns(txns)
	if err != nil {
		return nil, err
	}
	newest := map[base.Key]UnappliedWrite{}
	for _, cmd := range prepares {
		commit := commits[anchoredTxn{cmd.Step.Anchor, cmd.Step.Txn}]
		if commit == nil {
			continue
		}
		for _, w := range preparedWrites(cmd) {
			if w.Kind == base.WriteCheck || commit.At < newest[w.Key].At {
				continue
			}
			newest[w.Key], err = commit.resolve(w)
			if err != nil {
				return nil, err
			}
		}
	}
	return newest, nil
}

// resolve returns the effect of a prepared write of the transaction.
func (d *CommitRecord) resolve(w base.Write) (UnappliedWrite, error) {
	if w.Kind != base.WriteAdd {
		return UnappliedWrite{Write: w, At: w.VersionIn(d.At)}, nil
	}
	if d.Verdict != nil {
		if add := logentry.FindShared(d.Verdict.Shared, w.Key); add != nil {
			return UnappliedWrite{Write: add.Put(&w), At: d.At, Shared: true}, nil
		}
	}
	return UnappliedWrite{}, fmt.Errorf("%w: the commit record of transaction %v lacks a sum", base.ErrCorrupt, d.Txn)
}
