package diskio

import (
	"errors"
	"sync"

	"github.com/distributedcache/cache/internal/base/poison"
)

// maxUnsyncedBytes bounds what an Unsynced keeps. Logs and manifests, which it is for, are synced
// with each commit, so this is the largest commit, or what relaxed writes of one interval take.
const (
	maxUnsyncedBytes  = 16 << 20
	unsyncedPartBytes = 64 << 10
)

// Unsynced is what was written to a file since its last sync, so that it can be written again if that
// fails for want of space.
type Unsynced struct {
	pool  *sync.Pool // of the guard: logs are written fast, and each for a short time
	parts []unsyncedPart
	bytes int
}

// unsyncedPart has the first size bytes of its memory.
type unsyncedPart struct {
	offset int64
	size   int
	memory *[unsyncedPartBytes]byte
}

// NewUnsynced returns an Unsynced for a file that has been synced.
func (g *Guard) NewUnsynced() Unsynced { return Unsynced{pool: &g.memory} }

// errForgotten is returned for a file of which too much was written since its last sync.
var errForgotten = errors.New("too much unsynced data to retry the write")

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

// partAt returns a part that has room and ends at an offset.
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

// Synced forgets everything, since it is durable. If nothing was written it changes nothing, so that
// several goroutines may sync a directory at once.
func (u *Unsynced) Synced() {
	if u.bytes == 0 {
		return
	}
	u.release()
	u.bytes = 0
}

// Rewrite writes everything again with the WriteAt of the file.
func (u *Unsynced) Rewrite(writeAt func(p []byte, offset int64) (int, error)) error {
	if u.bytes > maxUnsyncedBytes {
		return errForgotten
	}
	for _, part := range u.parts {
		if _, err := writeAt(part.memory[:part.size], part.offset); err != nil {
			return err
		}
	}
	return nil
}
