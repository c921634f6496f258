package base

import (
	"context"
	"fmt"
	"math"
)

// multiGetLimitKey is the context key of WithMultiGetLimit.
type multiGetLimitKey struct{}

// ErrMultiGetLimit is the error of a MultiGet whose values exceed the limit in its context.
var ErrMultiGetLimit = fmt.Errorf("%w: the values do not fit in one response", ErrTooLarge)

// WithMultiGetLimit makes each MultiGet of several keys fail once it has read more than a number of bytes, whichever nodes
// have them. A server uses it to read the values of many clients in bounded memory, without knowing their sizes in advance.
func WithMultiGetLimit(ctx context.Context, bytes int) context.Context {
	return context.WithValue(ctx, multiGetLimitKey{}, bytes)
}

// MultiGetLimit returns how many bytes of values a MultiGet of the given number of keys may read.
func MultiGetLimit(ctx context.Context, keys int) int {
	if bytes, limited := ctx.Value(multiGetLimitKey{}).(int); limited && keys > 1 {
		return bytes
	}
	return math.MaxInt
}

// CheckMultiGetLimit returns ErrMultiGetLimit if the values of items exceed a result of MultiGetLimit.
func CheckMultiGetLimit(items []Item, limit int) error {
	for i := range items {
		limit -= len(items[i].Value)
	}
	if limit < 0 {
		return ErrMultiGetLimit
	}
	return nil
}
