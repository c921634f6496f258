package diskio

import (
	"errors"
	"strconv"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// BallastDir is the name of the directory of a Ballast.
const BallastDir = "BALLAST"

// A Ballast consists of several files, and gives up one at a time: another program may take all freed space at once.
// A Ballast has ballastPieces at first, and may grow to maxBallastPieces.
const ballastPieces, maxBallastPieces = 4, 16

// Ballast is space on the disk that a node holds in empty files with allocated blocks. When others have filled the
// disk, the node gives the space up bit by bit, so that it can start, vote and save its small files. On a file
// system that cannot allocate blocks in advance it has no effect. The zero value has none.
type Ballast struct {
	fs  vfs.FS
	dir string

	piece int64 // size of each

	mu     sync.Mutex // protects wanted and held, and the files
	wanted int        // pieces that Fill makes
	held   int        // pieces that are there
}

// NewBallast returns a ballast of so many bytes in a directory, with the pieces that are there.
func NewBallast(fsys vfs.FS, dir string, bytes int64) *Ballast {
	b := &Ballast{fs: fsys, dir: fsys.PathJoin(dir, BallastDir), piece: bytes / ballastPieces, wanted: ballastPieces}
	names, _ := fsys.List(b.dir)
	b.held = min(len(names), maxBallastPieces)
	return b
}

// Grow has Fill make a ballast of so many bytes, or of four times the first size if that is less. A ballast never shrinks.
func (b *Ballast) Grow(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.piece > 0 {
		b.wanted = max(b.wanted, int(min(bytes/b.piece, maxBallastPieces)))
	}
}

func (b *Ballast) path(piece int) string {
	return b.fs.PathJoin(b.dir, strconv.Itoa(piece))
}

// GiveUp frees one piece, and reports whether there was one.
func (b *Ballast) GiveUp() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held == 0 {
		return false
	}
	b.held--
	return b.fs.Remove(b.path(b.held)) == nil
}

// Relieve repeats fn, which writes small files, as long as it finds no space and there is ballast to give up.
func (b *Ballast) Relieve(fn func() error) error {
	err := fn()
	for IsNoSpace(err) && b.GiveUp() {
		err = fn()
	}
	return err
}

// Fill makes the pieces that are missing, with at most spare bytes.
func (b *Ballast) Fill(spare int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held >= b.wanted || b.piece == 0 || spare < b.piece {
		return nil
	}
	if err := b.fs.MkdirAll(b.dir, 0o700); err != nil { // it need not survive a crash
		return err
	}
	for ; b.held < b.wanted && spare >= b.piece; b.held, spare = b.held+1, spare-b.piece {
		f, err := b.fs.Create(b.path(b.held), vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		err = f.Preallocate(0, b.piece)
		if err := errors.Join(err, f.Close()); err != nil {
			_ = b.fs.Remove(b.path(b.held))
			return err
		}
	}
	return nil
}
