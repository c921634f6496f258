//go:build !linux

package diskio

import (
	"errors"
	"io"
)

// lockOpenFile is not supported on this platform, so Lock falls back to the file lock of Pebble's vfs package.
func lockOpenFile(string) (io.Closer, error) { return nil, errors.ErrUnsupported }
