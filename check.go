package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/storage"
)

// Check verifies every checksum and record in a data directory, and their
// consistency with each other. The directory must not be open.
//
// Corruption is listed in the report's Problems. An error, such as [ErrInUse],
// means the check itself could not run. One of the passes over the data cannot be
// canceled through ctx.
func Check(ctx context.Context, dir string) (CheckReport, error) {
	return check(ctx, dir, nil, "no data directory specified")
}

func check(ctx context.Context, dir string, keys KeyProvider, unnamed string) (CheckReport, error) {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case dir == "":
		err = invalidf("%s", unnamed)
	default:
		err = base.CheckLocal(dir)
	}
	if err != nil {
		return CheckReport{}, refused("check", Key{}, err)
	}
	return node.Check(ctx, storage.Config{Dir: dir, Keys: keys})
}
