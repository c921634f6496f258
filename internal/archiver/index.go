package archiver

import (
	"cmp"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// logIndex condenses the listing of a log. It has one entry for each directory that is not empty, in order.
type logIndex []bucketIndex

// bucketIndex describes one bucket: the directory of the log that holds the segments that end within one range of bucketVersions.
type bucketIndex struct {
	From     base.Version      `json:"from"` // a multiple of bucketVersions
	Segments int               `json:"segments"`
	Bytes    int64             `json:"bytes"`
	Runs     [][2]base.Version `json:"runs,omitempty"`   // After and To of each unbroken series of segments
	Starts   []base.Version    `json:"starts,omitempty"` // the versions at which the log starts or restarts; see Segment.Starts
}

// bucketOf returns the first version of the directory that holds the segments ending at v.
func bucketOf(v base.Version) base.Version { return v - v%bucketVersions }

// add records a segment. Segments must be added in the order of their names.
func (x *logIndex) add(s Segment) {
	if n := len(*x); n == 0 || (*x)[n-1].From != bucketOf(s.To) {
		*x = append(*x, bucketIndex{From: bucketOf(s.To)})
	}
	b := &(*x)[len(*x)-1]
	b.Segments++
	b.Bytes += s.Bytes
	if s.Starts() {
		b.Starts = append(b.Starts, s.To)
		return
	}
	n := len(b.Runs)
	for ; n > 0 && b.Runs[n-1][1] >= s.After; n-- {
		s.After = min(s.After, b.Runs[n-1][0])
	}
	b.Runs = append(b.Runs[:n], [2]base.Version{s.After, s.To})
}

// before returns the directories that precede the directory of version v.
func (x logIndex) before(v base.Version) logIndex {
	n, _ := slices.BinarySearchFunc(x, bucketOf(v), func(b bucketIndex, v base.Version) int { return cmp.Compare(b.From, v) })
	return x[:n:n]
}

// since returns the directory of v and all later ones.
func (x logIndex) since(v base.Version) logIndex { return x[len(x.before(v)):] }

// spans returns one nameless Segment for each start and each unbroken run. Together they cover the same versions as the real
// segments, and they are ordered like Lineage.Segments.
func (x logIndex) spans() (list []Segment) {
	for _, b := range x {
		for _, v := range b.Starts {
			list = append(list, Segment{After: v, To: v})
		}
		for _, run := range b.Runs {
			list = append(list, Segment{After: run[0], To: run[1]})
		}
	}
	sortSegments(list)
	return list
}

// reach returns the version up to which the log continues without a hole from the version at.
func (x logIndex) reach(at base.Version) base.Version {
	for _, s := range x.since(at).spans() {
		if s.After <= at {
			at = max(at, s.To)
		}
	}
	return at
}

func (x logIndex) size() (segments int, bytes int64) {
	for _, b := range x {
		segments += b.Segments
		bytes += b.Bytes
	}
	return segments, bytes
}
