package diskio

import (
	"errors"
	"sync"

	"github.com/distributedcache/cache/internal/base/poison"
)

// maxUnsyncedBytes limits how much an Unsynced keeps, in parts of unsyncedPartBytes. Logs and manifests are synced with each
// commit, so the limit must cover the largest commit, or the Relaxed writes of one sync interval.
const (
	maxUnsyncedBytes  = 16 << 20
	unsyncedPartBytes = 64 << 10
)

// Unsynced keeps a copy of the writes to a file since its last sync, so that they can be repeated if the next sync fails for
// lack of space.
type Unsynced struct {
	pool  *sync.Pool // shared by all files of the Guard, because logs are written quickly and are short-lived
	parts []unsyncedPart
	bytes int
}

// unsyncedPart is a contiguous run of written bytes. memory[:size] belongs at offset in the file.
type unsyncedPart struct {
	offset int64
	size   int
	memory *[unsyncedPartBytes]byte
}

// NewUnsynced returns an Unsynced for a file that has been synced.
func (g *Guard) NewUnsynced() Unsynced { return Unsynced{pool: &g.unsyncedBuffers} }

// errTooMuchUnsynced is returned by Rewrite if more than maxUnsyncedBytes were written since the last sync.
var errTooMuchUnsynced = errors.New("too much unsynced data to retry the write")

// Wrote takes a copy of what was written at an offset.
func (u *Unsynced) Wrote(p []byte, offset int64) {
	u.bytes += len(p)
	if u.bytes > maxUnsyncedBytes {
		u.release()
		return
	}
	for len(p) > 0 {
		part := u.partAt(offset)
		n := copy(part.memory[part.size:], p)
		part.size += n
		p, offset = p[n:], offset+int64(n)
	}
}

// partAt returns a part that ends at offset and has free room. It adds a part if necessary.
func (u *Unsynced) partAt(offset int64) *unsyncedPart {
	if n := len(u.parts); n > 0 {
		if last := &u.parts[n-1]; last.offset+int64(last.size) == offset && last.size < unsyncedPartBytes {
			return last
		}
	}
	memory, _ := u.pool.Get().(*[unsyncedPartBytes]byte)
	if memory == nil {
		memory = new([unsyncedPartBytes]byte)
	}
	u.parts = append(u.parts, unsyncedPart{offset: offset, memory: memory})
	return &u.parts[len(u.parts)-1]
}

func (u *Unsynced) release() {
	for _, part := range u.parts {
		poison.Reset(part.memory[:part.size])
		u.pool.Put(part.memory)
	}
	clear(u.parts)
	u.parts = u.parts[:0]
}

// Synced discards the copied writes after a successful sync. It modifies nothing if there were no writes, so several goroutines
// may sync the same directory concurrently.
func (u *Unsynced) Synced() {
	if u.bytes == 0 {
		return
	}
	u.release()
	u.bytes = 0
}

// Rewrite repeats all writes since the last sync. writeAt is the file's WriteAt method.
func (u *Unsynced) Rewrite(writeAt func(p []byte, offset int64) (int, error)) error {
	if u.bytes > maxUnsyncedBytes {
		return errTooMuchUnsynced
	}
	for _, part := range u.parts {
		if _, err := writeAt(part.memory[:part.size], part.offset); err != nil {
			return err
		}
	}
	return nil
}
