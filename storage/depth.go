package storage

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// depth measures how far the compaction of the engine's level 0 (L0) has fallen behind. The number of sublevels overstates this.
// With ascending keys, each file overlaps only its neighbors, like stairs. That creates many sublevels, which the engine does not
// compact.
type depth struct {
	count, bytes int64 // the file count and size of L0 when most was computed
	most         int   // the largest number of files that overlap at one key
}

// due returns how many sublevels of L0 the engine intends to compact. Like the engine, it considers the largest number of files
// that overlap at one key, and the total number of files.
func (d *depth) due(db *pebble.DB, l0 *pebble.LevelMetrics) float64 {
	if l0.Sublevels <= l0SlowFrom { // too few to justify listing all files
		return float64(l0.Sublevels)
	}
	if d.count != l0.TablesCount || d.bytes != l0.TablesSize {
		*d = depth{}
		if levels, err := db.SSTables(); err == nil {
			*d = depth{count: l0.TablesCount, bytes: l0.TablesSize, most: maxOverlap(levels[0])}
		}
	}
	// FillFactor accounts for the number of files, but omits those that are being compacted.
	return min(float64(l0.Sublevels), max(float64(d.most), l0.FillFactor*compactSublevels))
}

// maxOverlap returns the largest number of files whose ranges have a key in common.
func maxOverlap(files []pebble.SSTableInfo) (most int) {
	firsts, ends := make([][]byte, len(files)), make([][]byte, len(files))
	for i := range files {
		firsts[i], ends[i] = files[i].Smallest.UserKey, files[i].Largest.UserKey
		if !files[i].Largest.IsExclusiveSentinel() {
			ends[i] = append(slices.Clip(ends[i]), 0)
		}
	}
	slices.SortFunc(firsts, bytes.Compare)
	slices.SortFunc(ends, bytes.Compare)
	ended := 0
	for i, first := range firsts {
		for ended < i && bytes.Compare(ends[ended], first) <= 0 {
			ended++
		}
		most = max(most, i+1-ended)
	}
	return most
}
