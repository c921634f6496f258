package sites

// This file has what the operator needs beyond the API of 0.4.0. testdata has its replacement for that release.

import (
	"time"

	"github.com/distributedcache/cache"
)

func setMaxLag(opts *cache.Options, bound time.Duration) { opts.Archive.MaxLag = bound }

// maxLagOf returns the bound on loss that is in force.
func maxLagOf(status cache.StandbyStatus) time.Duration { return status.MaxLag }
