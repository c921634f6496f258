package archiver

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// FormatVersion is the first format of the objects in an archive. The layout of an object is
//
//	"DCAR" | format u8 | key u64 | since u64 | last u64 | body | checksum u64
//
// The body is a zstd frame. If key is not 0, the body is instead a cryptfs stream that encrypts the object's name, its header and that
// frame. The checksum is the XXH64 of the name and all preceding bytes, so an object is valid only under its own name.
const FormatVersion = 1

// Later object formats have the same layout. Each corresponds to one cluster format, and keeps older releases from misreading its
// data: object format 2 to base.Format030, and so on. Object format 1 stands for all cluster formats up to base.Format020.
const (
	formatOffset = base.Format020 - FormatVersion // add this to an object format to get the cluster format
	newestFormat = base.NewestFormat - formatOffset
)

const (
	magic         = "DCAR"
	headerBytes   = len(magic) + 1 + 3*8
	checksumBytes = 8
	// maxPlainBytes bounds the contents of an object. It leaves room for the overhead of compression and encryption.
	maxPlainBytes = base.MaxObjectBytes - 1<<20
)

// header is the part of an object that can be read without a key.
type header struct {
	clusterFormat int    // the cluster format that the data needs; 0 if that is older than base.Format030
	key           uint64 // the ID of the data key; 0 if the object is not encrypted
	// Only segments have the following. They let the next archiver continue from the newest segment alone.
	since base.Version // the log is unbroken from here on, so it can be replayed on any base whose From is not older
	last  base.Version // the version of the newest change up to the end of the segment; 0 if unknown
}

// finalized reports whether the object was written after the upgrade from 0.2.0 was finalized.
func (h header) finalized() bool { return h.clusterFormat >= base.Format030 }

func (h header) append(buf []byte) []byte {
	format := byte(max(h.clusterFormat-formatOffset, FormatVersion))
	buf = append(append(buf, magic...), format)
	return wire.AppendUint64(wire.AppendUint64(wire.AppendUint64(buf, h.key), uint64(h.since)), uint64(h.last))
}

// encoder compresses objects, one at a time. The log and a base share one encoder, which halves their memory and leaves the other
// cores to the cache's callers.
type encoder struct {
	mu    sync.Mutex // protects the fields below
	zstd  *zstd.Encoder
	frame []byte
}

// newEncoder returns an encoder, which starts no goroutines.
func newEncoder() *encoder {
	e, _ := zstd.NewWriter(nil, // the options are valid
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20),
		zstd.WithEncoderCRC(false), zstd.WithZeroFrames(true))
	return &encoder{zstd: e}
}

// newDecoder returns a decoder for DecodeAll, which needs no Close.
func newDecoder() *zstd.Decoder {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxPlainBytes)) // the options are valid
	return d
}

// encodeObject returns the stored form of an object with the contents plain. key is nil if h.key is 0.
func encodeObject(e *encoder, name string, h header, key, plain []byte) (data []byte, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	frame := poison.Reset(e.frame)
	if key != nil {
		frame = h.append(append(frame, name...))
	}
	if frame = e.zstd.EncodeAll(plain, frame); cap(frame) <= 2*objectBytes {
		e.frame = frame
	}
	data = h.append(make([]byte, 0, headerBytes+int(cryptfs.SealedBytes(int64(len(frame))))+checksumBytes))
	if key == nil {
		data = append(data, frame...)
	} else if data, err = seal(data, key, frame); err != nil {
		return nil, err
	}
	return wire.AppendUint64(data, checksum(name, data)), nil
}

func checksum(name string, data []byte) uint64 {
	sum := xxhash.New()
	_, _ = sum.WriteString(name) // a hash does not fail
	_, _ = sum.Write(data)
	return sum.Sum64()
}

// seal appends the encrypted form of plain to buf.
func seal(buf, key, plain []byte) ([]byte, error) {
	out := bytes.NewBuffer(buf)
	w, err := cryptfs.NewSealWriter(out, key)
	if err != nil {
		return nil, err
	}
	_, _ = w.Write(plain) // a buffer does not fail
	err = w.Close()
	return out.Bytes(), err
}

func unseal(key, sealed []byte) ([]byte, error) {
	r, err := cryptfs.NewSealReader(bytes.NewReader(sealed), key)
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(make([]byte, 0, len(sealed)+bytes.MinRead))
	_, err = io.Copy(out, r)
	return out.Bytes(), err
}

func corrupt(name, format string, args ...any) error {
	return fmt.Errorf("%w: archive object %s: %s", base.ErrCorrupt, name, fmt.Sprintf(format, args...))
}

// decodeHeader verifies the checksum of an object, and returns its header and its body.
func decodeHeader(name string, data []byte) (header, []byte, error) {
	end := len(data) - checksumBytes
	if end < headerBytes || !bytes.HasPrefix(data, []byte(magic)) || checksum(name, data[:end]) != binary.BigEndian.Uint64(data[end:]) {
		return header{}, nil, corrupt(name, "checksum mismatch; it is truncated, modified or renamed")
	}
	r := wire.NewReader(data[len(magic):end])
	v := r.Byte()
	if v < FormatVersion || v > newestFormat {
		return header{}, nil, fmt.Errorf("%w: archive object %s has format %d, but the newest supported is %d; use a newer release", base.ErrInvalid, name, v, newestFormat)
	}
	h := header{key: r.Uint64(), since: base.Version(r.Uint64()), last: base.Version(r.Uint64())}
	if v > FormatVersion {
		h.clusterFormat = int(v) + formatOffset
	}
	return h, r.Rest(), nil
}

// decodeBody returns the contents of an object. key is nil if h.key is 0.
func decodeBody(d *zstd.Decoder, name string, h header, key, body []byte) ([]byte, error) {
	if key != nil {
		opened, err := unseal(key, body)
		if err != nil {
			return nil, corrupt(name, "%v", err)
		}
		var ok bool
		if body, ok = bytes.CutPrefix(opened, h.append([]byte(name))); !ok {
			return nil, corrupt(name, "it was encrypted under another name or header")
		}
	}
	plain, err := d.DecodeAll(body, nil)
	if err != nil {
		return nil, corrupt(name, "%v", err)
	}
	return plain, nil
}

// appendChange appends a change to the contents of a segment. previous is the version of the preceding change, or Segment.After.
//
//	kind u8 | version - previous | primary | secondary | put: expiry, value | range deletion: primary and secondary of the end
//
// Numbers are uvarints. Strings and values follow their length.
func appendChange(buf []byte, previous base.Version, e *base.Event) []byte {
	buf = wire.AppendUvarint(append(buf, byte(e.Kind)), uint64(e.Item.Version-previous))
	buf = appendKey(buf, e.Item.Key)
	switch e.Kind {
	case base.EventPut:
		buf = wire.AppendBytes(wire.AppendUvarint(buf, uint64(base.VersionAt(e.Item.ExpiresAt))), e.Item.Value)
	case base.EventDeleteRange:
		buf = appendKey(buf, e.End)
	}
	return buf
}

func appendKey(buf []byte, k base.Key) []byte {
	return wire.AppendString(wire.AppendString(buf, k.Primary), k.Secondary)
}

// readKey reads a key. It does not enforce the size limits of keys, because the bound of a range can be longer than a key.
func readKey(r *wire.Reader) base.Key {
	return base.Key{Primary: r.String(maxPlainBytes), Secondary: r.String(maxPlainBytes)}
}

// decodeChanges returns the changes in the contents of a segment. Their values alias plain.
func decodeChanges(s Segment, plain []byte) (changes []storage.Change, _ error) {
	err := eachChange(s, plain, func(c *storage.Change) error {
		changes = append(changes, *c)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return changes, nil
}

// eachChange calls visit with each change in the contents of a segment, until visit fails. All calls get the same *storage.Change,
// so visit must not keep the pointer.
func eachChange(s Segment, plain []byte, visit func(*storage.Change) error) error {
	r := wire.NewReader(plain)
	var c storage.Change
	for at := s.After; r.Len() > 0 && r.Err() == nil; {
		c = storage.Change{Kind: base.EventKind(r.Byte())}
		if at += base.Version(r.Number(uint64(s.To - at))); at == s.After {
			r.Fail("a change precedes the segment")
		}
		c.Version, c.Key = at, readKey(r)
		switch c.Kind {
		case base.EventPut:
			c.Record = storage.Record{Version: at, ExpiresAt: r.Number(math.MaxInt64), Value: r.Bytes(base.HardMaxValueBytes)}
		case base.EventDeleteRange:
			c.End = readKey(r)
		case base.EventDelete, base.EventExpire:
		default:
			r.Fail("unknown kind of change %d", c.Kind)
		}
		if r.Err() != nil {
			break
		}
		if err := visit(&c); err != nil {
			return err
		}
	}
	if err := r.Close(); err != nil {
		return corrupt(s.Name, "%v", err)
	}
	return nil
}
