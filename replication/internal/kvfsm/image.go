package kvfsm

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage"
)

// The image of a group that has always had one shard is the stream of that shard, in which its own
// records are. That of any other group is
//
//	magic 8 bytes | version u8 | frames
//
// A frame is its length, u32, and so many bytes. The first has the numbers of the shards, as a
// groupState, and the xxHash of that, since a damaged one would overwrite other shards. The stream of
// each shard follows, in frames, the last of them empty; then the records of the group, key and value in
// a frame each, an empty frame, and the xxHash of these keys and values.
const (
	imageMagic    = "\x89DCG\r\n\x1a\n"
	imageVersion  = 1
	maxFrameBytes = 1 << 30
)

// Export writes the image of a group in a snapshot. Shards that belong to another group by then are
// left out.
func Export(ctx context.Context, sn *storage.Snapshot, id base.GroupID, w io.Writer) error {
	from, state, err := findRecords(id, func(shard base.ShardID) source { return snapReader{sn, shard} })
	if err != nil {
		return err
	}
	if from.prefix == "" {
		_, err := sn.ExportReplica(ctx, from.shard, w)
		return err
	}
	var owned groupState
	for _, shard := range state.shards {
		owner, err := OwnerIn(sn, shard)
		if err != nil {
			return err
		}
		if owner == id {
			owned.shards = append(owned.shards, shard)
		}
	}
	if _, err := io.WriteString(w, imageMagic+string(rune(imageVersion))); err != nil {
		return err
	}
	frames := frameWriter{w}
	head := owned.append(nil)
	if _, err := frames.Write(wire.AppendUint64(head, xxhash.Sum64(head))); err != nil {
		return err
	}
	for _, shard := range owned.shards {
		if _, err := sn.ExportReplica(ctx, shard, frames); err != nil {
			return err
		}
		if err := frames.end(); err != nil {
			return err
		}
	}
	return frames.records(from)
}

// frameWriter writes each piece as a frame.
type frameWriter struct{ w io.Writer }

// Write implements io.Writer.
func (f frameWriter) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil // an empty frame is an end
	}
	var size [4]byte
	binary.BigEndian.PutUint32(size[:], uint32(len(b)))
	if _, err := f.w.Write(size[:]); err != nil {
		return 0, err
	}
	return f.w.Write(b)
}

func (f frameWriter) end() error {
	_, err := f.w.Write(make([]byte, 4))
	return err
}

// records writes the records of a group and their hash.
func (f frameWriter) records(from records) error {
	h := xxhash.New()
	for kv, err := range from.all(nil) {
		if err != nil {
			return err
		}
		buf := wire.AppendBytes(wire.AppendBytes(nil, kv.Key), kv.Value)
		_, _ = h.Write(buf)
		if _, err := f.Write(buf); err != nil {
			return err
		}
	}
	if err := f.end(); err != nil {
		return err
	}
	_, err := f.w.Write(binary.BigEndian.AppendUint64(nil, h.Sum64()))
	return err
}

// Import replaces what the store has of the group by an image. Its own records go first and come last, so that
// what an interrupted import leaves is not taken for a whole copy. Load must follow.
func (g *GroupMachine) Import(ctx context.Context, r io.Reader) error {
	in := bufio.NewReaderSize(r, 64<<10)
	head, err := in.Peek(len(imageMagic))
	if err != nil || string(head) != imageMagic {
		shard, single := g.id.Single()
		if !single {
			return fmt.Errorf("%w: the image of group %d has an unknown format", base.ErrCorrupt, g.id)
		}
		_, err := g.store.Import(ctx, shard, in)
		return err
	}
	_, _ = in.Discard(len(imageMagic))
	if v, err := in.ReadByte(); err != nil || v != imageVersion {
		return fmt.Errorf("%w: image of group %d has version %d, expected %d", base.ErrCorrupt, g.id, v, imageVersion)
	}
	frames := &frameReader{r: in}
	buf, err := frames.next()
	if err != nil {
		return err
	}
	size := max(len(buf)-8, 0)
	if sum := wire.AppendUint64(nil, xxhash.Sum64(buf[:size])); !bytes.Equal(sum, buf[size:]) {
		return fmt.Errorf("%w: image of group %d: its shard list is corrupt", base.ErrCorrupt, g.id)
	}
	image, err := decodeGroupState(buf[:size])
	if err != nil {
		return err
	}
	if err := forgetDurably(g.store, g.id); err != nil {
		return err
	}
	for _, shard := range image.shards {
		if err := g.importShard(ctx, shard, frames); err != nil {
			return fmt.Errorf("shard %d: %w", shard, err)
		}
	}
	return g.importRecords(frames)
}

// importShard reads the stream of a shard. One that belongs to a later group here stays: the image is
// from before it was moved.
func (g *GroupMachine) importShard(ctx context.Context, shard base.ShardID, frames *frameReader) error {
	if int(shard) >= g.store.Identity().Shards {
		return fmt.Errorf("%w: image of group %d", base.ErrCorrupt, g.id)
	}
	owner, err := OwnerOf(g.store.Space(shard), shard)
	if err != nil {
		return err
	}
	if !g.id.Before(owner) {
		if _, err := g.store.Import(ctx, shard, frames); err != nil {
			return err
		}
	}
	if _, err := io.Copy(io.Discard, frames); err != nil {
		return err
	}
	frames.ended = false
	return nil
}

func (g *GroupMachine) importRecords(frames *frameReader) error {
	b := g.store.NewBatch()
	defer b.Release()
	to, h := locationOf(g.id), xxhash.New()
	for {
		buf, err := frames.next()
		if err != nil {
			return err
		}
		if len(buf) == 0 {
			break
		}
		_, _ = h.Write(buf)
		r := wire.NewReader(buf)
		key, value := r.Bytes(len(buf)), r.Bytes(len(buf))
		if err := r.Close(); err != nil {
			return fmt.Errorf("%w: image of group %d: %w", base.ErrCorrupt, g.id, err)
		}
		b.Set(to.shard, storage.KindMeta, to.key(key), bytes.Clone(value))
	}
	var sum [8]byte
	if _, err := io.ReadFull(frames.r, sum[:]); err != nil || binary.BigEndian.Uint64(sum[:]) != h.Sum64() {
		return fmt.Errorf("%w: image of group %d: its records are corrupt", base.ErrCorrupt, g.id)
	}
	return b.Apply()
}

// forgetDurably deletes the records of a group, if there are any, before anything else is changed.
func forgetDurably(store *storage.Store, id base.GroupID) error {
	b := store.NewBatch()
	defer b.Release()
	if err := forget(store, b, id); err != nil || b.Empty() {
		return err
	}
	return errors.Join(b.Apply(), store.Sync())
}

// forget deletes the records of a group that are among the entries of the node.
func forget(store *storage.Store, b *storage.Batch, id base.GroupID) error {
	at := locationOf(id)
	for kv, err := range (records{at, store.Space(at.shard)}).all(nil) {
		if err != nil {
			return err
		}
		b.Unset(at.shard, storage.KindMeta, at.key(kv.Key))
	}
	return nil
}

// frameReader reads the frames of one stream as a whole.
type frameReader struct {
	r     *bufio.Reader
	left  int
	ended bool
}

// size begins the next frame; it is 0 at an end.
func (f *frameReader) size() (int, error) {
	var size [4]byte
	if _, err := io.ReadFull(f.r, size[:]); err != nil {
		return 0, fmt.Errorf("%w: truncated image: %w", base.ErrCorrupt, err)
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxFrameBytes {
		return 0, fmt.Errorf("%w: an image has a frame of %d bytes", base.ErrCorrupt, n)
	}
	return int(n), nil
}

// Read implements io.Reader. It ends with an empty frame.
func (f *frameReader) Read(b []byte) (int, error) {
	if f.left == 0 && !f.ended {
		n, err := f.size()
		if err != nil {
			return 0, err
		}
		f.left, f.ended = n, n == 0
	}
	if f.ended {
		return 0, io.EOF
	}
	n, err := f.r.Read(b[:min(len(b), f.left)])
	f.left -= n
	return n, err
}

// next returns a whole frame.
func (f *frameReader) next() ([]byte, error) {
	n, err := f.size()
	if err != nil {
		return nil, err
	}
	var buf bytes.Buffer // not allocated at once: the size may be damaged
	if _, err := io.CopyN(&buf, f.r, int64(n)); err != nil {
		return nil, fmt.Errorf("%w: truncated image: %w", base.ErrCorrupt, err)
	}
	return buf.Bytes(), nil
}

// OwnedShards returns the shards with data that belong to a group. It goes by what the shards say: a copy that
// was interrupted has left them without the records of the group.
func OwnedShards(store *storage.Store, id base.GroupID) (owned []base.ShardID, err error) {
	first, last := base.ShardID(0), base.ShardID(store.Identity().Shards-1)
	if shard, single := id.Single(); single {
		first, last = shard, shard
	}
	for shard := first; shard <= last; shard++ {
		if owner, has, err := DataOwner(store, shard); err != nil {
			return nil, err
		} else if has && owner == id {
			owned = append(owned, shard)
		}
	}
	return owned, nil
}

// DataOwner returns the group that the data of a shard belong to, if it has any.
func DataOwner(store *storage.Store, shard base.ShardID) (owner base.GroupID, has bool, err error) {
	if has, err = store.HasShard(shard); err != nil || !has {
		return 0, false, err
	}
	owner, err = OwnerOf(store.Space(shard), shard)
	return owner, true, err
}

// Drop deletes, durably, what the store has of a group: its records, and then the shards that belong to it, so that
// a part of them is not taken for a whole copy. Usually there is nothing, and then it does not write.
func Drop(store *storage.Store, id base.GroupID) error {
	owned, err := OwnedShards(store, id)
	if err != nil {
		return err
	}
	b := store.NewBatch()
	defer b.Release()
	if err := forget(store, b, id); err != nil {
		return err
	}
	if b.Empty() && len(owned) == 0 {
		return nil
	}
	if err := b.Apply(); err != nil {
		return err
	}
	for _, shard := range owned {
		err := store.DropShardIf(shard, func() (bool, error) { // a copy of a later group may have replaced it by now
			owner, err := OwnerOf(store.Space(shard), shard)
			return owner == id, err
		})
		if err != nil {
			return err
		}
	}
	return store.Sync()
}
