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

// An image is the data that a snapshot transfer sends for one group. For a group that has always had one shard, the image is
// that shard's stream, which includes the group's metadata. For any other group, the image is
//
//	magic 8 bytes | version u8 | frames
//
// A frame is a length, u32, followed by that many bytes. The frames are, in order:
//
//   - The list of shards, encoded as a groupState, followed by its xxHash. A corrupt list would overwrite the wrong shards.
//   - For each shard, its stream in any number of frames, and then an empty frame.
//   - The group's metadata records, each with its key and value in one frame, and then an empty frame.
//
// The image ends with the xxHash of the metadata records.
const (
	imageMagic    = "\x89DCG\r\n\x1a\n"
	imageVersion  = 1
	maxFrameBytes = 1 << 30
)

// Export writes the image of a group from a storage snapshot. It omits shards that belong to another group in that snapshot.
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

// frameWriter writes the data of each Write call as one frame.
type frameWriter struct{ w io.Writer }

// Write implements io.Writer.
func (f frameWriter) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil // an empty frame would mark the end of the stream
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

// Import replaces the group's data in the store with an image. The group's metadata is deleted first and written last, so that
// the remains of an interrupted import are not mistaken for a complete replica. Load must be called afterwards.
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

// importShard imports the stream of one shard. If the shard belongs to a later group on this node, the stream is discarded,
// because the image predates the regrouping.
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

// forgetDurably deletes the metadata of a group, if there is any, and syncs the deletion before anything else is changed.
func forgetDurably(store *storage.Store, id base.GroupID) error {
	b := store.NewBatch()
	defer b.Release()
	if err := forget(store, b, id); err != nil || b.Empty() {
		return err
	}
	return errors.Join(b.Apply(), store.Sync())
}

// forget deletes the metadata that a group has in the node's space.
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

// frameReader reads a sequence of frames as one stream.
type frameReader struct {
	r     *bufio.Reader
	left  int
	ended bool
}

// size reads the length of the next frame. It is 0 at the end of a stream.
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

// Read implements io.Reader. It returns io.EOF at an empty frame.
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
	var buf bytes.Buffer // grown gradually, because the length may be corrupt
	if _, err := io.CopyN(&buf, f.r, int64(n)); err != nil {
		return nil, fmt.Errorf("%w: truncated image: %w", base.ErrCorrupt, err)
	}
	return buf.Bytes(), nil
}

// OwnedShards returns the shards that have data and belong to a group. It reads the owner that each shard stores, because an
// interrupted import leaves shards without the group's metadata.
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

// Drop durably deletes a group from the store. It deletes the metadata before the shards, so that a partial deletion is not
// mistaken for a complete replica. Usually the store has nothing of the group, and then Drop does not write.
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
		err := store.DropShardIf(shard, func() (bool, error) { // the image of a later group may have replaced the shard meanwhile
			owner, err := OwnerOf(store.Space(shard), shard)
			return owner == id, err
		})
		if err != nil {
			return err
		}
	}
	return store.Sync()
}
