package base

import (
	"fmt"
	"time"
)

// MaxTTL is the longest TTL. It is far beyond any use, and keeps every expiry time within what
// time.Time can encode and far below the range of a Version in JSON.
const MaxTTL = 100 * 365 * 24 * time.Hour

// Validate returns an error that wraps ErrInvalid or ErrTooLarge if the write
// is malformed or exceeds the limits.
func (w *Write) Validate(limits Limits) error {
	if err := w.Key.Validate(); err != nil {
		return err
	}
	switch {
	case w.Kind > WriteTouch || (w.Kind == WriteAdd) != (w.Add != nil):
		return fmt.Errorf("%w: the zero Op does nothing; use PutOp, DeleteOp, AddOp, TouchOp or CheckOp", ErrInvalid)
	case len(w.Value) > limits.MaxValueBytes:
		return fmt.Errorf("%w: value of %d bytes, at most %d are allowed", ErrTooLarge, len(w.Value), limits.MaxValueBytes)
	case w.TTL < 0 || w.TTL > MaxTTL:
		return fmt.Errorf("%w: TTL %v must be between 0 and %v", ErrInvalid, w.TTL, MaxTTL)
	case w.ExpiresAt > PendingVersion:
		return fmt.Errorf("%w: expiry in the year %d; the year must be before 2255", ErrInvalid, w.ExpiresAt.Time().Year())
	case w.TTL != 0 && w.ExpiresAt != 0:
		return fmt.Errorf("%w: a write cannot have both a TTL and an expiry time", ErrInvalid)
	case (w.TTL != 0 || w.ExpiresAt != 0) && !w.Stores():
		return fmt.Errorf("%w: a delete or check cannot have an expiry", ErrInvalid)
	case w.KeepTTL && w.Kind != WritePut:
		return fmt.Errorf("%w: only a put can keep the expiry of the key", ErrInvalid)
	case w.Add != nil && w.Add.Min > w.Add.Max:
		return fmt.Errorf("%w: the minimum %d is greater than the maximum %d", ErrInvalid, w.Add.Min, w.Add.Max)
	}
	return nil
}

// CheckBatch returns an error that wraps ErrTooLarge if a batch with that many
// operations and bytes exceeds the limits. A batch of one operation is exempt
// from the byte limit, so that it accepts every value that a put accepts. Its
// key and value have their own limits.
func (l Limits) CheckBatch(ops, bytes int) error {
	switch {
	case ops > l.MaxBatchOps:
		return fmt.Errorf("%w: batch of %d operations, at most %d are allowed", ErrTooLarge, ops, l.MaxBatchOps)
	case ops > 1 && bytes > l.MaxBatchBytes:
		return fmt.Errorf("%w: batch of %d bytes, at most %d are allowed", ErrTooLarge, bytes, l.MaxBatchBytes)
	}
	return nil
}

// CheckKeys returns an error if a read of these keys is over the limits or one
// of them is not valid.
func (l Limits) CheckKeys(keys []Key) error {
	if len(keys) > l.MaxBatchOps {
		return fmt.Errorf("%w: read of %d keys, at most %d are allowed", ErrTooLarge, len(keys), l.MaxBatchOps)
	}
	for _, k := range keys {
		if err := k.Validate(); err != nil {
			return err
		}
	}
	return nil
}

// MaxTouches bounds the touches (WriteTouch) in a batch, and in a log entry. A touch is small, but applying it rewrites the whole value.
const MaxTouches = 128

// Touches counts the touches among writes.
func Touches(writes []Write) (n int) {
	for i := range writes {
		if writes[i].Kind == WriteTouch {
			n++
		}
	}
	return n
}

// CheckTouches returns an error if a batch has too many touches.
func CheckTouches(n int) error {
	if n > MaxTouches {
		return fmt.Errorf("%w: %d touches in one batch, at most %d are allowed", ErrTooLarge, n, MaxTouches)
	}
	return nil
}

// CheckWrites returns an error if an atomic batch is empty, exceeds the limits,
// has an invalid operation, or writes a key twice. The caller must decide which
// of two writes to a key should win.
func (l Limits) CheckWrites(writes []Write) error {
	if len(writes) == 0 {
		return fmt.Errorf("%w: the batch is empty", ErrInvalid)
	}
	if err := CheckTouches(Touches(writes)); err != nil {
		return err
	}
	bytes := 0
	written := make(map[Key]struct{}, min(len(writes), l.MaxBatchOps))
	for i := range writes {
		w := &writes[i]
		if err := w.Validate(l); err != nil {
			return fmt.Errorf("operation %d: %w", i, err)
		}
		if bytes += w.Bytes(); bytes > l.MaxBatchBytes || i >= l.MaxBatchOps {
			for _, rest := range writes[i+1:] { // so that the error has the whole size
				bytes += rest.Bytes()
			}
			return l.CheckBatch(len(writes), max(bytes, 0))
		}
		if w.Kind == WriteCheck {
			continue
		}
		if _, twice := written[w.Key]; twice {
			return fmt.Errorf("operation %d: %w: the batch writes %v twice", i, ErrInvalid, w.Key)
		}
		written[w.Key] = struct{}{}
	}
	return l.CheckBatch(len(writes), bytes)
}

// DefaultLimits returns the limits that apply unless a cache's options override them.
func DefaultLimits() Limits {
	return Limits{
		MaxValueBytes: 1 << 20, MaxBatchOps: 1000, MaxBatchBytes: 4 << 20, MaxInFlight: 65536,
		CallTimeout: CallTimeout(30 * time.Second),
	}
}
