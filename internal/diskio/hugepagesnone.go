//go:build !linux || !cgo

package diskio

import "github.com/cockroachdb/pebble/v2"

// HugePages does nothing in this build: either memtables are on the Go heap, or the system cannot be asked for huge pages.
type HugePages struct{}

// Watch attaches h to an engine that was just opened.
func (h *HugePages) Watch(*pebble.DB, int64) {}

// Wrote is called after a batch was applied, and before it is released.
func (h *HugePages) Wrote(*pebble.Batch) {}
