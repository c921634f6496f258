package cache

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// The option interfaces are sealed: only this package makes options, and
// each fits only the calls where it means something. A TTL on a Get does not
// compile. Where several options of one kind are given the last one wins,
// unless they contradict each other, which gives ErrInvalid and does nothing.

// ReadOption changes one read: [Linearizable], [Stale], [Limit], [KeysOnly],
// [Reverse], [From], [After] and, for watches, [Snapshot].
type ReadOption interface{ readOption() }

// WriteOption changes one write: [IfVersion], [IfAbsent], [IfPresent], [TTL], [ExpiresAt],
// [KeepTTL], [Min], [Max] and [WithRequestID].
type WriteOption interface{ writeOption() }

// TxOption changes one batch or transaction: [Independent], [MaxAttempts], [Repeated] and
// [WithRequestID].
type TxOption interface{ txOption() }

// AdminOption changes one call of [Admin.DrainWith] or [Admin.RemoveWith]: [Force].
type AdminOption interface{ adminOption() }

// WriteTxOption is both a [WriteOption] and a [TxOption].
type WriteTxOption interface {
	WriteOption
	TxOption
}

type (
	ifVersionOption   Version
	ifPresentOption   struct{}
	ttlOption         time.Duration
	expiresAtOption   time.Time
	keepTTLOption     struct{}
	minOption         int64
	maxOption         int64
	requestIDOption   RequestID
	independentOption struct{}
	attemptsOption    int
	repeatedOption    struct{ is *bool }
	forceOption       struct{}

	linearizableOption struct{}
	staleOption        time.Duration
	limitOption        int
	keysOnlyOption     struct{}
	reverseOption      struct{}
	fromOption         string
	afterOption        Key
	snapshotOption     struct{}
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
func (independentOption) txOption()    {}
func (attemptsOption) txOption()       {}
func (repeatedOption) txOption()       {}
func (forceOption) adminOption()       {}
func (linearizableOption) readOption() {}
func (staleOption) readOption()        {}
func (limitOption) readOption()        {}
func (keysOnlyOption) readOption()     {}
func (reverseOption) readOption()      {}
func (fromOption) readOption()         {}
func (afterOption) readOption()        {}
func (snapshotOption) readOption()     {}

// IfVersion applies the write only if the key has exactly version v; 0 means
// that the key must not exist, and [AnyVersion] that it must. Otherwise the write
// fails with [ErrVersionMismatch].
func IfVersion(v Version) WriteOption { return ifVersionOption(v) }

// IfAbsent applies the write only if the key does not exist. IfAbsent() is
// IfVersion(0).
func IfAbsent() WriteOption { return ifVersionOption(0) }

// IfPresent applies the write only if the key exists, with whatever version.
func IfPresent() WriteOption { return ifPresentOption{} }

// TTL lets the value expire d after the write: from then on the key is absent.
// d must be positive and at most 100 years, and is rounded up to microseconds.
// A later put without a TTL makes the key permanent again, unless it has [KeepTTL]. Of a
// [Cache.Add] the TTL counts only if it creates the number.
//
// Reads judge expiry by the clock of their node, writes by the time at which they began. So a write that is under way
// may still find a value that a read has found expired. To act on an expiry, such as that of a lease, use a write
// with [IfAbsent], or an [Cache.Update] that reads the key and writes: of these only one side wins.
func TTL(d time.Duration) WriteOption { return ttlOption(d) }

// ExpiresAt lets the value expire at t, instead of a [TTL]. A time that has passed lets it expire at
// once; the zero Time, as in the ExpiresAt of an [Item] that does not expire, never. The year must
// be before 2255.
func ExpiresAt(t time.Time) WriteOption { return expiresAtOption(t) }

// KeepTTL has a put keep the expiry that the key has. A [TTL] or [ExpiresAt] beside it counts if the
// key is absent. A [Cache.Add] keeps the expiry anyway.
func KeepTTL() WriteOption { return keepTTLOption{} }

// Min refuses a [Cache.Add] whose sum would be less than n.
func Min(n int64) WriteOption { return minOption(n) }

// Max refuses a [Cache.Add] whose sum would be more than n.
func Max(n int64) WriteOption { return maxOption(n) }

// WithRequestID makes the write exactly-once: however often it is repeated
// with the same id, it is applied at most once and every repetition returns
// the first outcome, for as long as [RequestOptions] says. An error such as [ErrOverloaded]
// speaks of the repetition only: the first call may have been applied. A repetition must ask
// for the same: the same key, or the same operations in the same order. An id is
// remembered where its write is, so another payload gives [ErrRequestReused] if
// that is found there, and may be a write of its own if it has other keys. What a
// [Cache.Update] writes is not compared, as its function may write something else
// each time: the first call with the id counts. id must not be zero. In a batch
// it belongs to the batch as a whole, not to one of its operations.
func WithRequestID(id RequestID) WriteTxOption { return requestIDOption(id) }

// Independent lets each operation of a [Cache.MultiPut] stand alone: those
// whose conditions hold are applied, and the others report their error in
// their Result. Without it all are applied or none. Independent excludes a request id, which stands
// for one batch.
func Independent() TxOption { return independentOption{} }

// MaxAttempts bounds how often the function of a [Cache.View] or [Cache.Update] is run
// before they give up with [ErrConflict]. 0 means the default. A [Cache.MultiPut] has no
// function, and ignores it unless it has a [DeleteRangeOp].
func MaxAttempts(n int) TxOption { return attemptsOption(n) }

// Repeated sets a variable to whether a [Cache.Update] with a request id only repeated a transaction that had been
// applied before. The function has no effect then and may not have run: read its results from
// the cache, where the first call has stored them. The variable is set before Update returns without an
// error. A [Cache.MultiPut] has no function, and ignores the option unless it has a [DeleteRangeOp].
func Repeated(is *bool) TxOption { return repeatedOption{is} }

// Force takes a node out even if fewer copies are left than
// [ClusterOptions].ReplicationFactor asks for.
func Force() AdminOption { return forceOption{} }

// Linearizable reads the newest acknowledged value. It is the default.
func Linearizable() ReadOption { return linearizableOption{} }

// Stale allows the read to be served from this node's own replica if it is at
// most max behind, whatever other nodes are down. max must not be negative. In solo every
// read is current, but does not wait for the disk: a crash may take back a write that it has shown. A replica that may be older is not read: another node is asked, and if none
// answers, a [*StaleError] says how old it may be. After a restart without a majority the age
// is counted from the newest write of the shard.
//
// A node without a copy of the key asks for a value of half that age, and gives it out to all such reads for the other half. So a
// key that is read often costs the other nodes a few reads a second. A stale read may also miss a write of this node.
func Stale(max time.Duration) ReadOption { return staleOption(max) }

// Limit ends a scan after n items. n must not be negative; 0 means no limit.
func Limit(n int) ReadOption { return limitOption(n) }

// KeysOnly leaves Item.Value nil, which saves copying it. Versions and expiry
// times are still there.
func KeysOnly() ReadOption { return keysOnlyOption{} }

// Reverse scans from the end of the range to its start.
func Reverse() ReadOption { return reverseOption{} }

// From resumes a scan right behind the item whose Cursor() this is, in the
// direction of the scan. The empty string starts at the beginning, so a loop
// over pages can begin with it. A cursor that is damaged or was not made by
// Item.Cursor gives [ErrInvalid]. A [Cache.Watch] resumes right behind the event whose
// Cursor() this is; the empty string is now.
func From(cursor string) ReadOption { return fromOption(cursor) }

// After resumes a scan right behind key, in the direction of the scan; key
// itself need not exist. The zero key starts at the beginning.
func After(key Key) ReadOption { return afterOption(key) }

// Snapshot has a [Cache.Watch] report the existing items first, as puts, and then what changes, without a gap. Until
// the first [EventCurrent] they are not of one moment. With [From] it counts only if the cursor is empty or too old.
func Snapshot() ReadOption { return snapshotOption{} }

// errUnknownOption refuses nil and types that embed one of ours. It does not
// name the type: that would move the options of every call to the heap.
func errUnknownOption() error {
	return invalidf("an option is nil or was not made by this package")
}

// resolveRead returns what opts ask for. Switching over types instead of
// calling a method keeps opts on the caller's stack.
func resolveRead(opts []ReadOption) (ro base.ReadOptions, err error) {
	var linearizable bool
	for _, o := range opts {
		switch o := o.(type) {
		case linearizableOption:
			linearizable = true
		case staleOption:
			if o < 0 {
				return ro, invalidf("Stale(%v): a staleness cannot be negative", time.Duration(o))
			}
			ro.Stale, ro.MaxStale = true, time.Duration(o)
		case limitOption:
			if o < 0 {
				return ro, invalidf("Limit(%d): a limit cannot be negative; 0 is none", int(o))
			}
			ro.Limit = int(o)
		case keysOnlyOption:
			ro.KeysOnly = true
		case reverseOption:
			ro.Reverse = true
		case fromOption:
			ro.Cursor = string(o)
		case afterOption:
			ro.After = Key(o)
		case snapshotOption:
			ro.Snapshot = true
		default:
			return ro, errUnknownOption()
		}
	}
	switch {
	case linearizable && ro.Stale:
		return ro, invalidf("Linearizable and Stale contradict each other")
	case ro.Cursor != "" && !ro.After.IsZero():
		return ro, invalidf("From and After contradict each other")
	}
	return ro, nil
}

// resolveGet is resolveRead for reads of named keys, where the options of
// scans mean nothing.
func resolveGet(opts []ReadOption) (base.ReadOptions, error) {
	ro, err := resolveRead(opts)
	if err == nil && (ro.Limit != 0 || ro.Reverse || ro.Cursor != "" || !ro.After.IsZero() || ro.Snapshot) {
		err = invalidf("Limit, Reverse, From, After and Snapshot are for scans and watches")
	}
	return ro, err
}

// resolveScan is resolveRead for a scan.
func resolveScan(opts []ReadOption) (base.ReadOptions, error) {
	ro, err := resolveRead(opts)
	if err == nil && ro.Snapshot {
		err = invalidf("Snapshot is for watches; a scan reads what exists anyway")
	}
	return ro, err
}

// resolveWrite fills in what opts ask for and returns the request id.
func resolveWrite(w *base.Write, opts []WriteOption) (id RequestID, err error) {
	for _, o := range opts {
		switch o := o.(type) {
		case ifVersionOption:
			err = addVersion(&w.Cond, Version(o))
		case ifPresentOption:
			err = addPresent(&w.Cond)
		case ttlOption:
			w.TTL, err = checkTTL(w, time.Duration(o))
		case expiresAtOption:
			w.ExpiresAt, err = checkExpiry(w, time.Time(o))
		case keepTTLOption:
			if w.Kind == base.WriteDelete || w.Kind == base.WriteTouch {
				err = invalidf("KeepTTL: only a put and an add can keep the expiry of the key")
			}
			w.KeepTTL = w.Kind == base.WritePut // an add does so anyway
		case minOption, maxOption:
			err = addBound(w.Add, o)
		case requestIDOption:
			err = addRequestID(&id, RequestID(o))
		default:
			err = errUnknownOption()
		}
		if err != nil {
			return id, err
		}
	}
	switch {
	case w.TTL != 0 && w.ExpiresAt != 0:
		err = invalidf("TTL and ExpiresAt contradict each other")
	case w.Add != nil && w.Add.Min > w.Add.Max:
		err = invalidf("Min(%d) and Max(%d) contradict each other", w.Add.Min, w.Add.Max)
	}
	return id, err
}

// addBound sets a bound of an addition, which is nil for other writes.
func addBound(a *base.Addition, o WriteOption) error {
	if a == nil {
		return invalidf("Min and Max are for Add")
	}
	switch o := o.(type) {
	case minOption:
		a.Min = int64(o)
	case maxOption:
		a.Max = int64(o)
	}
	return nil
}

// checkExpiry rounds t up to microseconds.
func checkExpiry(w *base.Write, t time.Time) (base.Version, error) {
	switch {
	case !w.Stores():
		return 0, invalidf("ExpiresAt: a delete leaves no value that could expire")
	case t.IsZero():
		return 0, nil
	case t.Year() >= 2255:
		return 0, invalidf("ExpiresAt(%v): the year must be before 2255; leave it out for a value that stays", t)
	}
	return max(base.VersionAt(t.Add(time.Microsecond-1)), 1), nil
}

// resolveTx returns what opts ask for.
func resolveTx(opts []TxOption) (to base.TxOptions, err error) {
	for _, o := range opts {
		switch o := o.(type) {
		case independentOption:
			to.Independent = true
		case attemptsOption:
			if o < 0 {
				return to, invalidf("MaxAttempts(%d): a number of attempts cannot be negative; 0 is the default", int(o))
			}
			to.MaxAttempts = int(o)
		case repeatedOption:
			if o.is == nil {
				return to, invalidf("Repeated(nil): the option needs a variable to set")
			}
			to.Repeated = o.is
		case requestIDOption:
			if err := addRequestID(&to.RequestID, RequestID(o)); err != nil {
				return to, err
			}
		default:
			return to, errUnknownOption()
		}
	}
	return to, nil
}

// resolveAdmin returns whether opts force the call.
func resolveAdmin(opts []AdminOption) (force bool, err error) {
	for _, o := range opts {
		if _, ok := o.(forceOption); !ok {
			return false, errUnknownOption()
		}
		force = true
	}
	return force, nil
}

func addVersion(c *base.Cond, v Version) error {
	switch {
	case v == AnyVersion:
		return addPresent(c)
	case c.Kind == base.CondVersion && c.Version != v:
		return invalidf("the key cannot have both version %d and version %d (0 is absent)", c.Version, v)
	case c.Kind == base.CondPresent && v == 0:
		return invalidf("IfPresent and IfAbsent contradict each other")
	}
	*c = base.Cond{Kind: base.CondVersion, Version: v}
	return nil
}

func addPresent(c *base.Cond) error {
	switch {
	case c.Kind == base.CondVersion && c.Version == 0:
		return invalidf("IfAbsent and IfPresent contradict each other")
	case c.Kind == base.CondNone:
		*c = base.Cond{Kind: base.CondPresent}
	}
	return nil // IfVersion(v) implies it
}

// checkTTL rounds d up to microseconds, the resolution of expiry times, so
// that a tiny TTL is not taken for none.
func checkTTL(w *base.Write, d time.Duration) (time.Duration, error) {
	switch {
	case !w.Stores():
		return 0, invalidf("TTL(%v): only a value can have a TTL, and a delete leaves none", d)
	case d <= 0:
		return 0, invalidf("TTL(%v): a TTL must be positive", d)
	case d > base.MaxTTL:
		return 0, invalidf("TTL(%v): a TTL is at most 100 years; leave it out for a value that stays", d)
	}
	return (d + time.Microsecond - 1).Truncate(time.Microsecond), nil
}

func addRequestID(have *RequestID, id RequestID) error {
	switch {
	case id.IsZero():
		return invalidf("the request id is zero; make one with NewRequestID")
	case base.IsMade(id):
		return invalidf("the request id %v is from the error of another write; ask Outcome with it, and if that was not applied, write again with an id of your own", id)
	case !have.IsZero() && *have != id:
		return invalidf("the request has two different request ids")
	}
	*have = id
	return nil
}
