package sololog

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// Lineage is a random number that identifies the history of a standalone node. Versions alone do not identify it, because they may be
// assigned again after a restore, or after a crash that has lost writes.
type Lineage struct {
	store  *storage.Store
	synced bool

	mu sync.Mutex // protects id
	id uint32     // 0 = there is none yet
}

func lineageKey() []byte { return []byte("lineage") }

// StoredLineage returns the lineage of a store, or 0.
func StoredLineage(store *storage.Store) (uint32, error) {
	buf, found, err := store.Space(storage.NodeShard).Value(storage.KindMeta, lineageKey())
	if err != nil || !found {
		return 0, err
	}
	if len(buf) != 4 {
		return 0, fmt.Errorf("%w: the lineage of the node has %d bytes", base.ErrCorrupt, len(buf))
	}
	return binary.BigEndian.Uint32(buf), nil
}

// OpenLineage reads the lineage of a store. Unless writes are synced, it deletes the stored lineage until Close, so that a crash, which
// may lose writes, starts a new lineage.
func OpenLineage(store *storage.Store, synced bool) (*Lineage, error) {
	id, err := StoredLineage(store)
	if err != nil {
		return nil, err
	}
	l := &Lineage{store: store, synced: synced, id: id}
	if !synced && id != 0 {
		if err := EndLineage(store); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// Get returns the lineage, and creates one if there is none.
func (l *Lineage) Get() (uint32, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.id != 0 {
		return l.id, nil
	}
	if l.synced {
		if err := l.store.ProbeSpace(); err != nil { // on a full disk, save would wait beyond the caller's deadline
			return 0, err
		}
	}
	var b [4]byte
	for l.id == 0 {
		_, _ = rand.Read(b[:]) // never fails
		l.id = binary.BigEndian.Uint32(b[:])
	}
	if !l.synced {
		return l.id, nil
	}
	if err := l.save(); err != nil {
		l.id = 0
		return 0, err
	}
	return l.id, nil
}

// Set starts a new lineage with the given ID, when a standby is promoted.
func (l *Lineage) Set(id uint32) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.id = id
	if !l.synced {
		return nil
	}
	if err := l.store.ProbeSpace(); err != nil {
		return err
	}
	return l.save()
}

func (l *Lineage) save() error {
	b := l.store.NewBatch()
	defer b.Release()
	b.Set(storage.NodeShard, storage.KindMeta, lineageKey(), binary.BigEndian.AppendUint32(nil, l.id))
	if err := b.Apply(); err != nil {
		return err
	}
	return b.Wait()
}

// Close stores the lineage again that OpenLineage has deleted, since a clean shutdown loses no writes.
func (l *Lineage) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.synced && l.id != 0 {
		_ = l.save() // if this fails, the next start begins a new lineage
	}
}

// EndLineage durably deletes the lineage of a store, so that its next lineage is a new one.
func EndLineage(store *storage.Store) error {
	b := store.NewBatch()
	defer b.Release()
	b.Unset(storage.NodeShard, storage.KindMeta, lineageKey())
	if err := b.Apply(); err != nil {
		return err
	}
	return store.Sync()
}
