package kvfsm

import (
	"math"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// RequestDecided returns when the request with a sequence number in the index of logentry.CallerRequests was decided, or 0 if it
// is forgotten.
func (m *Machine) RequestDecided(sequence uint64) (base.Version, error) {
	return m.requests.indexes[logentry.CallerRequests].decided(m.store.Space(m.shard), sequence)
}

// ForgottenBy returns an upper bound for the number of requests that a sweep removes from any one class.
func (m *Machine) ForgottenBy(sweep *logentry.Sweep) uint64 {
	return max(m.requests.indexes[logentry.CallerRequests].sizeUpTo(sweep.RequestsTo), m.requests.indexes[logentry.GeneratedRequests].sizeUpTo(sweep.GeneratedTo))
}

// of returns the limits for a class of requests.
func (r Retention) of(class logentry.RequestClass) Retention {
	if class == logentry.GeneratedRequests {
		r.Requests = min(r.Requests, base.GeneratedRequestsPerShard*max(r.Shares, 1))
		r.Retention = min(r.Retention, base.GeneratedRequestRetention)
	}
	return r
}

// requestFinder finds the requests of one class that may be forgotten.
type requestFinder struct {
	aging    aging
	began    time.Time // time of the first search; the retention of restored requests counts from here
	restored uint64    // requestIndex.restored at that time; a promotion changes it
}

// find returns the sequence number up to which requests may be forgotten; 0 if none may.
func (f *requestFinder) find(space storage.Space, index *requestIndex, fenced bool, now uint64, keep Retention) (uint64, error) {
	if restored := index.restored.Load(); f.began.IsZero() || restored != f.restored || fenced {
		f.began, f.restored = time.Now(), restored
	}
	if index.size() == 0 || fenced { // a standby forgets requests when its primary does
		return 0, nil
	}
	last, err := f.aging.last(keep.MinAge, func() (uint64, error) { return index.keys.last(space) })
	if err != nil {
		return 0, err
	}
	before := base.Version(max(int64(now)-keep.Retention.Microseconds(), 0))
	if index.hasRestored() && time.Since(f.began) < keep.Retention {
		// The first request after the restore shows when the cache resumed service. Without this check, each restart would start
		// the retention period again.
		resumed, err := index.keys.firstFrom(space, f.restored)
		if err != nil {
			return 0, err
		}
		if resumed.sequence == 0 || resumed.at >= before {
			before = 0
		}
	}
	return index.expiring(space, keep.Requests, before, last, keep.Limit)
}

// awaitsAging reports whether find would now consider more of the remembered requests old enough to remove.
func (f *requestFinder) awaitsAging(index *requestIndex, minAge time.Duration) bool {
	if minAge <= 0 || index.size() == 0 {
		return false
	}
	return index.sizeUpTo(f.aging.old) < uint64(index.size()) && time.Since(f.aging.since) >= minAge
}

// nextExpiry returns a time before which no request of the index may be forgotten. It returns 0 after an error, which is left
// for find to report.
func (l *requestIndex) nextExpiry(space storage.Space, keep Retention) uint64 {
	switch count := l.size(); {
	case count == 0:
		return math.MaxUint64
	case count > keep.Requests:
		return 0
	}
	decided, err := l.decided(space, l.oldest.Load())
	if err != nil {
		return 0
	}
	return uint64(decided) + uint64(keep.Retention.Microseconds())
}

// aging tracks which requests have existed for a minimum time, measured by the monotonic clock. A system clock that jumps ahead
// must not make a shard forget requests that may still be retried.
type aging struct {
	old   uint64 // requests up to this sequence number have reached the minimum age
	next  uint64 // the newest sequence number at the time since; becomes old after the minimum age
	since time.Time
}

// last returns the highest sequence number that is known to have existed for at least minAge. newest returns the
// current highest sequence number.
func (a *aging) last(minAge time.Duration, newest func() (uint64, error)) (uint64, error) {
	if minAge <= 0 {
		return math.MaxUint64, nil
	}
	if a.since.IsZero() || time.Since(a.since) >= minAge {
		n, err := newest()
		if err != nil {
			return 0, err
		}
		a.old, a.next, a.since = a.next, n, time.Now()
	}
	return a.old, nil
}
