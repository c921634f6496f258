package proto

import (
	"cmp"
	"io"

	"github.com/distributedcache/cache/internal/base/poison"
)

const (
	// minBuffer is all that a connection with small commands needs. A larger buffer has as much room after its command.
	minBuffer = 1 << 10
	// RetainedBuffer is the largest buffer that is kept between commands.
	RetainedBuffer = 64 << 10
	// maxLookahead is how far a buffer may grow on the word of a declared length. It covers the largest value.
	maxLookahead = 4<<20 + RetainedBuffer
	// minArgBytes is the length of an empty bulk string.
	minArgBytes = len("$0\r\n\r\n")
)

// Buffered returns the number of bytes that have been read but not returned.
func (r *Reader) Buffered() int { return len(r.buf) - r.start }

// Size returns the memory that the reader needs for the next Fill, and for the command that may then be complete.
func (r *Reader) Size() int {
	next := r.nextBuffer()
	size := cmp.Or(next, cap(r.buf))
	args := len(r.spans) + min(r.missing, size/minArgBytes+1)
	if next > 0 && r.start > r.freed {
		size += cap(r.buf)
	}
	return size + r.retired + max(cap(r.args), cap(r.spans), args)*argBytes
}

// Allocates reports whether the next Fill needs a new buffer.
func (r *Reader) Allocates() bool { return r.nextBuffer() > 0 }

// Grows reports whether the next Fill allocates more than it has to, because the client sends much.
func (r *Reader) Grows() bool { return r.nextBuffer() > r.neededBuffer() }

// Economize makes the next Fill allocate only what it has to.
func (r *Reader) Economize() { r.full = false }

// Completes reports whether the buffer of the next Fill has room for the rest of a command, and for little more.
func (r *Reader) Completes() bool {
	spare := cmp.Or(r.nextBuffer(), cap(r.buf)) - r.need
	inLastArgument := r.missing == 1 && r.need > r.Buffered()
	return inLastArgument && spare >= 0 && spare <= minBuffer
}

// Shed gives up the memory that is kept between commands, if there is no input.
func (r *Reader) Shed() {
	if len(r.buf) == 0 {
		*r = Reader{Limit: r.Limit}
	}
}

// Recycle invalidates the commands returned so far.
func (r *Reader) Recycle() {
	poison.Reset(r.buf[r.freed:r.start])
	r.freed, r.retired = r.start, 0
	clear(r.args)
	r.args = r.args[:0]
}

// Release is Recycle that also reclaims their space in the buffer. It moves the remaining input.
func (r *Reader) Release() { r.release(RetainedBuffer) }

// Trim is Release that keeps no room for further commands.
func (r *Reader) Trim() {
	r.release(minBuffer)
	r.Economize()
	r.Shed()
}

func (r *Reader) release(retained int) {
	r.Recycle()
	rest := r.buf[r.start:]
	switch {
	case r.start == 0:
	case cap(r.buf) > max(retained, len(rest)+minBuffer):
		r.buf = append(make([]byte, 0, len(rest)+minBuffer), rest...)
	default:
		r.buf = r.buf[:copy(r.buf, rest)]
	}
	r.start, r.freed = 0, 0
	retainedArgs := retained / 64
	if cap(r.args) > retainedArgs {
		r.args = nil
	}
	if r.missing == 0 {
		r.spans = r.spans[:0]
	}
	if cap(r.spans) > retainedArgs && r.missing == 0 {
		r.spans = nil
	}
}

// neededBuffer returns the size of the buffer that Fill has to allocate, or 0 if it has room.
func (r *Reader) neededBuffer() int {
	if len(r.buf) < cap(r.buf) {
		return 0
	}
	buffered := r.Buffered()
	declared := min(r.need, buffered+max(buffered, maxLookahead))
	if r.missing == 1 && declared > buffered {
		return declared + minBuffer
	}
	return max(declared, min(buffered+buffered/2, max(r.Limit, buffered))) + minBuffer
}

// nextBuffer returns the size of the buffer that Fill is about to allocate, or 0.
func (r *Reader) nextBuffer() int {
	if r.full && cap(r.buf) < RetainedBuffer {
		return max(r.neededBuffer(), min(2*cap(r.buf), RetainedBuffer))
	}
	return r.neededBuffer()
}

// Fill reads once from src. Commands returned earlier stay valid.
func (r *Reader) Fill(src io.Reader) error {
	if size := r.nextBuffer(); size > 0 {
		if r.start > r.freed {
			r.retired += cap(r.buf)
		}
		r.buf = append(make([]byte, 0, size), r.buf[r.start:]...)
		r.start, r.freed = 0, 0
	}
	n, err := src.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf = r.buf[:len(r.buf)+n]
	r.full = len(r.buf) == cap(r.buf)
	if n > 0 {
		return nil // a lasting error is returned by the next read
	}
	return err
}
