package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// patrolTime is longer than the pause between two looks of a node at its files.
const patrolTime = 65 * time.Second

// A damage is what another program, or the disk, does to a file. The result is the new contents; nil removes the file.
type damage func(old []byte) []byte

var damages = map[string]damage{
	"removed": func([]byte) []byte { return nil },
	"emptied": func([]byte) []byte { return []byte{} },
	"cut":     func(old []byte) []byte { return old[:min(len(old)/2, 100)] },
	"zeroed":  func(old []byte) []byte { return make([]byte, len(old)) },
	"flipped": func(old []byte) []byte {
		if len(old) > 0 {
			old[min(len(old)/2, 100)] ^= 4
		}
		return old
	},
}

// damage changes the files of a machine that match a pattern, and returns their former contents.
func (w *world) damage(m *machine, pattern string, how damage) map[string][]byte {
	w.t.Helper()
	synctest.Wait()
	before, matches := map[string][]byte{}, regexp.MustCompile(pattern).MatchString
	for path := range testdisk.Files(m.disk, m.dir) {
		if matches(path) {
			old, err := diskio.ReadFile(m.disk, path, 1<<30)
			w.must(err)
			before[path] = old
			w.setFile(m, path, how(bytes.Clone(old)))
		}
	}
	if len(before) == 0 {
		w.t.Fatalf("no file is like %s", pattern)
	}
	return before
}

// logsOf returns a pattern for the logs that get the writes of a machine.
func logsOf(m *machine) string {
	if m.clustered {
		return `/engine/\d+\.log$`
	}
	return `\.log$`
}

// setFile gives a file other contents, in place if the size stays; nil removes it.
func (w *world) setFile(m *machine, path string, data []byte) {
	info, err := m.disk.Stat(path)
	if err == nil && (data == nil || info.Size() != int64(len(data))) {
		w.must(m.disk.Remove(path))
	}
	if data != nil {
		f, err := m.disk.MemFS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
		w.must(err)
		_, err = f.WriteAt(data, 0)
		w.must(errors.Join(err, f.Sync(), f.Close()))
	}
	w.must(diskio.SyncDir(m.disk, m.disk.PathDir(path)))
}

func (w *world) must(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

// alertOf returns the message of an alert of a machine; "" if it is not raised.
func (w *world) alertOf(m *machine, name string) string {
	alerts, err := m.Alerts(w.t.Context())
	w.must(err)
	if i := slices.IndexFunc(alerts, func(a base.Alert) bool { return a.Name == name }); i >= 0 {
		return alerts[i].Message
	}
	return ""
}

// onFilledNodes runs a test on a node by itself and on a cluster of one. Each has files of all kinds, and writes that are in a log only.
func onFilledNodes(t *testing.T, name string, test func(*world)) {
	seed := testkit.Seed(t)
	for _, clustered := range []bool{false, true} {
		t.Run(fmt.Sprintf("%s/member=%v", name, clustered), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, new(injector), seed)
				defer w.close()
				w.victim.clustered = clustered
				w.fill()
				w.stop(w.victim)
				w.put("eve", 7)
				time.Sleep(2 * time.Second)
				test(w)
			})
		})
	}
}

// A start does not go on without the writes of a log. It does once the log is back, or if the operator follows the message.
func TestLostLogAtAStart(t *testing.T) {
	testkit.CITier(t)
	for name, how := range damages {
		onFilledNodes(t, name, func(w *world) {
			m := w.victim
			w.crash(m)
			logs := w.damage(m, logsOf(m), how)
			if err := w.open(w.t.Context(), m); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), ".log") {
				w.t.Fatalf("wrong result of Open: %v", err)
			}
			for path, data := range logs {
				w.setFile(m, path, data)
			}
			w.mustBeWhole()
		})
	}
	onFilledNodes(t, "given up", func(w *world) {
		w.stop(w.victim)
		before := maps.Clone(w.values)
		w.put("lost", 1)
		w.crash(w.victim)
		w.damage(w.victim, `\.log$|SEAL$`, damages["removed"])
		w.values = before
		if w.victim.clustered {
			if err := w.open(w.t.Context(), w.victim); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), "cache.Recover") {
				w.t.Fatalf("wrong result of Open: %v", err)
			}
			spare, report, err := w.recoverDisks([]*machine{w.victim})
			if err != nil || report.Complete {
				w.t.Fatalf("wrong result of Recover: %+v, %v", report, err)
			}
			w.victim = spare
		}
		w.mustBeWhole()
	})
	onFilledNodes(t, "after Close", func(w *world) {
		w.stop(w.victim)
		w.damage(w.victim, `\.log$`, damages["removed"])
		w.mustBeWhole()
	})
}

// A running node has all that its logs and small files had, and writes it anew.
func TestLostFilesAreRepaired(t *testing.T) {
	testkit.CITier(t)
	for name, how := range damages {
		onFilledNodes(t, name, func(w *world) {
			w.grantAndRevoke()
			w.damage(w.victim, logsOf(w.victim)+`|IDENTITY|KEYS|FORMAT|/cluster/`, how)
			w.put("meanwhile", 3)
			time.Sleep(patrolTime)
			if repaired, damage := w.alertOf(w.victim, "file_repaired"), w.alertOf(w.victim, "data_damaged"); repaired == "" || damage != "" {
				w.t.Errorf("wrong alerts: %q, %q", repaired, damage)
			}
			w.put("afterwards", 3)
			w.mustBeWhole()
		})
	}
}

// Other files are reported until they are back, and a backup saves the data meanwhile.
func TestLostFilesAreReported(t *testing.T) {
	testkit.CITier(t)
	for _, c := range []struct{ file, damage string }{
		{`\d+\.sst`, "removed"}, {`\d+\.sst`, "cut"}, {"MANIFEST", "removed"}, {"MANIFEST", "flipped"},
		{"marker.manifest", "removed"}, {"marker.format", "removed"},
	} {
		onFilledNodes(t, c.file+" "+c.damage, func(w *world) {
			m, pattern := w.victim, "/data/data/"+c.file
			if m.clustered {
				pattern = "/engine/" + c.file
			}
			w.audit() // which opens the data files
			files := w.damage(m, pattern, damages[c.damage])
			time.Sleep(patrolTime)
			if message := w.alertOf(m, "data_damaged"); !regexp.MustCompile(pattern).MatchString(message) {
				w.t.Errorf("wrong alert: %q", message)
			}
			backup := w.backup()
			for path, data := range files {
				w.setFile(m, path, data)
			}
			if time.Sleep(patrolTime); w.alertOf(m, "data_damaged") != "" {
				w.t.Error("the alert stays")
			}
			w.stop(m)
			w.restore(backup)
			w.audit()
		})
	}
}

// A job removes the logs on all machines, and then the power fails.
func TestLostLogsOfACluster(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	seed := testkit.Seed(t)
	synctest.Test(t, func(t *testing.T) {
		o := newOperator(t, seed)
		defer o.close()
		o.found()
		o.mustWrite()
		for _, m := range o.all() {
			o.damage(m, `\.log$`, damages["removed"])
		}
		o.mustWrite()
		time.Sleep(2 * time.Second)
		o.blackOut(time.Second, o.all()...)
		o.audit()
	})
}

// Damage in a data file is found although no call reads the file.
func TestScrub(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestScrub) {
		return
	}
	w := newWorld(t, new(injector), testkit.Seed(t))
	defer w.close()
	w.fill()
	w.do("compact", func(ctx context.Context, n *node.Node) error { return n.Compact(ctx, nil) })
	time.Sleep(time.Second)
	w.damage(w.victim, `\.sst$`, damages["flipped"])
	if time.Sleep(patrolTime); !strings.Contains(w.alertOf(w.victim, "data_damaged"), ".sst is corrupt") {
		t.Error("no alert")
	}
}
