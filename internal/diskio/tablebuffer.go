package diskio

import "bufio"

// tableBufferBytes is the size of the write buffer of a data file. Without a buffer, the engine would make a system call for each
// block, and the file system would allocate pages and update the file size each time.
const tableBufferBytes = 256 << 10

// unbuffered is a writer that appends directly to a guardFile, bypassing its buffer.
type unbuffered struct{ f *guardFile }

// Write implements io.Writer.
func (u unbuffered) Write(p []byte) (int, error) {
	n, err := u.f.write(p, func(done int) (int, error) { return u.f.File.Write(p[done:]) })
	if err == nil {
		u.f.throttle(n)
	}
	return n, err
}

// writeBuffered appends to a table through its buffer. That is safe because the engine reads a table only after syncing and closing it.
func (f *guardFile) writeBuffered(p []byte) (int, error) {
	if f.abandoned != nil {
		return 0, f.abandoned
	}
	if f.buffer == nil {
		if f.buffer, _ = f.g.buffers.Get().(*bufio.Writer); f.buffer == nil {
			f.buffer = bufio.NewWriterSize(nil, tableBufferBytes)
		}
		f.buffer.Reset(unbuffered{f})
	}
	return f.buffer.Write(p)
}

// flush writes out the buffer and returns it to the pool. If this or an earlier write has failed, the file is abandoned.
func (f *guardFile) flush() error {
	if f.buffer == nil {
		return f.abandoned
	}
	err := f.buffer.Flush()
	f.buffer.Reset(nil)
	f.g.buffers.Put(f.buffer)
	f.buffer = nil
	return f.abandon(err)
}
