package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/stream"
)

// exportPageBytes is how much an export reads from the engine at a time. It is large enough that the cost of opening an iterator
// is negligible. The iterator is closed after each page, so a slow consumer neither pins data files nor delays Close.
const exportPageBytes = 1 << 20

// shardPrefixLen is the length of the shard number in an engine key. A stream omits it, because its header names the shard.
const shardPrefixLen = 2

// StreamInfo describes a whole shard snapshot stream.
type StreamInfo = stream.Info

// Export writes a shard's entries in the snapshot, except its watch history, to w as one sorted and checksummed stream. With
// NodeShard, it exports the node's own entries. It needs about 1 MiB of memory regardless of the shard's size, and makes few, large
// writes, between which it checks ctx. After an error the stream is incomplete, and readers reject it.
func (sn *Snapshot) Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	return sn.export(ctx, shard, keyenc.AppendPrefix(nil, shard, keyenc.SpaceChange), w)
}

// ExportReplica is like Export, and includes the shard's watch history.
func (sn *Snapshot) ExportReplica(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	return sn.export(ctx, shard, keyenc.AppendShardEnd(nil, shard), w)
}

// export writes the entries of a shard whose engine keys are less than end.
func (sn *Snapshot) export(ctx context.Context, shard base.ShardID, end []byte, w io.Writer) (StreamInfo, error) {
	if err := sn.s.checkShard(shard); err != nil {
		return StreamInfo{}, err
	}
	sw, err := newStream(w, shard, sn.s.id.Shards)
	if err != nil {
		return StreamInfo{}, err
	}
	page := entryPage{next: keyenc.AppendShardStart(nil, shard)}
	for more := true; more; {
		if ctx.Err() != nil {
			return StreamInfo{}, base.ContextEndedError(ctx)
		}
		if more, err = sn.readPage(&page, end); err != nil {
			return StreamInfo{}, err
		}
		if err := sn.valid(shard); err != nil {
			return StreamInfo{}, err
		}
		for key, value := range page.entries {
			if err := sw.Add(key[shardPrefixLen:], value); err != nil {
				return StreamInfo{}, err
			}
		}
	}
	return sw.Close()
}

// ExportNode writes a stream of NodeShard that has one meta entry.
func ExportNode(w io.Writer, shards int, key, value []byte) (StreamInfo, error) {
	sw, err := newStream(w, NodeShard, shards)
	if err != nil {
		return StreamInfo{}, err
	}
	if err := sw.Add(append([]byte{byte(KindMeta)}, key...), value); err != nil {
		return StreamInfo{}, err
	}
	return sw.Close()
}

// AddNodeEntry returns a source that adds a meta entry to the NodeShard stream of from, or replaces the entry with that key.
func AddNodeEntry(from Source, key, value []byte) Source {
	return &addingSource{Source: from, key: key, value: value}
}

type addingSource struct {
	Source
	key, value []byte
}

// Export implements Source.
func (a *addingSource) Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	if shard != NodeShard {
		return a.Source.Export(ctx, shard, w)
	}
	var own bytes.Buffer // small: the node has only a few entries
	if _, err := a.Source.Export(ctx, shard, &own); err != nil {
		return StreamInfo{}, err
	}
	sr, err := stream.NewReader(&own)
	if err != nil {
		return StreamInfo{}, err
	}
	sw, err := newStream(w, shard, int(sr.Header().Shards))
	if err != nil {
		return StreamInfo{}, err
	}
	key, added := append([]byte{byte(KindMeta)}, a.key...), false
	err = readEntries(ctx, sr, func(engineKey, value []byte) error {
		next := engineKey[shardPrefixLen:]
		if order := bytes.Compare(next, key); order >= 0 && !added {
			added = true
			if err := sw.Add(key, a.value); err != nil || order == 0 {
				return err
			}
		}
		return sw.Add(next, value)
	})
	if err == nil && !added {
		err = sw.Add(key, a.value)
	}
	if err != nil {
		return StreamInfo{}, err
	}
	return sw.Close()
}

// StreamHeaderBytes is the length of a stream's header. Two exports of the same entries differ only in their headers.
const StreamHeaderBytes = stream.HeaderBytes

func newStream(w io.Writer, shard base.ShardID, shards int) (*stream.Writer, error) {
	return stream.NewWriter(w, stream.Header{
		DataFormat: FormatVersion,
		Shard:      shard,
		Shards:     uint16(shards),
		Created:    uint64(time.Now().UnixMicro()),
	})
}

// entryPage holds consecutive engine keys and their values in one buffer.
type entryPage struct {
	next []byte // where the next page starts
	buf  []byte // per entry: both lengths as u32, key, value
}

func (p *entryPage) add(key, value []byte) {
	p.buf = binary.BigEndian.AppendUint32(p.buf, uint32(len(key)))
	p.buf = binary.BigEndian.AppendUint32(p.buf, uint32(len(value)))
	p.buf = append(p.buf, key...)
	p.buf = append(p.buf, value...)
}

// entries yields what was added. The slices alias the page.
func (p *entryPage) entries(yield func(key, value []byte) bool) {
	for buf := p.buf; len(buf) > 0; {
		keyEnd := 8 + int(binary.BigEndian.Uint32(buf))
		valueEnd := keyEnd + int(binary.BigEndian.Uint32(buf[4:]))
		if !yield(buf[8:keyEnd], buf[keyEnd:valueEnd]) {
			return
		}
		buf = buf[valueEnd:]
	}
}

// readPage fills p with the entries from p.next on and reports whether there
// may be more before end.
func (sn *Snapshot) readPage(p *entryPage, end []byte) (more bool, err error) {
	p.buf = poison.Reset(p.buf)
	err = sn.s.scan(sn.snap, p.next, end, func(key, value []byte) error {
		p.add(key, value)
		if len(p.buf) < exportPageBytes {
			return nil
		}
		p.next = append(append([]byte{}, key...), 0) // the smallest key after this one
		more = true
		return errEnough
	})
	return more, err
}
