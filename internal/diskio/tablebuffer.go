package diskio

import "bufio"

// tableBufferBytes is the size of the writes to a data file. The engine would make a system call for each block, and the file
// system would allocate pages and record the new size for each.
const tableBufferBytes = 256 << 10

// unbuffered appends to a file at once.
type unbuffered struct{ f *guardFile }

// Write implements io.Writer.
func (u unbuffered) Write(p []byte) (int, error) {
	n, err := u.f.write(p, func(done int) (int, error) { return u.f.File.Write(p[done:]) })
	if err == nil {
		u.f.rest(n)
	}
	return n, err
}

// collect appends to a table by way of its buffer. The engine reads a table only after it has synced and closed it.
func (f *guardFile) collect(p []byte) (int, error) {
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

// flush writes the buffer out and gives it back. After an error, also one of an earlier write, the file is abandoned.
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
