package api_test

import "github.com/distributedcache/cache/storage"

// Snapshot is comparable in 0.1.0, whose generated declarations do not cover package storage.
var _ map[storage.Snapshot]bool
