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

// exportPageBytes is how much is read from the engine at a time: enough that
// opening an iterator for it costs nothing, little enough that a slow reader
// of the stream pins no data files and that Close does not wait for it.
const exportPageBytes = 1 << 20

// shardPrefixLen is how much of a physical key a stream leaves out: it names
// its shard in the header.
const shardPrefixLen = 2

// StreamInfo describes a whole shard snapshot stream.
type StreamInfo = stream.Info

// Export writes everything that a shard has in the snapshot, but for its history, to w as one stream, sorted and checksummed. NodeShard exports the
// node's own entries. It holds about a mebibyte in memory, whatever the size
// of the shard, and makes few, large writes. ctx is asked between the writes.
// After an error the stream is incomplete, and no reader takes it for whole.
func (sn *Snapshot) Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	return sn.export(ctx, shard, keyenc.AppendPrefix(nil, shard, keyenc.SpaceChange), w)
}

// ExportReplica is Export with the history of the shard.
func (sn *Snapshot) ExportReplica(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	return sn.export(ctx, shard, keyenc.AppendShardEnd(nil, shard), w)
}

// export writes the entries of a shard before end.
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
			return StreamInfo{}, base.GivenUp(ctx)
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

// AddNodeEntry returns a source whose stream of NodeShard has one more meta entry, or another value for it.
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
	var own bytes.Buffer // a few entries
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
	err = readEntries(ctx, sr, func(phys, value []byte) error {
		next := phys[shardPrefixLen:]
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

// StreamHeaderBytes is the length of the beginning of a stream, in which alone two exports of the same entries differ.
const StreamHeaderBytes = stream.HeaderBytes

func newStream(w io.Writer, shard base.ShardID, shards int) (*stream.Writer, error) {
	return stream.NewWriter(w, stream.Header{
		DataFormat: FormatVersion,
		Shard:      shard,
		Shards:     uint16(shards),
		Created:    uint64(time.Now().UnixMicro()),
	})
}

// entryPage is a run of physical entries in one buffer.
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
