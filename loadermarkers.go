package cache

import (
	"context"
	"errors"
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// markerTimeout bounds the delay of a hit by the shard of its lease.
const markerTimeout = 500 * time.Millisecond

// dropOlderLease removes a not-found marker that a value hides. It would apply again once the value is gone.
func (l *Loader) dropOlderLease(ctx context.Context, value Item) {
	if l.checked == nil || l.checked.has(value.Key, value.Version) {
		return
	}
	if time.Since(value.Version.Time())-leaseMargin > l.opts.NegativeTTL { // any older marker has expired
		return
	}
	if deadline, ok := ctx.Deadline(); ok { // leave the caller time to use the value
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	lease, err := l.read(ctx, base.LeaseKey(value.Key))
	if err == nil || errors.Is(err, ErrNotFound) {
		l.dropLease(ctx, value, lease)
	}
}

// dropLease removes the lease, if any, that was read together with a value. After a failure, the next hit tries again.
func (l *Loader) dropLease(ctx context.Context, value, lease Item) {
	if lease.Exists() {
		ctx, cancel := context.WithTimeout(ctx, markerTimeout)
		defer cancel()
		_, err := l.store.Delete(ctx, lease.Key, IfVersion(lease.Version))
		if err != nil && !errors.Is(err, ErrPermission) {
			return
		}
	}
	l.checked.add(value.Key, value.Version)
}

// checkedSlots makes a checkedValues 128 KiB large. A value that was displaced costs one more read.
const checkedSlots = 1 << 14

// checkedValues remembers the hashes of recent values that hide no marker.
type checkedValues struct {
	seed  maphash.Seed
	slots [checkedSlots]atomic.Uint64
}

func newCheckedValues() *checkedValues { return &checkedValues{seed: maphash.MakeSeed()} }

func (c *checkedValues) has(key Key, version Version) bool {
	hash := maphash.Comparable(c.seed, key)
	return c.slots[hash%checkedSlots].Load() == hash^uint64(version)
}

// add does nothing if c is nil.
func (c *checkedValues) add(key Key, version Version) {
	if c != nil {
		hash := maphash.Comparable(c.seed, key)
		c.slots[hash%checkedSlots].Store(hash ^ uint64(version))
	}
}
