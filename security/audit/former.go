package audit

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/diskio"
)

// Nodes can share a directory, and the pods of a Deployment never return under their names. So each Log also applies its retention
// to the files of former nodes. A node counts as former if it is not running and has written nothing for the whole retention.

// formerFiles are the oldest files of a former node.
type formerFiles struct {
	node  string
	names []string
	last  uint64 // the last record in them
	all   bool   // the node has no other files
}

// oldOfFormerNode returns up to retiredAtOnce files of one former node; nil if there are none.
func (f *file) oldOfFormerNode(now time.Time, retain time.Duration) *formerFiles {
	if retain <= 0 {
		return nil
	}
	entries, _ := os.ReadDir(f.dir) // the next look tries again
	byNode := map[string][]string{}
	for _, e := range entries {
		if node, _, ok := parseName(e.Name()); ok && node != f.node {
			byNode[node] = append(byNode[node], e.Name())
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		names := byNode[node]
		if now.Sub(f.closedAt(names[len(names)-1:], now)) < retain || !f.whileStopped(node, func() {}) {
			continue
		}
		if len(names) > retiredAtOnce {
			_, next, _ := parseName(names[retiredAtOnce])
			return &formerFiles{node: node, names: names[:retiredAtOnce], last: next - 1}
		}
		newest := names[len(names)-1]
		if end, _, _, err := lastRecord(filepath.Join(f.dir, newest)); err == nil {
			_, first, _ := parseName(newest)
			return &formerFiles{node: node, names: names, last: max(end.seq, first-1), all: true}
		}
	}
	return nil
}

// whileStopped calls fn with the lock of another node, and reports whether it got that lock.
func (f *file) whileStopped(node string, fn func()) bool {
	lock, err := diskio.Lock(diskio.OS(), lockPath(f.dir, node))
	if err != nil {
		return false
	}
	fn()
	_ = lock.Close() // it has no contents
	return true
}

// retireFormer removes some files of a former node, once it is durable that they are removed. Only the writer calls it, while it waits
// for the disk.
func (l *Log) retireFormer(now time.Time) {
	f, retain := &l.file, l.cfg.Retain
	old := f.oldOfFormerNode(now, retain)
	if old == nil || !l.started {
		return
	}
	err := l.own(&Record{Do: doRetired, About: old.node, Seq: old.last})
	l.wait(nil)
	if err != nil || f.flush() != nil {
		return // the next look tries again
	}
	f.whileStopped(old.node, func() {
		for i, name := range old.names { // the node may have run meanwhile
			if now.Sub(f.closedAt(old.names[i:i+1], now)) < retain || os.Remove(filepath.Join(f.dir, name)) != nil {
				return
			}
		}
		if old.all {
			_ = os.Remove(lockPath(f.dir, old.node)) // a lock file that stays does no harm
		}
	})
}
