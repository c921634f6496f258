package callopt

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

// Op is one operation of a batch. It is opaque to users, so this package accesses it through functions, not methods.
type Op struct {
	write base.Write
	rng   *base.Range // the range of a DeleteRangeOp; nil for other operations
	made  bool        // false for the zero Op, which is refused
	err   error       // why the operation's options are invalid; MultiPut reports it
}

// PutOp implements cache.PutOp.
func PutOp(key base.Key, value []byte, opts ...WriteOption) Op {
	return makeOp(base.Write{Kind: base.WritePut, Key: key, Value: value}, opts)
}

// DeleteOp implements cache.DeleteOp.
func DeleteOp(key base.Key, opts ...WriteOption) Op {
	return makeOp(base.Write{Kind: base.WriteDelete, Key: key}, opts)
}

// AddOp implements cache.AddOp.
func AddOp(key base.Key, delta int64, opts ...WriteOption) Op {
	return makeOp(AddWrite(key, delta), opts)
}

// TouchOp implements cache.TouchOp.
func TouchOp(key base.Key, opts ...WriteOption) Op {
	return makeOp(base.Write{Kind: base.WriteTouch, Key: key}, opts)
}

// CheckOp implements cache.CheckOp.
func CheckOp(key base.Key, v base.Version) Op {
	w := base.Write{Kind: base.WriteCheck, Key: key}
	_ = addVersion(&w.Cond, v) // cannot fail, because w has no other condition to contradict
	return makeOp(w, nil)
}

// DeleteRangeOp implements cache.DeleteRangeOp.
func DeleteRangeOp(r base.Range) Op {
	op := Op{write: base.Write{Kind: base.WriteDelete, Key: r.Start}, rng: &r, made: true}
	if _, single := r.SinglePrimary(); !single {
		op.err = invalidf("DeleteRangeOp(%v): the range must be within a single primary", r)
	}
	return op
}

// AddWrite returns the write that adds delta to key, without bounds.
func AddWrite(key base.Key, delta int64) base.Write {
	by := base.Unbounded(delta)
	return base.Write{Kind: base.WriteAdd, Key: key, Add: &by}
}

// RangeOf returns the range of a DeleteRangeOp, and nil for other operations.
func RangeOf(op Op) *base.Range { return op.rng }

// Failed returns a copy of op that makes its batch fail with err.
func Failed(op Op, err error) Op {
	op.err = err
	return op
}

func makeOp(w base.Write, opts []WriteOption) Op {
	id, err := ResolveWrite(&w, opts)
	if err == nil && !id.IsZero() {
		err = invalidf("a request id applies to the whole batch; pass it to MultiPut")
	}
	return Op{write: w, made: true, err: err}
}

// ResolveOps returns the writes of ops, or the error of the first invalid operation.
func ResolveOps(ops []Op) ([]base.Write, error) {
	writes := make([]base.Write, len(ops))
	for i := range ops {
		op := &ops[i]
		switch {
		case op.err != nil:
			return nil, refused("multiput", op.write.Key, fmt.Errorf("operation %d: %w", i, op.err))
		case !op.made:
			return nil, refused("multiput", base.Key{}, invalidf("operation %d is empty; create it with PutOp, DeleteOp, AddOp, TouchOp or CheckOp", i))
		}
		writes[i] = op.write
	}
	return writes, nil
}
