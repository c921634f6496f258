package cryptfs

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/diskio"
)

// KeysFile is the name of the file in the data directory that holds the wrapped data keys. It has a second copy, because all data
// is lost without the keys. The copy is written first, so either of the two, if intact, has the key of every file.
const KeysFile = "KEYS"

const (
	keysFormat = 1
	// maxKeys limits the number of data keys of a directory. Each rotation adds one, and the next start drops the unused ones.
	maxKeys = 1000
	// maxKeysBytes limits how much of KEYS is read. A key wrapped by a hardware security module takes a few KB.
	maxKeysBytes = 8 << 20
	// maxWrappedBytes limits the size of a wrapped key that a Provider returns.
	maxWrappedBytes = 4 << 10
)

// Provider holds the master key of a directory. It wraps (encrypts) and unwraps data keys, and never reveals the master key. It
// is called while a cache is opened, when keys are rotated, for backups, and by Watch. An error from a provider counts as a
// temporary outage, unless it wraps ErrInvalid.
//
// A provider turns encryption off by returning an empty result from Wrap. From the next rotation on, files are written unencrypted.
type Provider interface {
	Wrap(ctx context.Context, key []byte) (wrapped []byte, err error)
	Unwrap(ctx context.Context, wrapped []byte) (key []byte, err error)
}

const (
	// providerTimeout bounds each call of a Provider.
	providerTimeout = 30 * time.Second
)

// keysRecord is the contents of the file KEYS.
type keysRecord struct {
	Format  int         `json:"format"`
	Current uint32      `json:"current"` // the ID of the key for new files; 0 if they are not encrypted
	Plain   bool        `json:"plain"`   // files without a header are accepted
	Keys    []keyRecord `json:"keys"`
}

type keyRecord struct {
	ID      uint32    `json:"id"`
	Created time.Time `json:"created"`
	Wrapped []byte    `json:"wrapped"`
}

// encode returns the record as it is stored: JSON with a checksum.
func (r keysRecord) encode() []byte {
	body, err := json.Marshal(r)
	if err != nil {
		panic(err) // unreachable: the record has only numbers, bytes and recent times
	}
	return wire.AppendChecksum(body)
}

// decodeKeys is the inverse of encode.
func decodeKeys(buf []byte) (r keysRecord, err error) {
	corrupt := func(why string) (keysRecord, error) {
		return keysRecord{}, fmt.Errorf("%w: %s: %s", base.ErrCorrupt, KeysFile, why)
	}
	body, ok := wire.VerifyChecksum(buf)
	if !ok {
		return corrupt("checksum does not match")
	}
	if err := json.Unmarshal(body, &r); err != nil {
		return corrupt("not JSON")
	}
	if r.Format > keysFormat {
		return keysRecord{}, fmt.Errorf("%w: %s has format %d; this version supports formats up to %d", base.ErrInvalid, KeysFile, r.Format, keysFormat)
	}
	known := r.Current == 0
	seen := map[uint32]bool{0: true}
	for _, k := range r.Keys {
		if seen[k.ID] || len(k.Wrapped) == 0 || len(k.Wrapped) > maxWrappedBytes {
			return corrupt("invalid keys")
		}
		seen[k.ID] = true
		known = known || k.ID == r.Current
	}
	if r.Format < 1 || !known || len(r.Keys) > maxKeys {
		return corrupt("invalid values")
	}
	return r, nil
}

// keyState holds the unwrapped keys, and the settings of keysRecord. It is immutable, and is replaced as a whole.
type keyState struct {
	current uint32
	plain   bool
	keys    map[uint32][]byte
}

// Keys are the data keys of one directory, unwrapped.
type Keys struct {
	// File caches the contents of KEYS, so that diskio.Scrubber can repair the file.
	File diskio.SmallFileCache

	fsys   vfs.FS // the underlying file system, without encryption
	dir    string
	state  atomic.Pointer[keyState]
	record atomic.Pointer[keysRecord]

	rotating sync.Mutex // held by Rotate, which is the only code that changes the keys while the directory is in use
	stale    bool       // KEYS or its copy is corrupt or missing, and must be rewritten

	open    sync.Map // the set of tables that are being written, keyed by the result of resolvePath
	readers readers

	pinsOpenFiles bool // see diskio.PinsOpenFiles
}

func newKeys(fsys vfs.FS, dir string) *Keys {
	return &Keys{fsys: fsys, dir: dir, pinsOpenFiles: diskio.PinsOpenFiles(fsys)}
}

// Load returns the keys of a directory, which must be locked, or nil if it has none. The error wraps ErrCorrupt if the keys are
// corrupt, ErrInvalid if p is nil or cannot unwrap them, and ErrUnavailable if p does not respond.
func Load(fsys vfs.FS, dir string, p Provider) (*Keys, error) {
	record, file, err := readKeys(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	k := newKeys(fsys, dir)
	k.stale = file.Fault != nil || file.Copy == nil // keep an intact copy that differs: KEYS may come from another directory
	k.record.Store(&record)
	state, err := unwrapAll(record, p)
	if err != nil {
		return nil, err
	}
	k.state.Store(state)
	if file.Same() {
		k.File.Keep(fsys, fsys.PathJoin(dir, KeysFile), file.Data)
	}
	return k, nil
}

// readKeys decodes KEYS, or its copy if KEYS is corrupt or missing.
func readKeys(fsys vfs.FS, dir string) (record keysRecord, file diskio.FileWithCopy, err error) {
	file, err = diskio.ReadWithCopy(fsys, fsys.PathJoin(dir, KeysFile), maxKeysBytes, func(buf []byte) error {
		_, err := decodeKeys(buf)
		return err
	})
	if err != nil {
		return keysRecord{}, file, diskio.Typed("read "+KeysFile, err)
	}
	record, err = decodeKeys(file.Data)
	return record, file, err
}

func unwrapAll(record keysRecord, p Provider) (*keyState, error) {
	state := &keyState{current: record.Current, plain: record.Plain, keys: map[uint32][]byte{}}
	for _, key := range record.Keys {
		if p == nil {
			return nil, fmt.Errorf("%w: the data directory is encrypted; provide its master key", base.ErrInvalid)
		}
		plain, err := Unwrap(context.Background(), p, key.Wrapped)
		if err != nil {
			return nil, fmt.Errorf("data key %d: %w", key.ID, err)
		}
		state.keys[key.ID] = plain
	}
	return state, nil
}

// Create creates the first key of a directory that has none. plain is whether the directory contains unencrypted files. Create
// returns nil if p turns encryption off.
func Create(fsys vfs.FS, dir string, p Provider, plain bool) (*Keys, error) {
	k := newKeys(fsys, dir)
	k.record.Store(&keysRecord{Format: keysFormat, Plain: plain})
	k.state.Store(&keyState{plain: plain})
	if err := k.add(context.Background(), p); err != nil || k.disabled() {
		return nil, err
	}
	return k, nil
}

// NewKeyFor is like NewKey, for a key that will encrypt dir. It also verifies that p can unwrap the key. The error wraps
// ErrInvalid if the master key is a file inside dir, because a copy of the directory would then contain both the data and its key.
func NewKeyFor(ctx context.Context, p Provider, dir string) (key, wrapped []byte, err error) {
	inner := p
	if b, ok := p.(boundProvider); ok {
		inner = b.Provider
	}
	if file, ok := inner.(keyFile); ok && file.current != "" && file.within(dir) {
		return nil, nil, fmt.Errorf("%w: key file %s is inside the directory it encrypts; move it outside, so that copies of the directory do not include it", base.ErrInvalid, file.current)
	}
	key, wrapped, err = NewKey(ctx, p)
	if err == nil && wrapped != nil {
		err = CheckWrapped(ctx, p, key, wrapped)
	}
	return key, wrapped, err
}

// add creates a new data key, makes it the current one, and rewraps the other keys with p. If p turns encryption off, add leaves
// the directory without a current key instead.
func (k *Keys) add(ctx context.Context, p Provider) error {
	key, wrapped, err := NewKeyFor(ctx, p, k.dir)
	if err != nil {
		return err
	}
	state, record := k.state.Load(), *k.record.Load()
	next := record
	if wrapped == nil {
		if state.current == 0 {
			return nil
		}
		next.Current, next.Plain = 0, true
		return k.swap(next, &keyState{plain: true, keys: state.keys})
	}
	id, keys := uint32(1), map[uint32][]byte{}
	next.Keys = nil
	for _, old := range record.Keys {
		id = max(id, old.ID+1)
		keys[old.ID] = state.keys[old.ID]
		if old.Wrapped, err = Wrap(ctx, p, keys[old.ID]); err == nil {
			err = CheckWrapped(ctx, p, keys[old.ID], old.Wrapped)
		}
		if err != nil {
			return err
		}
		next.Keys = append(next.Keys, old)
	}
	if len(next.Keys) == maxKeys {
		return fmt.Errorf("%w: %d data keys are in use; restart the node to retire old ones", base.ErrInvalid, maxKeys)
	}
	keys[id], next.Current = key, id
	next.Keys = append(next.Keys, keyRecord{ID: id, Created: time.Now().UTC().Truncate(time.Second), Wrapped: wrapped})
	return k.swap(next, &keyState{current: id, plain: next.Plain, keys: keys})
}

// CheckWrapped returns an error unless p can unwrap a key that it has just wrapped. The wrapped form will be the only stored
// copy of the key.
func CheckWrapped(ctx context.Context, p Provider, key, wrapped []byte) error {
	if len(wrapped) == 0 {
		return fmt.Errorf("%w: the key provider wrapped one key but returned nothing for another; nothing was changed", base.ErrInvalid)
	}
	again, err := Unwrap(ctx, p, wrapped)
	if err == nil && !bytes.Equal(again, key) {
		err = fmt.Errorf("%w: the provider returned a different key", base.ErrInvalid)
	}
	if err != nil {
		return fmt.Errorf("the key provider cannot unwrap a key it just wrapped; nothing was changed: %w", err)
	}
	return nil
}

// swap writes record to KEYS, and then installs record and state in memory.
func (k *Keys) swap(record keysRecord, state *keyState) error {
	if err := k.File.Replace(k.fsys, k.fsys.PathJoin(k.dir, KeysFile), record.encode()); err != nil {
		return diskio.Typed("write "+KeysFile, err)
	}
	k.stale = false
	k.state.Store(state) // before the record, so that the state always has all keys of the record
	k.record.Store(&record)
	return nil
}

// FS returns a file system that encrypts the files of the directory and its subdirectories with these keys.
func (k *Keys) FS() vfs.FS { return &fileSystem{FS: k.fsys, keys: k} }

// newHeader returns the header and key of a new file. s must have a current key.
func (s *keyState) newHeader() ([headerBytes]byte, fileKey, error) {
	return newHeader(cipherCTR, s.current, s.keys[s.current])
}

// disabled reports whether new files are not to be encrypted.
func (k *Keys) disabled() bool { return k.state.Load().current == 0 }

// NewKey returns a new data key, both in plaintext and as wrapped by p. wrapped is nil if p is nil or turns encryption off.
func NewKey(ctx context.Context, p Provider) (key, wrapped []byte, err error) {
	if p == nil {
		return nil, nil, nil
	}
	key = make([]byte, KeyBytes)
	_, _ = rand.Read(key) // never fails
	wrapped, err = Wrap(ctx, p, key)
	return key, wrapped, err
}

// Encrypts reports whether p has encryption turned on. It assumes so if p fails.
func Encrypts(ctx context.Context, p Provider) bool {
	_, wrapped, err := NewKey(ctx, p)
	return wrapped != nil || err != nil
}

// Wrap asks p to wrap a data key. It returns nil if p turns encryption off.
func Wrap(ctx context.Context, p Provider, key []byte) ([]byte, error) {
	wrapped, err := call(ctx, p, Provider.Wrap, bytes.Clone(key))
	if err == nil && len(wrapped) == 0 {
		return nil, nil
	}
	if err == nil && (len(wrapped) > maxWrappedBytes || bytes.Contains(wrapped, key)) {
		err = fmt.Errorf("%w: the key provider returned a wrapped key of %d bytes; it must be at most %d bytes and must not contain the plaintext key",
			base.ErrInvalid, len(wrapped), maxWrappedBytes)
	}
	return bytes.Clone(wrapped), providerError("wrap", err)
}

// Unwrap asks p to unwrap a data key.
func Unwrap(ctx context.Context, p Provider, wrapped []byte) ([]byte, error) {
	key, err := call(ctx, p, Provider.Unwrap, bytes.Clone(wrapped))
	if err == nil && len(key) != KeyBytes {
		err = fmt.Errorf("%w: the key provider unwrapped %d bytes instead of %d; it is the wrong provider for this directory", base.ErrInvalid, len(key), KeyBytes)
	}
	return bytes.Clone(key), providerError("unwrap", err)
}

// providerError classifies an error from a provider. Unless it wraps ErrInvalid, the provider counts as unavailable.
func providerError(what string, err error) error {
	if err == nil || errors.Is(err, base.ErrInvalid) {
		return err
	}
	if !errors.Is(err, base.ErrUnavailable) {
		err = fmt.Errorf("%w: the key provider failed to %s a key: %w", base.ErrUnavailable, what, err)
	}
	return unavailableError{err}
}

// unavailableError marks the error of a provider that is unavailable.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error { return e.error }

// IsProviderUnavailable reports whether err comes from a provider that is unavailable. Such an error says nothing about the files.
func IsProviderUnavailable(err error) bool { return errors.As(err, new(unavailableError)) }

// boundProvider is a Provider whose calls use ctx instead of the caller's context.
type boundProvider struct {
	Provider
	ctx context.Context
}

// Bind returns a Provider whose calls of p are canceled with ctx. It applies a deadline to the functions that open a directory,
// which take no context. It returns nil if p is nil.
func Bind(ctx context.Context, p Provider) Provider {
	if p == nil {
		return nil
	}
	return boundProvider{p, ctx}
}

// call calls a method of p on a separate goroutine, so that a hanging provider cannot keep a directory locked or a store from
// closing. If the method does not return, call returns an error: at once after a panic or runtime.Goexit, and otherwise
// outside.Grace after ctx is canceled. providerTimeout cancels only the method's context, and call keeps waiting. Otherwise each
// probe of Watch would leak a goroutine.
//
// If p was returned by Bind, its context replaces ctx.
func call(ctx context.Context, p Provider, method func(Provider, context.Context, []byte) ([]byte, error), in []byte) ([]byte, error) {
	if b, ok := p.(boundProvider); ok {
		ctx = b.ctx
	}
	limited, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	var out []byte
	ended := outside.Start(func() (err error) {
		out, err = method(p, limited, in)
		return err
	})
	if returned, err := outside.WaitWithGrace(ctx, outside.Grace, ended); returned {
		return out, err
	}
	return nil, fmt.Errorf("it did not return within %v after its context was done: %w", outside.Grace, ctx.Err())
}
