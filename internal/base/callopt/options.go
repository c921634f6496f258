package callopt

import (
	"crypto/sha256"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// ReadOption is an option of a read, a scan or a watch.
type ReadOption interface{ readOption() }

// WriteOption is an option of a single write.
type WriteOption interface{ writeOption() }

// TxOption is an option of a batch or a transaction.
type TxOption interface{ txOption() }

// WriteTxOption is both a WriteOption and a TxOption.
type WriteTxOption interface {
	WriteOption
	TxOption
}

type (
	ifVersionOption   base.Version
	ifPresentOption   struct{}
	ttlOption         time.Duration
	expiresAtOption   time.Time
	keepTTLOption     struct{}
	minOption         int64
	maxOption         int64
	requestIDOption   base.RequestID
	independentOption struct{}
	pinnedOption      struct{}
	pipelinedOption   struct{}
	attemptsOption    int
	repeatedOption    struct{ is *bool }
	subjectOption     base.Key
	fingerprintOption []byte
	askedOption       struct{ write *base.Write }
	internalsOption   struct{ to *base.TxInternals }

	linearizableOption struct{}
	staleOption        time.Duration
	limitOption        int
	keysOnlyOption     struct{}
	reverseOption      struct{}
	fromOption         string
	afterOption        base.Key
	snapshotOption     struct{}
	previousOption     struct{}
	markOption         struct{ mark *base.WriteMark }
	marksOption        struct{ marks *base.WriteMarks }
	secondaryOption    string
)

func (ifVersionOption) writeOption()   {}
func (ifPresentOption) writeOption()   {}
func (ttlOption) writeOption()         {}
func (expiresAtOption) writeOption()   {}
func (keepTTLOption) writeOption()     {}
func (minOption) writeOption()         {}
func (maxOption) writeOption()         {}
func (requestIDOption) writeOption()   {}
func (requestIDOption) txOption()      {}
func (pinnedOption) txOption()         {}
func (pipelinedOption) txOption()      {}
func (independentOption) txOption()    {}
func (attemptsOption) txOption()       {}
func (repeatedOption) txOption()       {}
func (subjectOption) txOption()        {}
func (fingerprintOption) txOption()    {}
func (askedOption) txOption()          {}
func (internalsOption) txOption()      {}
func (linearizableOption) readOption() {}
func (staleOption) readOption()        {}
func (limitOption) readOption()        {}
func (keysOnlyOption) readOption()     {}
func (reverseOption) readOption()      {}
func (fromOption) readOption()         {}
func (afterOption) readOption()        {}
func (snapshotOption) readOption()     {}
func (previousOption) readOption()     {}
func (markOption) readOption()         {}
func (marksOption) readOption()        {}
func (secondaryOption) readOption()    {}

// IfVersion implements cache.IfVersion.
func IfVersion(v base.Version) WriteOption { return ifVersionOption(v) }

// IfAbsent implements cache.IfAbsent.
func IfAbsent() WriteOption { return ifVersionOption(0) }

// IfPresent implements cache.IfPresent.
func IfPresent() WriteOption { return ifPresentOption{} }

// TTL implements cache.TTL.
func TTL(d time.Duration) WriteOption { return ttlOption(d) }

// ExpiresAt implements cache.ExpiresAt.
func ExpiresAt(t time.Time) WriteOption { return expiresAtOption(t) }

// KeepTTL implements cache.KeepTTL.
func KeepTTL() WriteOption { return keepTTLOption{} }

// Min implements cache.Min.
func Min(n int64) WriteOption { return minOption(n) }

// Max implements cache.Max.
func Max(n int64) WriteOption { return maxOption(n) }

// WithRequestID implements cache.WithRequestID.
func WithRequestID(id base.RequestID) WriteTxOption { return requestIDOption(id) }

// Independent implements cache.Independent.
func Independent() TxOption { return independentOption{} }

// Pinned implements cache.Pinned.
func Pinned() TxOption { return pinnedOption{} }

// Pipelined implements cache.Pipelined.
func Pipelined() TxOption { return pipelinedOption{} }

// MaxAttempts implements cache.MaxAttempts.
func MaxAttempts(n int) TxOption { return attemptsOption(n) }

// Repeated implements cache.Repeated.
func Repeated(is *bool) TxOption { return repeatedOption{is} }

// Fingerprint implements cache.Fingerprint.
func Fingerprint(input []byte) TxOption {
	sum := sha256.Sum256(input)
	return fingerprintOption(sum[:])
}

// Subject declares the only key that an Update writes. See base.TxOptions.Subject. It has no public counterpart.
func Subject(key base.Key) TxOption { return subjectOption(key) }

// Asked declares the single write that an Update implements. See base.TxOptions.Asked. It has no public counterpart.
func Asked(w base.Write) TxOption { return askedOption{&w} }

// Linearizable implements cache.Linearizable.
func Linearizable() ReadOption { return linearizableOption{} }

// Stale implements cache.Stale.
func Stale(max time.Duration) ReadOption { return staleOption(max) }

// Limit implements cache.Limit.
func Limit(n int) ReadOption { return limitOption(n) }

// KeysOnly implements cache.KeysOnly.
func KeysOnly() ReadOption { return keysOnlyOption{} }

// Reverse implements cache.Reverse.
func Reverse() ReadOption { return reverseOption{} }

// From implements cache.From.
func From(cursor string) ReadOption { return fromOption(cursor) }

// After implements cache.After.
func After(key base.Key) ReadOption { return afterOption(key) }

// Snapshot implements cache.Snapshot.
func Snapshot() ReadOption { return snapshotOption{} }

// WithPrevious implements cache.WithPrevious.
func WithPrevious() ReadOption { return previousOption{} }

// Mark makes a Get start tracking writes to a primary. See base.WriteMark. It has no public counterpart.
func Mark(mark *base.WriteMark) ReadOption { return markOption{mark} }

// CheckMarks makes a scan in a transaction check whether the marked primaries were written. See base.ReadOptions.Marks. It has no
// public counterpart.
func CheckMarks(marks *base.WriteMarks) ReadOption { return marksOption{marks} }

// Internals sets *to before each run of a transaction's function. It has no public counterpart.
func Internals(to *base.TxInternals) TxOption { return internalsOption{to} }

// SecondaryPrefix lets a scan skip keys, see base.ReadOptions.SecondaryPrefix. It has no public counterpart.
func SecondaryPrefix(prefix string) ReadOption { return secondaryOption(prefix) }
