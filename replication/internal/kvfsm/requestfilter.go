package kvfsm

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

const (
	// minGenerationIDs is the capacity of the smallest generation, which takes 2 KiB.
	minGenerationIDs = 1024
	// maxGenerations is how many generations a lookup should have to probe. More are merged by a rebuild.
	maxGenerations = 4
	// rebuildStepIDs is how many stored IDs one step of a rebuild reads, in about 20 ms.
	rebuildStepIDs = 32 << 10
)

// requestFilter answers from memory that a shard does not remember a request ID, so that a new ID needs no read of the store. It
// is a list of Bloom filters, called generations, which take two to four bytes per remembered ID.
//
// Invariant: while the list is complete, it has every ID that is stored or in an unapplied batch. An ID is added before its batch is
// applied, and nothing removes one, so a discarded batch does no harm. Forgotten IDs leave by a rebuild, which replaces the older
// generations with one that it fills from the store. Replicas may have different filters, since every hit is checked against the store.
type requestFilter struct {
	published atomic.Pointer[[]*bloomFilter] // the generations while they are complete, else nil

	mu          sync.Mutex     // protects the fields below, and bloomFilter.ids; a leaf
	generations []*bloomFilter // oldest first; never changed in place
	complete    bool
	active      *bloomFilter  // the last generation, if it may take more IDs
	newest      sequencePlace // of the ID that was added last
	rebuild     *filterRebuild
	remembered  int // number of stored IDs at the last call of dueRebuild
}

// sequencePlace is the place of a request in an index. The zero value stands for none.
type sequencePlace struct {
	keys     indexKeys
	sequence uint64
}

// filterRebuild is a scan of the stored IDs. Only the goroutine that calls MaintainRequestFilter changes it.
type filterRebuild struct {
	replaces int           // how many of the oldest generations the result replaces
	awaits   sequencePlace // the newest ID in those generations; the scan starts once its batch is applied
	into     *bloomFilter
	next     []byte // the key at which the scan continues
}

// reset empties the filter. Unless the shard has no requests, the filter is incomplete until a rebuild has ended.
func (f *requestFilter) reset(complete bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.active, f.rebuild, f.newest = nil, nil, sequencePlace{}
	f.setGenerations(nil, complete)
}

// setGenerations replaces the list. REQUIRES: f.mu is held.
func (f *requestFilter) setGenerations(list []*bloomFilter, complete bool) {
	f.generations, f.complete = list, complete
	if complete {
		f.published.Store(&list)
	} else {
		f.published.Store(nil)
	}
}

// add adds an ID. remembered is the number of IDs that the shard stores, which determines the size of a new generation.
func (f *requestFilter) add(id base.RequestID, place sequencePlace, remembered int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.active == nil || f.active.full() {
		f.active = newBloomFilter(max(remembered/2, minGenerationIDs))
		f.setGenerations(append(slices.Clip(f.generations), f.active), f.complete)
	}
	f.active.add(id[:])
	f.newest = place
}

// mayContain is false only if the shard does not remember the ID.
func (f *requestFilter) mayContain(id base.RequestID) bool {
	list := f.published.Load()
	if list == nil {
		return true
	}
	hash := xxhash.Sum64(id[:])
	return slices.ContainsFunc(*list, func(b *bloomFilter) bool { return b.mayContain(hash) })
}

// dueRebuild returns the running rebuild, or starts one if that is due. It returns nil otherwise.
func (f *requestFilter) dueRebuild(remembered int) *filterRebuild {
	f.mu.Lock()
	defer f.mu.Unlock()
	added := 0
	for _, b := range f.generations {
		added += b.ids
	}
	stillForgetting := remembered < f.remembered // a scan now would step over the deleted IDs, and soon have to be repeated
	f.remembered = remembered
	mostlyForgotten := added > 2*remembered+minGenerationIDs && !stillForgetting
	if due := !f.complete || mostlyForgotten || len(f.generations) > maxGenerations; due && f.rebuild == nil {
		f.rebuild = &filterRebuild{replaces: len(f.generations), awaits: f.newest, into: newBloomFilter(remembered), next: []byte{byID}}
		f.active = nil
	}
	return f.rebuild
}

// finishRebuild puts the result of a rebuild in the place of the generations that it covers, unless the filter was reset meanwhile.
func (f *requestFilter) finishRebuild(r *filterRebuild) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rebuild == r {
		f.rebuild = nil
		f.setGenerations(append([]*bloomFilter{r.into}, f.generations[r.replaces:]...), true)
	}
}

// isApplied reports whether the store has, or has had, the request at this place or a later one. Batches are applied in order, so
// all earlier batches are then applied or discarded.
func (p sequencePlace) isApplied(space storage.Space) (bool, error) {
	if p.sequence == 0 {
		return true, nil
	}
	if e, err := p.keys.firstFrom(space, p.sequence); err != nil || e.sequence != 0 {
		return err == nil, err
	}
	next, err := readSequenceNumber(space, p.keys.whenEmpty)
	return next > p.sequence, err
}

// MaintainRequestFilter takes one step to complete or shrink the filter of request IDs, and reports whether another should follow at once.
// Any goroutine may call it, but only one at a time.
func (m *Machine) MaintainRequestFilter() (more bool, _ error) {
	r, space := m.requests.filter.dueRebuild(m.Requests()), m.store.Space(m.shard)
	if r == nil {
		return false, nil
	}
	if applied, err := r.awaits.isApplied(space); err != nil || !applied {
		return false, err
	}
	r.awaits = sequencePlace{}
	read := 0
	for kv, err := range space.Values(storage.KindRequest, r.next, rebuildStepIDs) {
		if err != nil {
			return false, err
		}
		if kv.Key[0] != byID {
			break
		}
		r.into.add(kv.Key[1:])
		r.next = kv.Key
		read++
	}
	if read == rebuildStepIDs {
		r.next = append(r.next, 0)
		return true, nil
	}
	m.requests.filter.finishRebuild(r)
	return false, nil
}

// MayRemember is false if the shard does not remember a request ID. It reads no store, and any goroutine may call it. On other
// goroutines than the one that applies commands, it may miss the IDs of a snapshot that is being installed.
func (m *Machine) MayRemember(id base.RequestID) bool { return m.requests.filter.mayContain(id) }
