package cryptfs

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
)

// Streams that are written once and sequentially, such as backup files, are sealed: encrypted and authenticated in segments. The
// segments follow the header. Each has a random nonce, up to 64 KiB of contents, and an authentication tag. The tag also covers the
// segment's number and whether it is the last. So any modification, reordering or truncation is detected.
const (
	segmentBytes  = 64 << 10
	segmentExtras = 12 + 16 // nonce and tag
)

// SealedBytes returns how many bytes a stream takes when it is encrypted.
func SealedBytes(contents int64) int64 {
	segments := max((contents+segmentBytes-1)/segmentBytes, 1)
	return headerBytes + contents + segments*segmentExtras
}

// sealer is the cipher of one stream, and the number of its next segment.
type sealer struct {
	aead cipher.AEAD
	next uint64
}

func newSealer(k fileKey) (*sealer, error) {
	aead, err := cipher.NewGCMWithRandomNonce(k.block)
	return &sealer{aead: aead}, err
}

// additionalData returns the additional authenticated data of the next segment, and advances the segment number.
func (s *sealer) additionalData(last bool) []byte {
	about := binary.BigEndian.AppendUint64(nil, s.next)
	s.next++
	if last {
		return append(about, 1)
	}
	return append(about, 0)
}

// SealWriter encrypts a stream. Close writes its last segment, and does not close w.
type SealWriter struct {
	w      io.Writer
	sealer *sealer
	buf    []byte
	out    []byte
}

// NewSealWriter writes the header of an encrypted stream to w, and returns a writer for its contents. key is KeyBytes long.
func NewSealWriter(w io.Writer, key []byte) (*SealWriter, error) {
	header, k, err := newHeader(cipherSegments, 0, key)
	if err != nil {
		return nil, err
	}
	s, err := newSealer(k)
	if err == nil {
		_, err = w.Write(header[:])
	}
	return &SealWriter{w: w, sealer: s}, err
}

// Write implements io.Writer.
func (s *SealWriter) Write(p []byte) (int, error) {
	done := 0
	for done < len(p) {
		if len(s.buf) == segmentBytes { // more data follows, so this segment is not the last
			if err := s.flush(false); err != nil {
				return done, err
			}
		}
		n := min(segmentBytes-len(s.buf), len(p)-done)
		s.buf = append(s.buf, p[done:done+n]...)
		done += n
	}
	return done, nil
}

func (s *SealWriter) flush(last bool) error {
	s.out = s.sealer.aead.Seal(poison.Reset(s.out), nil, s.buf, s.sealer.additionalData(last))
	s.buf = poison.Reset(s.buf)
	_, err := s.w.Write(s.out)
	return err
}

// Close writes the last segment.
func (s *SealWriter) Close() error { return s.flush(true) }

// sealReader decrypts a stream.
type sealReader struct {
	r      io.Reader
	sealer *sealer
	in     []byte // the next segment, plus one byte that shows whether another follows
	have   int
	out    []byte
	err    error
}

// NewSealReader returns a reader that decrypts a stream. Its errors wrap ErrCorrupt if the stream was modified or truncated.
func NewSealReader(r io.Reader, key []byte) (io.Reader, error) {
	header := make([]byte, headerBytes)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, wrapTruncation(err)
	}
	k, err := readHeader(cipherSegments, header, map[uint32][]byte{0: key})
	if err != nil {
		return nil, err
	}
	s, err := newSealer(k)
	return &sealReader{r: r, sealer: s, in: make([]byte, segmentBytes+segmentExtras+1)}, err
}

// wrapTruncation converts an unexpected end of the input into ErrCorrupt.
func wrapTruncation(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: an encrypted stream is truncated", base.ErrCorrupt)
	}
	return err
}

// Read implements io.Reader.
func (s *sealReader) Read(p []byte) (int, error) {
	for len(s.out) == 0 && s.err == nil {
		s.fill()
	}
	if len(s.out) == 0 {
		return 0, s.err
	}
	n := copy(p, s.out)
	s.out = s.out[n:]
	return n, nil
}

// fill decrypts the next segment.
func (s *sealReader) fill() {
	n, err := io.ReadFull(s.r, s.in[s.have:])
	n += s.have
	last := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if err != nil && !last {
		s.err = err
		return
	}
	segment := s.in[:n]
	if !last {
		segment = s.in[:n-1]
	}
	if s.out, err = s.sealer.aead.Open(poison.Reset(s.out), nil, segment, s.sealer.additionalData(last)); err != nil {
		s.out, s.err = nil, fmt.Errorf("%w: segment %d of an encrypted stream is modified or missing", base.ErrCorrupt, s.sealer.next-1)
		return
	}
	if last {
		s.err = io.EOF
		return
	}
	s.in[0], s.have = s.in[n-1], 1
}
