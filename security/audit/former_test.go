package audit

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetentionCoversFormerNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		write := func(node string, files int, age time.Duration) (l *Log) {
			cfg := config(dir, node)
			cfg.fileBytes = 1 // each start begins a file
			for i := range files {
				if l = mustOpen(t, cfg); i < files-1 || node != "running" {
					l.Close()
				}
			}
			time.Sleep(2 * tickInterval)
			paths, _ := filepath.Glob(filepath.Join(dir, filePrefix+node+"-*"))
			for _, path := range paths {
				if err := os.Chtimes(path, time.Time{}, time.Now().Add(-age)); err != nil {
					t.Fatal(err)
				}
			}
			return l
		}
		seq, hash := write("former", 3, 48*time.Hour).Head()
		write("recent", 1, time.Hour)
		write("running", 1, 48*time.Hour)
		cfg := config(dir, "keeper")
		cfg.Retain = 24 * time.Hour
		if err := mustOpen(t, cfg).Anchor("former", max(seq, 1), hash); err != nil {
			t.Fatal(err)
		}
		for _, left := range []int{1, 0} {
			time.Sleep(3 * tickInterval)
			count := map[string]int{}
			for _, path := range files(t, dir) {
				node, _, _ := parseName(filepath.Base(path))
				count[node]++
			}
			report, err := Verify(t.Context(), dir)
			noted := slices.ContainsFunc(report.Notes, func(note string) bool { return strings.Contains(note, "node former: its records") })
			if count["former"] != left || count["recent"] != 1 || count["running"] != 1 || err != nil || len(report.Problems) > 0 || !noted {
				t.Errorf("the files are %v, want %d of the former node; %+v, %v", count, left, report, err)
			}
			time.Sleep(retireInterval)
		}
	})
}
