package callopt

import (
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// UnknownOption returns the error for an option that is nil or of a foreign type, such as one that embeds an option of this package.
// The message omits the type, because formatting it would make the options of every call escape to the heap.
func UnknownOption() error {
	return invalidf("an option is nil or was not created by this package")
}

// ResolveRead validates opts and combines them into ReadOptions. It uses a type switch instead of a method call, which keeps opts on
// the caller's stack.
func ResolveRead(opts []ReadOption) (ro base.ReadOptions, err error) {
	var linearizable bool
	for _, o := range opts {
		switch o := o.(type) {
		case linearizableOption:
			linearizable = true
		case staleOption:
			if o < 0 {
				return ro, invalidf("Stale(%v): the staleness must not be negative", time.Duration(o))
			}
			ro.Stale, ro.MaxStale = true, time.Duration(o)
		case limitOption:
			if o < 0 {
				return ro, invalidf("Limit(%d): the limit must not be negative; 0 means no limit", int(o))
			}
			ro.Limit = int(o)
		case keysOnlyOption:
			ro.KeysOnly = true
		case reverseOption:
			ro.Reverse = true
		case fromOption:
			ro.Cursor = string(o)
		case afterOption:
			ro.After = base.Key(o)
		case snapshotOption:
			ro.Snapshot = true
		case previousOption:
			ro.Previous = true
		case markOption:
			ro.Mark = o.mark
		case secondaryOption:
			ro.SecondaryPrefix = string(o)
		case marksOption:
			ro.Marks = o.marks
		default:
			return ro, UnknownOption()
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

// ResolveGet is ResolveRead for reads of individual keys. It rejects the options of scans and watches.
func ResolveGet(opts []ReadOption) (base.ReadOptions, error) {
	ro, err := ResolveRead(opts)
	if err == nil && (ro.Limit != 0 || ro.Reverse || ro.Cursor != "" || !ro.After.IsZero() || ro.Snapshot) {
		err = invalidf("Limit, Reverse, From, After and Snapshot apply only to scans and watches")
	}
	if err == nil && ro.Previous {
		err = ErrPreviousOutsideWatch()
	}
	return ro, err
}

// ResolveScan is ResolveRead for a scan.
func ResolveScan(opts []ReadOption) (base.ReadOptions, error) {
	ro, err := ResolveRead(opts)
	if err == nil && ro.Snapshot {
		err = invalidf("Snapshot applies only to watches")
	}
	if err == nil && ro.Previous {
		err = ErrPreviousOutsideWatch()
	}
	return ro, err
}

// ErrPreviousOutsideWatch returns the error of a read or a scan that was given WithPrevious.
func ErrPreviousOutsideWatch() error { return invalidf("WithPrevious applies only to watches") }

// ResolveWrite applies opts to w, and returns the request ID among them, if any.
func ResolveWrite(w *base.Write, opts []WriteOption) (id base.RequestID, err error) {
	for _, o := range opts {
		switch o := o.(type) {
		case ifVersionOption:
			err = addVersion(&w.Cond, base.Version(o))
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
			w.KeepTTL = w.Kind == base.WritePut // an add always keeps the expiry, without the flag
		case minOption, maxOption:
			err = addBound(w.Add, o)
		case requestIDOption:
			err = addRequestID(&id, base.RequestID(o))
		default:
			err = UnknownOption()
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

// addBound applies a Min or Max option to a, which is nil unless the write is an add.
func addBound(a *base.Addition, o WriteOption) error {
	if a == nil {
		return invalidf("Min and Max apply only to Add")
	}
	switch o := o.(type) {
	case minOption:
		a.Min = int64(o)
	case maxOption:
		a.Max = int64(o)
	}
	return nil
}

// checkExpiry validates the expiry time t, and returns it as a version, rounded up to microseconds.
func checkExpiry(w *base.Write, t time.Time) (base.Version, error) {
	switch {
	case !w.Stores():
		return 0, invalidf("ExpiresAt: a delete cannot have an expiry")
	case t.IsZero():
		return 0, nil
	case t.Year() >= 2255:
		return 0, invalidf("ExpiresAt(%v): the year must be before 2255; omit the option for no expiry", t)
	}
	return max(base.VersionAt(t.Add(time.Microsecond-1)), 1), nil
}

// PinnedWrite returns the error of a write that was given Pinned.
func PinnedWrite() error { return invalidf("Pinned applies only to View") }

// ResolveTx validates opts and combines them into TxOptions.
func ResolveTx(opts []TxOption) (to base.TxOptions, err error) {
	for _, o := range opts {
		switch o := o.(type) {
		case independentOption:
			to.Independent = true
		case pinnedOption:
			to.Pinned = true
		case pipelinedOption:
			to.Pipelined = true
		case attemptsOption:
			if o < 0 {
				return to, invalidf("MaxAttempts(%d): the number must not be negative; 0 is the default", int(o))
			}
			to.MaxAttempts = int(o)
		case repeatedOption:
			if o.is == nil {
				return to, invalidf("Repeated(nil): the pointer must not be nil")
			}
			to.Repeated = o.is
		case fingerprintOption:
			to.Fingerprint = o
		case subjectOption:
			to.Subject = base.Key(o)
		case internalsOption:
			to.Internals = o.to
		case askedOption:
			to.Asked = []base.Write{*o.write}
		case requestIDOption:
			if err := addRequestID(&to.RequestID, base.RequestID(o)); err != nil {
				return to, err
			}
		default:
			return to, UnknownOption()
		}
	}
	return to, nil
}

func addVersion(c *base.Cond, v base.Version) error {
	switch {
	case v == base.AnyVersion:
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
	return nil // an existing IfVersion(v) already implies IfPresent
}

// checkTTL validates d and rounds it up to microseconds, the resolution of expiry times, so that a tiny TTL does not become 0,
// which means no expiry.
func checkTTL(w *base.Write, d time.Duration) (time.Duration, error) {
	switch {
	case !w.Stores():
		return 0, invalidf("TTL(%v): a delete cannot have a TTL", d)
	case d <= 0:
		return 0, invalidf("TTL(%v): a TTL must be positive", d)
	case d > base.MaxTTL:
		return 0, invalidf("TTL(%v): a TTL must be at most 100 years; omit the option for no expiry", d)
	}
	return (d + time.Microsecond - 1).Truncate(time.Microsecond), nil
}

func addRequestID(have *base.RequestID, id base.RequestID) error {
	switch {
	case id.IsZero():
		return invalidf("the request id is zero; create one with NewRequestID")
	case base.IsNodeRequestID(id):
		return invalidf("request id %v was generated for another write's error; pass it to Outcome, and if that write was not applied, retry with your own id", id)
	case !have.IsZero() && *have != id:
		return invalidf("the request has two different request ids")
	}
	*have = id
	return nil
}

// ResolveWatch is ResolveRead for a watch.
func ResolveWatch(opts []ReadOption) (base.ReadOptions, error) {
	ro, err := ResolveRead(opts)
	if err != nil {
		return ro, err
	}
	allowed := base.ReadOptions{Snapshot: ro.Snapshot, Previous: ro.Previous, Cursor: ro.Cursor, KeysOnly: ro.KeysOnly, Limit: ro.Limit}
	for _, o := range opts {
		if _, linearizable := o.(linearizableOption); linearizable || ro != allowed {
			return ro, invalidf("Watch accepts only Snapshot, From, WithPrevious, KeysOnly and Limit")
		}
	}
	return ro, nil
}

// ResolveDeleteRange returns the request ID in opts, the only option that a range deletion accepts.
func ResolveDeleteRange(opts []WriteOption) (id base.RequestID, err error) {
	for _, o := range opts {
		given, ok := o.(requestIDOption)
		if !ok {
			return id, invalidf("DeleteRange accepts only WithRequestID")
		}
		if err := addRequestID(&id, base.RequestID(given)); err != nil {
			return id, err
		}
	}
	return id, nil
}

// refused returns the error of a call that was rejected before it started. cause wraps a sentinel.
func refused(op string, key base.Key, cause error) error {
	return &base.Error{Op: op, Key: key, Shard: -1, Outcome: base.OutcomeNotApplied, Err: cause}
}

// invalidf returns an error that wraps base.ErrInvalid.
func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", base.ErrInvalid, fmt.Sprintf(format, args...))
}
