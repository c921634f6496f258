package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// Obstacle is something that would keep a cache from opening.
//
//	type Obstacle struct {
//		Option string // the field of Options that it concerns, such as "Security.TLS"; may be empty
//		Err    error
//		// Certain is set if every start with these options would fail. It is not set if
//		// this machine does not have the node's data, this user may not read a file, or
//		// a service does not respond.
//		Certain bool
//	}
type Obstacle = base.Obstacle

// Preflight checks whether [Open] would succeed with these options, and returns the
// obstacles that it finds. It validates the options, loads the certificates, compares
// the options with the data directory, and has the master key unwrap the data keys.
//
// Preflight changes nothing and takes no lock, so it can run while the cache is open,
// for example before a restart with new options. It does not test ports, peers or the
// stored data. A disk or provider that has not responded when ctx ends is an obstacle
// that is not certain.
func Preflight(ctx context.Context, opts Options) []Obstacle {
	err := opts.Validate()
	if ctx == nil {
		err = errNilContext()
	}
	if err != nil {
		return []Obstacle{{Err: err, Certain: true}}
	}
	cfg := opts.resolve()
	cfg.Cluster = opts.resolveCluster()
	return node.Preflight(ctx, cfg)
}
