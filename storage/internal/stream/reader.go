package stream

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Reader reads and verifies one stream. It verifies each block before it returns the block's entries, but only io.EOF shows that
// the stream is complete. A caller that cannot undo its work must wait for io.EOF before it acts on the entries.
type Reader struct {
	r      io.Reader
	info   Info
	digest hash.Hash
	frame  []byte // the frame of the current block
	block  []byte // content of the current block, grown and reused
	rest   []byte // the unread part of block
	left   uint32 // the number of entries in rest
	at     place  // the location of the current block
	last   []byte // a copy of the last key of the previous block
	key    []byte // the most recently returned key, which points into block
	err    error  // the first error, which all later calls return
}

// NewReader reads and checks the header. An error wraps ErrCorrupt,
// ErrInvalid (another version) or the error of r.
func NewReader(r io.Reader) (*Reader, error) {
	sr := &Reader{r: r, digest: sha256.New()}
	head, err := sr.fill(nil, headerBytes, place{part: partHeader})
	if err != nil {
		return nil, err
	}
	h, err := decodeHeader(head)
	if err != nil {
		return nil, err
	}
	sr.info.Header = h
	sr.digest.Write(head[:digestedHeaderBytes])
	return sr, nil
}

// Header returns the header.
func (r *Reader) Header() Header { return r.info.Header }

// Info returns what the whole stream holds. It is complete once Next has
// returned io.EOF.
func (r *Reader) Info() Info { return r.info }

// Next returns the next entry. Both slices are valid until the following call, and must not be modified. After the last entry, it
// returns io.EOF if the whole stream was intact and nothing follows it. Once it has returned an error, it keeps returning that error.
func (r *Reader) Next() (key, value []byte, err error) {
	if r.err == nil && r.left == 0 {
		r.err = r.nextBlock()
	}
	if r.err != nil {
		return nil, nil, r.err
	}
	key, value, err = r.entry()
	if err != nil {
		r.err = err
		return nil, nil, err
	}
	r.key = key
	r.left--
	r.info.Entries++
	r.info.PayloadBytes += uint64(len(key) + len(value))
	return key, value, nil
}

// entry decodes one entry of the current block.
func (r *Reader) entry() (key, value []byte, err error) {
	keyLen, n := uvarint(r.rest)
	if n <= 0 || keyLen == 0 || keyLen > MaxKeyBytes {
		return nil, nil, r.at.corrupt("length of a key is out of bounds")
	}
	rest := r.rest[n:]
	valueLen, n := uvarint(rest)
	if n <= 0 || valueLen > MaxValueBytes {
		return nil, nil, r.at.corrupt("length of a value is out of bounds")
	}
	rest = rest[n:]
	if keyLen+valueLen > uint64(len(rest)) {
		return nil, nil, r.at.corrupt("an entry is longer than its block")
	}
	key = rest[:keyLen:keyLen]
	value = rest[keyLen : keyLen+valueLen : keyLen+valueLen]
	r.rest = rest[keyLen+valueLen:]
	before := r.key
	if before == nil {
		before = r.last
	}
	if c := bytes.Compare(key, before); c == 0 {
		return nil, nil, r.at.corrupt("duplicate key %.40x", key)
	} else if c < 0 {
		return nil, nil, r.at.corrupt("key %.40x after %.40x: not sorted", key, before)
	}
	return key, value, nil
}

// uvarint decodes a varint, and accepts only the shortest form, so that equal entries have equal bytes. n <= 0 means that buf does
// not start with a valid varint.
func uvarint(buf []byte) (v uint64, n int) {
	v, n = binary.Uvarint(buf)
	if n > 1 && buf[n-1] == 0 {
		return 0, 0
	}
	return v, n
}

// nextBlock reads and verifies the next block. At the end of an intact stream, it returns io.EOF.
func (r *Reader) nextBlock() error {
	if len(r.rest) > 0 {
		return r.at.corrupt("%d bytes after its last entry", len(r.rest))
	}
	if r.key != nil {
		r.last = append(poison.Reset(r.last), r.key...)
		r.key = nil
	}
	r.at = place{part: partBlock, block: int64(r.info.Blocks), offset: int64(r.info.StreamBytes)}
	var err error
	if r.frame, err = r.fill(r.frame, frameBytes, r.at); err != nil {
		return err
	}
	f, err := decodeFrame(r.frame, r.at)
	if err != nil {
		return err
	}
	if f.kind == kindTrailer {
		r.at.part = partTrailer
	}
	if r.block, err = r.fill(r.block, int(f.length), r.at); err != nil {
		return err
	}
	if xxhash.Sum64(r.block) != f.sum {
		return r.at.corrupt("checksum of its content does not match")
	}
	if f.kind == kindTrailer {
		return r.trailer()
	}
	r.digest.Write(r.frame)
	r.digest.Write(r.block)
	r.rest, r.left = r.block, f.entries
	r.info.Blocks++
	return nil
}

// trailer checks the trailer in r.block and that nothing follows it.
func (r *Reader) trailer() error {
	entries := binary.BigEndian.Uint64(r.block)
	payload := binary.BigEndian.Uint64(r.block[8:])
	blocks := binary.BigEndian.Uint32(r.block[16:])
	switch {
	case entries != r.info.Entries:
		return r.at.corrupt("declares %d entries, found %d", entries, r.info.Entries)
	case payload != r.info.PayloadBytes:
		return r.at.corrupt("declares %d bytes of keys and values, found %d", payload, r.info.PayloadBytes)
	case blocks != r.info.Blocks:
		return r.at.corrupt("declares %d blocks, found %d", blocks, r.info.Blocks)
	}
	r.info.Digest = contentDigest(r.digest, &r.info)
	if string(r.block[20:]) != string(r.info.Digest[:]) {
		return r.at.corrupt("digest does not match")
	}
	var extra [1]byte
	switch n, err := io.ReadFull(r.r, extra[:]); {
	case n > 0:
		return r.at.corrupt("more bytes follow the end")
	case !errors.Is(err, io.EOF):
		return fmt.Errorf("reading a shard stream: %w", err)
	}
	return io.EOF
}

// fill reads n bytes into buf. If the stream ends earlier, it reports a truncation.
func (r *Reader) fill(buf []byte, n int, at place) ([]byte, error) {
	buf, err := wire.Fill(r.r, poison.Reset(buf), n)
	r.info.StreamBytes += uint64(len(buf))
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return buf, at.corrupt("the stream ends here, at byte %d: it is truncated", r.info.StreamBytes)
	}
	if err != nil {
		return buf, fmt.Errorf("reading a shard stream: %w", err)
	}
	return buf, nil
}
