package stream

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
)

var errWriterClosed = errors.New("stream writer closed")

// Writer writes one stream. Add the entries in key order, and then call Close. A reader reports a stream that was not closed as
// truncated. After the first error, all calls return that error.
type Writer struct {
	w      io.Writer
	info   Info
	digest hash.Hash
	frame  []byte // scratch
	block  []byte // content of the open block
	count  uint32 // entries of the open block
	last   []byte // the most recently added key
	err    error
}

// NewWriter writes the header to w and returns a Writer for the rest. The
// Writer makes few, large writes; it never closes w.
func NewWriter(w io.Writer, h Header) (*Writer, error) {
	if err := h.Validate(); err != nil {
		return nil, err
	}
	sw := &Writer{
		w:      w,
		info:   Info{Header: h},
		digest: sha256.New(),
		block:  make([]byte, 0, targetBlockBytes+targetBlockBytes/8),
	}
	head := appendHeader(nil, h)
	sw.digest.Write(head[:digestedHeaderBytes])
	return sw, sw.write(head)
}

// Add appends one entry, and copies its key and value. key must be greater than all earlier keys. For an invalid entry, the error
// wraps ErrInvalid or ErrTooLarge.
func (w *Writer) Add(key, value []byte) error {
	if w.err != nil {
		return w.err
	}
	if err := w.check(key, value); err != nil {
		w.err = err
		return err
	}
	w.block = binary.AppendUvarint(w.block, uint64(len(key)))
	w.block = binary.AppendUvarint(w.block, uint64(len(value)))
	w.block = append(w.block, key...)
	w.block = append(w.block, value...)
	w.last = append(poison.Reset(w.last), key...)
	w.count++
	w.info.Entries++
	w.info.PayloadBytes += uint64(len(key) + len(value))
	if len(w.block) >= targetBlockBytes {
		return w.flush()
	}
	return nil
}

func (w *Writer) check(key, value []byte) error {
	switch {
	case len(key) == 0:
		return fmt.Errorf("%w: empty key in a shard stream", base.ErrInvalid)
	case len(key) > MaxKeyBytes:
		return fmt.Errorf("%w: key of %d bytes in a shard stream, at most %d are allowed", base.ErrTooLarge, len(key), MaxKeyBytes)
	case len(value) > MaxValueBytes:
		return fmt.Errorf("%w: value of %d bytes in a shard stream, at most %d are allowed", base.ErrTooLarge, len(value), MaxValueBytes)
	case w.info.Entries > 0 && bytes.Compare(key, w.last) <= 0:
		return fmt.Errorf("%w: key %.40x after %.40x in a shard stream", base.ErrInvalid, key, w.last)
	case w.info.Blocks == math.MaxUint32:
		return fmt.Errorf("%w: more than %d blocks in a shard stream", base.ErrTooLarge, w.info.Blocks)
	}
	return nil
}

// Close writes what is pending and the trailer, and returns the description
// of the whole stream. It does not close the underlying writer.
func (w *Writer) Close() (Info, error) {
	if w.err == nil && w.count > 0 {
		w.err = w.flush()
	}
	if w.err != nil {
		return Info{}, w.err
	}
	w.info.Digest = contentDigest(w.digest, &w.info)
	if err := w.writeBlock(kindTrailer, 0, appendTrailer(nil, &w.info)); err != nil {
		return Info{}, err
	}
	w.err = errWriterClosed
	return w.info, nil
}

// flush writes the open block.
func (w *Writer) flush() error {
	if err := w.writeBlock(kindData, w.count, w.block); err != nil {
		return err
	}
	w.info.Blocks++
	w.count, w.block = 0, poison.Reset(w.block)
	return nil
}

func (w *Writer) writeBlock(kind byte, entries uint32, content []byte) error {
	w.frame = appendFrame(poison.Reset(w.frame), frame{
		kind:    kind,
		number:  w.info.Blocks,
		entries: entries,
		length:  uint32(len(content)),
		sum:     xxhash.Sum64(content),
	})
	if kind == kindData {
		w.digest.Write(w.frame)
		w.digest.Write(content)
	}
	if err := w.write(w.frame); err != nil {
		return err
	}
	return w.write(content)
}

func (w *Writer) write(p []byte) error {
	n, err := w.w.Write(p)
	if err == nil && n != len(p) {
		err = io.ErrShortWrite
	}
	w.info.StreamBytes += uint64(max(n, 0))
	if err != nil {
		w.err = fmt.Errorf("writing a shard stream: %w", err)
	}
	return w.err
}

// appendTrailer appends the content of the trailer.
func appendTrailer(buf []byte, info *Info) []byte {
	buf = appendCounts(buf, info)
	return append(buf, info.Digest[:]...)
}

func appendCounts(buf []byte, info *Info) []byte {
	buf = binary.BigEndian.AppendUint64(buf, info.Entries)
	buf = binary.BigEndian.AppendUint64(buf, info.PayloadBytes)
	return binary.BigEndian.AppendUint32(buf, info.Blocks)
}

// contentDigest adds the counts to d, the running digest of the header and blocks, and returns the final digest.
func contentDigest(d hash.Hash, info *Info) (sum [digestBytes]byte) {
	d.Write(appendCounts(nil, info))
	d.Sum(sum[:0])
	return sum
}
