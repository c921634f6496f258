package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/distributedcache/cache/internal/base/poison"
)

// A frame is what goes over a connection between two nodes: a header of
// FrameHeaderBytes and a payload.
//
//	 0  version     1 byte, FrameVersion
//	 1  kind        1 byte, defined by the protocol of the connection
//	 2  reserved    2 bytes, zero
//	 4  length      4 bytes, of the payload
//	 8  checksum    4 bytes, CRC-32C of the 8 bytes above and the payload
//	12  payload
const (
	FrameVersion     = 1
	FrameHeaderBytes = 12

	frameSumAt = 8
)

// MaxFrameBytes is the maximum length of a frame. It keeps every length within
// a 32-bit int. Readers set far lower limits.
const MaxFrameBytes = 1 << 30

// growBytes is how far Fill allocates ahead of the bytes that have arrived. Once more than that has arrived, the buffer doubles
// instead. A header that announces a long payload therefore costs little memory until the payload arrives.
const growBytes = 1 << 20

// keepFrameBytes is the largest buffer that a FrameReader keeps indefinitely. A larger buffer is released after keepFrames consecutive
// frames of at most keepFrameBytes, so that a single long frame does not hold memory forever.
const (
	keepFrameBytes = 256 << 10
	keepFrames     = 64
)

// castagnoli selects CRC-32C, which processors compute in hardware.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// FrameSizeError reports a frame that is longer than its reader or writer
// accepts. It wraps ErrMalformed.
type FrameSizeError struct {
	Bytes uint64 // the length of the whole frame
	Limit int
}

// Error implements error.
func (e *FrameSizeError) Error() string {
	return fmt.Sprintf("%v: frame of %d bytes, at most %d are accepted", ErrMalformed, e.Bytes, e.Limit)
}

// Unwrap returns ErrMalformed.
func (e *FrameSizeError) Unwrap() error { return ErrMalformed }

// BeginFrame appends room for the header of a frame to buf. The caller then
// appends the payload and calls FinishFrame.
func BeginFrame(buf []byte) []byte {
	return append(buf, make([]byte, FrameHeaderBytes)...)
}

// FinishFrame fills in the header of frame, which consists of the room from
// BeginFrame followed by the payload. Any error is a *FrameSizeError.
func FinishFrame(frame []byte, kind byte) error {
	if len(frame) > MaxFrameBytes {
		return &FrameSizeError{Bytes: uint64(len(frame)), Limit: MaxFrameBytes}
	}
	frame[0], frame[1], frame[2], frame[3] = FrameVersion, kind, 0, 0
	binary.BigEndian.PutUint32(frame[4:], uint32(len(frame)-FrameHeaderBytes))
	binary.BigEndian.PutUint32(frame[frameSumAt:], frameSum(frame))
	return nil
}

// FrameBytes returns the length of the whole frame that begins with header. It
// reads only the first FrameHeaderBytes, and does not verify the checksum.
func FrameBytes(header []byte) (int, error) {
	switch {
	case len(header) < FrameHeaderBytes:
		return 0, fmt.Errorf("%w: truncated frame header", ErrMalformed)
	case header[0] != FrameVersion:
		return 0, fmt.Errorf("%w: frame version %d, only %d is supported", ErrMalformed, header[0], FrameVersion)
	case header[2] != 0 || header[3] != 0:
		return 0, fmt.Errorf("%w: a reserved byte of a frame is not zero", ErrMalformed)
	}
	n := FrameHeaderBytes + uint64(binary.BigEndian.Uint32(header[4:]))
	if n > MaxFrameBytes {
		return 0, &FrameSizeError{Bytes: n, Limit: MaxFrameBytes}
	}
	return int(n), nil
}

func frameSum(frame []byte) uint32 {
	return crc32.Update(crc32.Checksum(frame[:frameSumAt], castagnoli), castagnoli, frame[FrameHeaderBytes:])
}

// FrameReader reads the frames of one connection into a buffer that it reuses.
// It is not safe for concurrent use.
type FrameReader struct {
	r     io.Reader
	limit int
	buf   []byte
	small int // frames in a row that needed no more than keepFrameBytes
}

// NewFrameReader returns a reader of frames of at most limit bytes, headers
// included. It reads twice for each frame, so r should be buffered.
func NewFrameReader(r io.Reader, limit int) *FrameReader {
	return &FrameReader{r: r, limit: min(limit, MaxFrameBytes)}
}

// Next returns the next frame. The payload is valid until the following call.
//
// The error is io.EOF if the stream ends between two frames. It wraps ErrMalformed for an invalid frame, and is a *FrameSizeError for a
// frame over the limit. Any other error comes from the underlying reader. After an error, the position in the stream is lost.
func (r *FrameReader) Next() (kind byte, payload []byte, err error) {
	poison.Reset(r.buf)
	r.shrink()
	if cap(r.buf) < FrameHeaderBytes {
		r.buf = make([]byte, 0, 4096)
	}
	r.buf = r.buf[:FrameHeaderBytes]
	if _, err := io.ReadFull(r.r, r.buf); err != nil {
		return 0, nil, err
	}
	n, err := FrameBytes(r.buf)
	if err != nil {
		return 0, nil, err
	}
	if n > r.limit {
		return 0, nil, &FrameSizeError{Bytes: uint64(n), Limit: r.limit}
	}
	if r.buf, err = Fill(r.r, r.buf, n); err != nil {
		return 0, nil, err
	}
	if frameSum(r.buf) != binary.BigEndian.Uint32(r.buf[frameSumAt:]) {
		return 0, nil, fmt.Errorf("%w: frame checksum mismatch", ErrMalformed)
	}
	return r.buf[1], r.buf[FrameHeaderBytes:n:n], nil
}

// Fill appends bytes from r to buf until buf has length n. On an error it also returns the bytes read so far. If r ends early, the
// error is io.ErrUnexpectedEOF.
func Fill(r io.Reader, buf []byte, n int) ([]byte, error) {
	for len(buf) < n {
		have := len(buf)
		step := min(n-have, max(growBytes, have))
		if cap(buf) < have+step {
			buf = append(make([]byte, 0, have+step), buf...)
		}
		read, err := io.ReadFull(r, buf[have:have+step])
		buf = buf[:have+read]
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return buf, err
		}
	}
	return buf, nil
}

// shrink releases a large buffer whose size has not been needed for keepFrames frames.
func (r *FrameReader) shrink() {
	if len(r.buf) > keepFrameBytes || cap(r.buf) <= keepFrameBytes {
		r.small = 0
		return
	}
	if r.small++; r.small >= keepFrames {
		r.buf, r.small = nil, 0
	}
}
