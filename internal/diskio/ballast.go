package diskio

import (
	"errors"
	"strconv"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// BallastDir is the name of the directory that holds the files of a Ballast.
const BallastDir = "BALLAST"

// A Ballast consists of several files, called pieces. It frees them one at a time, because another program may take all freed
// space at once. It starts with ballastPieces, and may grow to maxBallastPieces.
const ballastPieces, maxBallastPieces = 4, 16

// Ballast is disk space that a node reserves in empty files with preallocated blocks. When other programs have filled the disk,
// the node frees this space piece by piece, so that it can still start, vote and save its small files. A Ballast has no effect on
// a file system that cannot preallocate blocks. The zero value reserves nothing.
type Ballast struct {
	fs  vfs.FS
	dir string

	piece int64 // size of each piece, in bytes

	mu     sync.Mutex // protects wanted and held, and the files
	wanted int        // number of pieces that Fill aims for
	held   int        // number of pieces that exist
}

// NewBallast returns a ballast of the given size for the data directory dir. It adopts existing pieces and creates none.
func NewBallast(fsys vfs.FS, dir string, bytes int64) *Ballast {
	b := &Ballast{fs: fsys, dir: fsys.PathJoin(dir, BallastDir), piece: bytes / ballastPieces, wanted: ballastPieces}
	names, _ := fsys.List(b.dir)
	b.held = min(len(names), maxBallastPieces)
	return b
}

// Grow raises the size that Fill aims for to bytes, but to at most four times the initial size. It never lowers that size.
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

// FreePiece removes one piece to free its space, and reports whether it did.
func (b *Ballast) FreePiece() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held == 0 {
		return false
	}
	b.held--
	return b.fs.Remove(b.path(b.held)) == nil
}

// Relieve calls fn, which writes small files. As long as fn fails for lack of space, Relieve frees a piece and calls it again.
func (b *Ballast) Relieve(fn func() error) error {
	err := fn()
	for IsNoSpace(err) && b.FreePiece() {
		err = fn()
	}
	return err
}

// Fill creates the missing pieces, using at most spare bytes.
func (b *Ballast) Fill(spare int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held >= b.wanted || b.piece == 0 || spare < b.piece {
		return nil
	}
	if err := b.fs.MkdirAll(b.dir, 0o700); err != nil { // not synced: the ballast need not survive a crash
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
