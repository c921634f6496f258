package base

import (
	"fmt"
	"math"
	"strconv"
)

// Addition is what a WriteAdd adds, and the bounds of the sum.
type Addition struct {
	Delta    int64
	Min, Max int64 // math.MinInt64 and math.MaxInt64 for none
}

// Unbounded returns the addition of delta without bounds.
func Unbounded(delta int64) Addition {
	return Addition{Delta: delta, Min: math.MinInt64, Max: math.MaxInt64}
}

// To adds Delta to number. It returns the sum, and whether the sum is within the bounds.
func (a *Addition) To(number int64) (sum int64, fits bool) {
	sum = number + a.Delta
	if (sum > number) != (a.Delta > 0) && a.Delta != 0 {
		return 0, false // int64 overflow
	}
	return sum, sum >= a.Min && sum <= a.Max
}

// Stores reports whether the write leaves a value.
func (w *Write) Stores() bool { return w.Kind != WriteDelete && w.Kind != WriteCheck }

// Settled reports whether the write's effect is independent of what is stored at its key, apart from its condition. That is true for
// deletes, checks and puts without KeepTTL. Other writes need Settle.
func (w *Write) Settled() bool { return w.Kind <= WriteCheck && !w.KeepTTL }

// Settle resolves a put, add or touch against the key's current state, and returns the plain put with the same effect. old is the
// current value and expiry in the form of a put, or nil if the key is absent. The result may share its value with old.
//
// sum is the result of a WriteAdd. The error is ErrNotFound for a WriteTouch of an absent key. For a WriteAdd, it wraps ErrDecode if
// the value is not a number, and is ErrBounds if the sum is out of bounds, in which case sum is the old number.
func (w *Write) Settle(old *Write) (put Write, sum int64, _ error) {
	put = Write{Kind: WritePut, Cond: w.Cond, Key: w.Key, Value: w.Value, TTL: w.TTL, ExpiresAt: w.ExpiresAt}
	if old != nil && (w.KeepTTL || w.Kind == WriteAdd) {
		put.TTL, put.ExpiresAt = old.TTL, old.ExpiresAt
	}
	switch w.Kind {
	case WriteTouch:
		if old == nil {
			return Write{}, 0, ErrNotFound
		}
		put.Value = old.Value
	case WriteAdd:
		number := int64(0)
		if old != nil {
			var err error
			if number, err = ParseNumber(old.Value); err != nil {
				return Write{}, 0, err
			}
		}
		sum, fits := w.Add.To(number)
		if !fits {
			return Write{}, number, ErrBounds
		}
		put.Value = strconv.AppendInt(nil, sum, 10)
		return put, sum, nil
	}
	return put, 0, nil
}

// maxNumberBytes is the length of math.MinInt64 in decimal.
const maxNumberBytes = 20

// ParseNumber parses a value that is a decimal integer exactly as strconv.FormatInt writes it. For any other value, such as "007", it
// returns an error that wraps ErrDecode, so that an add never changes a value that is not a counter.
func ParseNumber(value []byte) (int64, error) {
	if len(value) <= maxNumberBytes {
		n, err := strconv.ParseInt(string(value), 10, 64)
		var scratch [maxNumberBytes]byte
		if err == nil && string(strconv.AppendInt(scratch[:0], n, 10)) == string(value) {
			return n, nil
		}
	}
	return 0, fmt.Errorf("%w: it is not an integer", ErrDecode)
}
