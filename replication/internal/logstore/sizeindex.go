package logstore

import (
	"cmp"
	"math"
	"slices"
)

// sizeIndex estimates how many bytes the entries of one replica take up to any index. It keeps a few
// points and interpolates between them.
type sizeIndex struct {
	// points are sorted by index. The first is at the last entry that was removed, and the last at the end of the log. The slice is
	// empty until the first entry is added.
	points []sizePoint
}

// sizePoint records the total size of the entries up to index, including those that were removed.
type sizePoint struct{ index, bytes uint64 }

const (
	// minPointBytes is the minimum distance between two points. In longer logs, the distance is the size of the log divided by
	// pointsPerLog, so that the number of points grows logarithmically.
	minPointBytes = 4 << 10
	pointsPerLog  = 64
)

// newSizeIndex returns the index for the entries from first to last, whose total size is bytes.
func newSizeIndex(first, last, bytes uint64) sizeIndex {
	return sizeIndex{points: []sizePoint{{first - 1, 0}, {last, bytes}}}
}

// bytes returns the total size of the entries.
func (e *sizeIndex) bytes() uint64 { return e.after(0) }

// after returns the size of the entries after index.
func (e *sizeIndex) after(index uint64) uint64 {
	if len(e.points) == 0 {
		return 0
	}
	return e.points[len(e.points)-1].bytes - e.upTo(index)
}

// upTo returns the total size of the entries up to index. All removed entries are always included.
func (e *sizeIndex) upTo(index uint64) uint64 {
	at, exact := slices.BinarySearchFunc(e.points, index, func(m sizePoint, index uint64) int { return cmp.Compare(m.index, index) })
	switch {
	case exact || at == 0:
		return e.points[at].bytes
	case at == len(e.points):
		return e.points[at-1].bytes
	}
	low, high := e.points[at-1], e.points[at]
	part := float64(index-low.index) / float64(high.index-low.index)
	return low.bytes + uint64(part*float64(high.bytes-low.bytes))
}

// grow adds the entries from first to last, whose total size is bytes.
func (e *sizeIndex) grow(first, last, bytes uint64) {
	if len(e.points) == 0 {
		e.points = append(e.points, sizePoint{first - 1, 0})
	}
	n := len(e.points)
	end := sizePoint{last, e.points[n-1].bytes + bytes}
	if n > 1 && end.bytes-e.points[n-2].bytes <= max(minPointBytes, e.bytes()/pointsPerLog) {
		e.points[n-1] = end
		return
	}
	e.points = append(e.points, end)
}

// removeTo removes the entries up to index.
func (e *sizeIndex) removeTo(index uint64) {
	if len(e.points) == 0 || index <= e.points[0].index {
		return
	}
	begin := sizePoint{index, e.upTo(index)}
	e.points = slices.DeleteFunc(e.points, func(m sizePoint) bool { return m.index <= index })
	e.points = slices.Insert(e.points, 0, begin)
}

// removeFrom removes the entries after index.
func (e *sizeIndex) removeFrom(index uint64) {
	if len(e.points) == 0 || index >= e.points[len(e.points)-1].index {
		return
	}
	end := sizePoint{index, e.upTo(index)}
	e.points = slices.DeleteFunc(e.points, func(m sizePoint) bool { return m.index >= index })
	e.points = append(e.points, end)
}

// indexKeeping returns the lowest index such that the entries after it take at most keep bytes.
func (e *sizeIndex) indexKeeping(keep uint64) uint64 {
	if len(e.points) == 0 {
		return 0
	}
	total := e.points[len(e.points)-1].bytes
	if total-e.points[0].bytes <= keep {
		return e.points[0].index
	}
	at := slices.IndexFunc(e.points, func(m sizePoint) bool { return total-m.bytes <= keep })
	low, high := e.points[at-1], e.points[at]
	part := float64(total-keep-low.bytes) / float64(high.bytes-low.bytes)
	return low.index + uint64(math.Ceil(part*float64(high.index-low.index)))
}
