package cryptfs

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// wrappedByFile is the first byte of a data key that was wrapped with a key file. The nonce, ciphertext and tag of AES-256-GCM
// follow it.
const wrappedByFile = 1

// keyFile is a Provider whose master keys are files.
type keyFile struct {
	current string
	old     []string
}

// KeyFile returns a Provider that wraps with the key in the file current, and unwraps with that key or with those in the files
// old. An old file may be missing once no data key needs it. If current is "", new files are not encrypted.
func KeyFile(current string, old ...string) Provider {
	return keyFile{current, append([]string(nil), old...)}
}

// Wrap implements Provider.
func (k keyFile) Wrap(_ context.Context, key []byte) ([]byte, error) {
	if k.current == "" {
		return nil, nil
	}
	seal, text, err := readKeyFile(k.current)
	if err != nil {
		return nil, err
	}
	if text {
		return nil, fmt.Errorf("%w: key file %s contains 32 text characters, which is much weaker than 32 random bytes; "+
			"create a key with NewKeyFile, and pass this file as an old key if existing data uses it",
			base.ErrInvalid, k.current)
	}
	return seal.Seal([]byte{wrappedByFile}, nil, key, nil), nil
}

// Unwrap implements Provider.
func (k keyFile) Unwrap(_ context.Context, wrapped []byte) ([]byte, error) {
	if len(wrapped) == 0 || wrapped[0] != wrappedByFile {
		return nil, fmt.Errorf("%w: the data key was not wrapped with a key file", base.ErrInvalid)
	}
	var faults []error
	for _, path := range append([]string{k.current}, k.old...) {
		if path == "" {
			continue
		}
		seal, _, err := readKeyFile(path)
		if err != nil {
			faults = append(faults, err)
			continue
		}
		if key, err := seal.Open(nil, nil, wrapped[1:], nil); err == nil {
			return key, nil
		}
	}
	if i := slices.IndexFunc(faults, func(err error) bool { return errors.Is(err, base.ErrUnavailable) }); i >= 0 {
		return nil, faults[i] // a file that is temporarily unreadable may hold the right key, so this error takes precedence
	}
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	return nil, fmt.Errorf("%w: wrong key: none of the key files %q can unwrap it", base.ErrInvalid, append([]string{k.current}, k.old...))
}

// within reports whether the current key file is in dir or one of its subdirectories.
func (k keyFile) within(dir string) bool {
	var places [2]string
	for i, path := range []string{dir, k.current} {
		abs, err := filepath.Abs(path)
		if err == nil {
			abs, err = filepath.EvalSymlinks(abs)
		}
		if err != nil {
			return false // reading the key file will report the error
		}
		places[i] = abs
	}
	rel, err := filepath.Rel(places[0], places[1])
	return err == nil && filepath.IsLocal(rel)
}

// writableByProcess is the only result of exposure that depends on which user opens the file.
const writableByProcess = "it is readable by its group and writable by this process"

// userSpecificError marks an error that may not occur when another user opens the key file. It matches fs.ErrPermission.
type userSpecificError struct{ error }

func (e userSpecificError) Unwrap() []error { return []error{e.error, fs.ErrPermission} }

// exposure returns why the permissions of a key file are too open, or "" if they are safe. ownedByRoot is whether root owns the
// file. Only the owner may have access, with one exception: the group may read a file that root owns and this process cannot write.
// That is how Kubernetes mounts secrets, with a group that contains only the service.
func exposure(mode fs.FileMode, ownedByRoot bool, writable func() bool) string {
	switch {
	case mode&0o077 == 0:
		return ""
	case mode&0o007 != 0:
		return "it is readable by other users"
	case mode&0o030 != 0:
		return "it is writable by its group"
	case !ownedByRoot:
		return "it is readable by other users in its group"
	case writable():
		return writableByProcess
	}
	return ""
}

// readKeyFile returns the cipher of a key file. text is true if the key consists of printable characters, and so is not random.
func readKeyFile(path string) (seal cipher.AEAD, text bool, err error) {
	invalid := func(why string, args ...any) (cipher.AEAD, bool, error) {
		return nil, false, fmt.Errorf("%w: key file %s: "+why, append([]any{base.ErrInvalid, path}, args...)...)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return invalid("it does not exist; copy the saved key there, or create one with NewKeyFile if nothing is encrypted yet")
	}
	if err != nil {
		return nil, false, diskio.Typed("key file", err)
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, false, diskio.Typed("key file", err)
	}
	if reason := exposed(path, info); reason != "" {
		_, _, err := invalid("%s (mode %04o); use mode 0600, or 0440 with root as the owner", reason, info.Mode().Perm())
		if reason == writableByProcess {
			err = userSpecificError{err}
		}
		return nil, false, err
	}
	key, err := io.ReadAll(io.LimitReader(f, KeyBytes+1))
	if err != nil {
		return nil, false, diskio.Typed("key file", err)
	}
	text = !bytes.ContainsFunc(key, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) && !unicode.IsSpace(r) })
	if len(key) != KeyBytes {
		why := "it was truncated or extended (did an editor add a newline?)"
		if text {
			why = "text encodings such as hex or base64 are not accepted"
		}
		return invalid("it has %d bytes instead of %d random bytes: %s; create a valid key with NewKeyFile", info.Size(), KeyBytes, why)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, false, err
	}
	seal, err = cipher.NewGCMWithRandomNonce(block)
	return seal, text, err
}

// NewKeyFile creates a key file with a random key. It fails if the file exists.
func NewKeyFile(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w: %s already exists; key files are never overwritten", base.ErrInvalid, path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the directory of %s does not exist", base.ErrInvalid, path)
	}
	if err != nil {
		return diskio.Typed("key file", err)
	}
	key := make([]byte, KeyBytes)
	_, _ = rand.Read(key) // never fails
	_, err = f.Write(key)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = diskio.SyncDir(diskio.OS(), filepath.Dir(path))
	}
	if err != nil {
		return diskio.Typed("key file", errors.Join(err, os.Remove(path)))
	}
	return nil
}
