// Package durable writes the server's small files so that they survive a power loss.
package durable

import (
	"errors"
	"os"
	"path/filepath"
)

// TempSuffix ends the name of a file while it is written.
const TempSuffix = ".new"

// Replace replaces a file as a whole, with the mode 0600. After a power loss the file has the old contents or the new; without
// the syncs it would be empty.
func Replace(path string, data []byte) error {
	f, err := os.OpenFile(path+TempSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the first error counts
		return err
	}
	// The new file is in use by now, so a system that cannot sync a directory is no reason to fail.
	if dir, err := os.Open(filepath.Dir(path)); err == nil {
		_, _ = dir.Sync(), dir.Close()
	}
	return nil
}
