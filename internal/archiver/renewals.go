package archiver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// Fences (markers and keyrings, see isFence) are uploaded again regularly, so that no lifecycle rule expires them. A bucket that
// demands If-None-Match does not allow overwriting an object. There, a fence is renewed by writing a copy with the name
// NAME!NUMBER, called a renewal. The methods of the type objects treat a renewal as the fence itself. Releases up to 0.6.0 ignore
// renewals.

const (
	// renewalMark sorts before all other characters in names, so a listing has the renewals right after their fence.
	renewalMark = "!"
	// renewalDigits makes the names of renewals sort by their numbers.
	renewalDigits = 10
)

// creator is a store that may be unable to overwrite an existing object.
type creator interface {
	// CreatesOnly reports whether the latest Put has found that the store can create objects, but not overwrite them.
	CreatesOnly() bool
}

func renewalName(fence string, number uint64) string {
	return fmt.Sprintf("%s%s%0*d", fence, renewalMark, renewalDigits, number)
}

// parseRenewal returns the fence that an object stands for, and the number of the renewal. For any other object it returns name and 0.
func parseRenewal(name string) (fence string, number uint64) {
	fence, suffix, found := strings.Cut(name, renewalMark)
	if !found {
		return name, 0
	}
	number, err := strconv.ParseUint(suffix, 10, 64)
	if err != nil || len(suffix) != renewalDigits || !isRenewed(fence) {
		return name, 0
	}
	return fence, number
}

// isRenewed reports whether RenewFences covers an object.
func isRenewed(name string) bool {
	_, isBound := parseBound(name)
	return isBound || isFence(strings.TrimPrefix(name, copiesDir))
}

// renewals returns the names of the renewals of a fence, oldest first.
func (o objects) renewals(ctx context.Context, fence string) (names []string, err error) {
	if !isRenewed(fence) {
		return nil, nil
	}
	err = callStore(ctx, "list the archive", readTimeout, false, func(ctx context.Context) error {
		names = nil
		for info, err := range o.store.List(ctx, fence+renewalMark) {
			if err != nil {
				return err
			}
			if of, _ := parseRenewal(info.Name); of == fence {
				names = append(names, info.Name)
			}
			if len(names) > maxMarkers {
				return fmt.Errorf("%w: the archive has more than %d copies of %s; delete the older ones", base.ErrTooLarge, maxMarkers, fence)
			}
		}
		return ctx.Err()
	})
	return names, err
}

// rewrite stores a fence again, which resets its age.
func (o objects) rewrite(ctx context.Context, fence string, data []byte) error {
	if err := o.put(ctx, fence, data); err != nil {
		return err
	}
	if store, ok := o.store.(creator); !ok || !store.CreatesOnly() {
		return nil
	}
	older, err := o.renewals(ctx, fence)
	if err != nil {
		return err
	}
	var last uint64
	if len(older) > 0 {
		_, last = parseRenewal(older[len(older)-1])
	}
	if err := o.put(ctx, renewalName(fence, last+1), data); err != nil {
		return err
	}
	for _, name := range older {
		if o.deleteExactly(ctx, name) != nil { // the bucket may forbid deletions; its lifecycle rule then removes the old renewals
			break
		}
	}
	return nil
}

// get reads an object, or its newest renewal if the object has expired.
func (o objects) get(ctx context.Context, name string) ([]byte, error) {
	data, missing := o.getExactly(ctx, name)
	if !errors.Is(missing, fs.ErrNotExist) {
		return data, missing
	}
	renewals, err := o.renewals(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case len(renewals) == 0:
		return nil, missing
	}
	return o.getExactly(ctx, renewals[len(renewals)-1])
}

// delete removes an object and its renewals.
func (o objects) delete(ctx context.Context, name string) error {
	renewals, err := o.renewals(ctx, name)
	if err != nil {
		return err
	}
	for _, object := range append(renewals, name) {
		if err := o.deleteExactly(ctx, object); err != nil {
			return err
		}
	}
	return nil
}
