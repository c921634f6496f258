package archiver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
)

// Share is a DirStore that may be on a network share. It fails once its directory has disappeared, because creating the directory
// again would put the archive on the local disk while the share is not mounted.
type Share struct {
	DirStore
	mount atomic.Pointer[string] // the directory's mount point; nil until the directory is known to have existed, and "" if unknown
}

// MustExist declares that the directory has existed before, so that a missing directory is an error from now on.
func (s *Share) MustExist() { s.mount.CompareAndSwap(nil, new("")) }

// checkPresent returns an error if the directory has disappeared, or if only its mount point is left.
func (s *Share) checkPresent() error {
	dir, known := string(s.DirStore), s.mount.Load()
	_, err := os.Stat(dir)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && known == nil:
		return nil
	case missing:
		return fmt.Errorf("the archive directory %s has disappeared; mount its share, or create it to start a new archive", dir)
	case err != nil:
		return err
	}
	mount := mountPoint(dir)
	if known != nil && len(mount) < len(*known) {
		return fmt.Errorf("the share of the archive directory %s is no longer mounted at %s; mount it again", dir, *known)
	}
	s.mount.Store(&mount)
	return nil
}

// Put implements base.ObjectStore.
func (s *Share) Put(ctx context.Context, name string, data []byte) error {
	if err := s.checkPresent(); err != nil {
		return err
	}
	if err := s.DirStore.Put(ctx, name, data); err != nil {
		return err
	}
	s.MustExist()
	return nil
}

// List implements base.ObjectStore.
func (s *Share) List(ctx context.Context, prefix string) iter.Seq2[base.ObjectInfo, error] {
	return s.ListAfter(ctx, prefix, "")
}

// ListAfter is like List, but yields only the names that sort after the name after.
func (s *Share) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[base.ObjectInfo, error] {
	return func(yield func(base.ObjectInfo, error) bool) {
		err := s.checkPresent()
		if err == nil {
			_, err = s.walk(ctx, "", prefix, after, yield)
		}
		if err != nil {
			yield(base.ObjectInfo{}, err)
		}
	}
}
