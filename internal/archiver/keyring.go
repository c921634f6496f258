package archiver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/semaphore"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// keyringFile is the contents of a keyring object. It introduces one data key, which in turn encrypts all earlier ones.
type keyringFile struct {
	Wrapped []byte              `json:"wrapped"`          // the new key, wrapped with the writer's master key
	Others  []cryptfs.SealedKey `json:"others,omitempty"` // the new key, sealed for the master key of each other node
	Sealed  []byte              `json:"sealed"`           // a JSON object with all keys by ID, encrypted with the new key
}

// keyring holds the data keys of a lineage.
type keyring struct {
	objects  objects
	provider cryptfs.Provider // nil if there is no master key
	decoder  *zstd.Decoder

	loading *semaphore.Weighted // a lock, held while keyring objects are read or written

	mu      sync.Mutex // protects the fields below
	keys    map[uint64][]byte
	current uint64                        // the ID of the key that encrypts new objects; 0 if they are not encrypted
	readers map[string]*cryptfs.Recipient // the other nodes that can open the current key
	rotated time.Time                     // when the current keyring was written
}

func newKeyring(store base.ObjectStore, provider cryptfs.Provider) *keyring {
	return &keyring{objects: objects{store}, provider: provider, decoder: newDecoder(), loading: semaphore.NewWeighted(1), keys: map[uint64][]byte{}}
}

// key returns a data key, or nil if it is unknown.
func (k *keyring) key(id uint64) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys[id]
}

func (k *keyring) currentKey() (id uint64, key []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current, k.keys[k.current]
}

// age returns the time since the current keyring was written.
func (k *keyring) age() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Since(k.rotated)
}

// lacks reports whether any of these nodes cannot open the current key with its present master key.
func (k *keyring) lacks(nodes map[string]*cryptfs.Recipient) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for node, r := range nodes {
		if known := k.readers[node]; known == nil || !slices.Equal(known.Public, r.Public) {
			return true
		}
	}
	return false
}

// load reads the named keyring objects, newest first, until it has the key with the ID wanted, or all keys if wanted is 0. skipped is
// the error of the first keyring that was corrupt or that the master key did not open. REQUIRES: loading is held.
func (k *keyring) load(ctx context.Context, names []string, wanted uint64) (skipped, _ error) {
	for _, name := range slices.Backward(names) {
		if _, id, _ := parseKeyring(name); k.key(id) != nil || k.key(wanted) != nil {
			continue
		}
		data, err := k.objects.get(ctx, name)
		if err != nil && !errors.Is(err, base.ErrCorrupt) {
			return nil, err
		}
		if err == nil {
			err = k.open(ctx, name, data)
		}
		if err != nil && !errors.Is(err, base.ErrInvalid) && !errors.Is(err, base.ErrCorrupt) {
			return nil, err
		}
		skipped = cmp.Or(skipped, err)
	}
	return skipped, nil
}

// open decrypts a keyring object, and adds its data keys to k.
func (k *keyring) open(ctx context.Context, name string, data []byte) error {
	h, plain, err := decodeHeader(name, data)
	if err == nil {
		plain, err = decodeBody(k.decoder, name, h, nil, plain)
	}
	if err != nil {
		return err
	}
	var f keyringFile
	if err := json.Unmarshal(plain, &f); err != nil {
		return corrupt(name, "%v", err)
	}
	key, err := f.unwrap(func(wrapped []byte) ([]byte, error) { return cryptfs.Unwrap(ctx, k.provider, wrapped) })
	if err != nil {
		return fmt.Errorf("cannot open the archive's keyring %s with this master key: %w", name, err)
	}
	var keys map[uint64][]byte
	if plain, err = unseal(key, f.Sealed); err == nil {
		err = json.Unmarshal(plain, &keys)
	}
	if err != nil {
		return corrupt(name, "%v", err)
	}
	delete(keys, 0)
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.Copy(k.keys, keys)
	return nil
}

// unwrap returns the data key that the keyring introduces. The master key of any node that it was wrapped for is enough.
func (f *keyringFile) unwrap(unwrap func([]byte) ([]byte, error)) ([]byte, error) {
	key, err := unwrap(f.Wrapped)
	for i := 0; err != nil && i < len(f.Others); i++ {
		var failed error
		if key, failed = f.Others[i].Open(unwrap); failed == nil || cryptfs.IsProviderUnavailable(failed) {
			err = failed
		}
	}
	return key, err
}

// rotate starts a new data key, and uploads a keyring with all keys that this node can open. It uploads nothing if encryption is off.
// If newKey is false, it reuses the data key of the newest keyring instead, provided that this node can open that keyring.
func (k *keyring) rotate(ctx context.Context, e *encoder, lineage string, now base.Version, masters storage.BackupKeys, newKey bool) error {
	if k.loading.Acquire(ctx, 1) != nil {
		return base.ContextEndedError(ctx)
	}
	defer k.loading.Release(1)
	key, wrapped, err := cryptfs.NewKey(ctx, masters.Own)
	if err != nil {
		return err
	}
	id := uint64(0)
	if wrapped != nil {
		newest, err := k.loadAll(ctx, lineage)
		if err != nil {
			return err
		}
		if id = rand.Uint64() | 1; !newKey && k.key(newest) != nil {
			id, key = newest, k.key(newest)
			if wrapped, err = cryptfs.Wrap(ctx, masters.Own, key); err != nil {
				return err
			}
		}
		if err := cryptfs.CheckWrapped(ctx, masters.Own, key, wrapped); err != nil {
			return err
		}
		if err := k.upload(ctx, e, keyringName(lineage, now, id), key, wrapped, masters.Others); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.current, k.readers, k.rotated = id, masters.Others, time.Now(); id != 0 {
		k.keys[id] = key
	}
	return nil
}

// loadAll reads all keyrings of a lineage that this node can open, and returns the key ID of the newest one, or 0.
// REQUIRES: loading is held.
func (k *keyring) loadAll(ctx context.Context, lineage string) (newest uint64, _ error) {
	names, err := k.objects.keyrings(ctx, lineage)
	if err != nil || len(names) == 0 {
		return 0, err
	}
	_, newest, _ = parseKeyring(names[len(names)-1])
	_, err = k.load(ctx, names, 0) // skipped keyrings stay readable with their own master keys
	return newest, err
}

// upload writes the keyring object for a key. REQUIRES: loading is held.
func (k *keyring) upload(ctx context.Context, e *encoder, name string, key, wrapped []byte, others map[string]*cryptfs.Recipient) error {
	k.mu.Lock()
	keys := maps.Clone(k.keys)
	k.mu.Unlock()
	_, id, _ := parseKeyring(name)
	keys[id] = key
	f := keyringFile{Wrapped: wrapped}
	for _, node := range slices.Sorted(maps.Keys(others)) {
		sealed, err := others[node].Seal(node, key)
		if err != nil {
			return err
		}
		f.Others = append(f.Others, sealed)
	}
	plain, _ := json.Marshal(keys) // numbers and bytes can always be encoded
	var err error
	if f.Sealed, err = seal(nil, key, plain); err != nil {
		return err
	}
	plain, _ = json.Marshal(f)
	data, err := encodeObject(e, name, header{}, nil, plain)
	if err != nil {
		return err
	}
	return k.objects.put(ctx, name, data)
}

// keyrings returns the names of the keyrings of a lineage, oldest first.
func (o objects) keyrings(ctx context.Context, lineage string) (names []string, err error) {
	err = o.each(ctx, lineage+keysDir, func(info base.ObjectInfo) bool {
		if _, _, ok := parseKeyring(info.Name); ok {
			names = append(names, info.Name)
		}
		return true
	})
	return names, err
}
