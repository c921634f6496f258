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
	last  uint64 // the sequence number of the last record in these files
	all   bool   // the node has no other files
}

// expiredOfFormerNode returns up to maxRetiredFiles expired files of one former node, or nil if there are none.
func (f *file) expiredOfFormerNode(now time.Time, retain time.Duration) *formerFiles {
	if retain <= 0 {
		return nil
	}
	entries, _ := os.ReadDir(f.dir) // after an error, the next retention check tries again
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
		if len(names) > maxRetiredFiles {
			_, next, _ := parseName(names[maxRetiredFiles])
			return &formerFiles{node: node, names: names[:maxRetiredFiles], last: next - 1}
		}
		newest := names[len(names)-1]
		if end, _, _, err := lastRecord(filepath.Join(f.dir, newest)); err == nil {
			_, first, _ := parseName(newest)
			return &formerFiles{node: node, names: names, last: max(end.seq, first-1), all: true}
		}
	}
	return nil
}

// whileStopped calls fn while it holds the lock file of another node, which proves that the node is not running. It reports whether
// it got the lock.
func (f *file) whileStopped(node string, fn func()) bool {
	lock, err := diskio.Lock(diskio.OS(), lockPath(f.dir, node))
	if err != nil {
		return false
	}
	fn()
	_ = lock.Close() // the lock file has no contents to lose
	return true
}

// retireFormer removes some expired files of a former node. It first writes and syncs a record of their removal. Only the writer
// goroutine calls it, after beginDiskWait.
func (l *Log) retireFormer(now time.Time) {
	f, retain := &l.file, l.cfg.Retain
	old := f.expiredOfFormerNode(now, retain)
	if old == nil || !l.started {
		return
	}
	err := l.writeOwn(&Record{Do: doRetired, About: old.node, Seq: old.last})
	l.beginDiskWait(nil)
	if err != nil || f.flush() != nil {
		return // the next retention check tries again
	}
	f.whileStopped(old.node, func() {
		for i, name := range old.names { // check the age again, because the node may have run meanwhile
			if now.Sub(f.closedAt(old.names[i:i+1], now)) < retain || os.Remove(filepath.Join(f.dir, name)) != nil {
				return
			}
		}
		if old.all {
			_ = os.Remove(lockPath(f.dir, old.node)) // a leftover lock file is harmless
		}
	})
}
