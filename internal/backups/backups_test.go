package backups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

func backup(t *testing.T, root, name string, age time.Duration) string {
	t.Helper()
	dir := filepath.Join(root, name)
	file := filepath.Join(dir, manifestFile)
	made := time.Now().Add(-age)
	text := fmt.Sprintf(`{"format": 1, "created": %q, "node": "n1", "cluster": "c", "files": [{"name": "x"}]}`, made.UTC().Format(time.RFC3339Nano))
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(file, []byte(text), 0o600), os.Chtimes(file, time.Time{}, made),
		os.WriteFile(filepath.Join(dir, "shard-0000.stream"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func names(list []base.BackupInfo) (names []string) {
	for _, b := range list {
		names = append(names, b.Name)
	}
	return names
}

func TestList(t *testing.T) {
	root := t.TempDir()
	backup(t, root, "nightly/2026/12/01", time.Hour)
	dir := backup(t, root, "by hand", 2*time.Hour)
	backup(t, root, "nightly/.snapshot/hourly.0/01", 2*time.Hour)
	backup(t, root, "by hand/inside", 0) // of a backup nothing is listed
	if err := os.Mkdir(filepath.Join(root, "unfinished"), 0o700); err != nil {
		t.Fatal(err)
	}
	list, err := List(root)
	if err != nil || !slices.Equal(names(list), []string{"nightly/2026/12/01", "by hand"}) || list[0].Bytes < 50 || list[0].Node != "n1" || list[0].Cluster != "c" || list[0].Verified != nil {
		t.Fatalf("%+v, %v", list, err)
	}
	if err := Verified(dir, true); err != nil {
		t.Fatal(err)
	}
	if list, _ := List(root); list[1].Verified == nil || time.Since(*list[1].Verified) > time.Minute {
		t.Errorf("after it was verified: %+v", list)
	}
	for _, sound := range []bool{false, true, false} {
		if err := Verified(dir, sound); err != nil {
			t.Fatal(err)
		}
		if list, _ := List(root); (list[1].Verified != nil) != sound || (list[1].Corrupt == nil) != sound {
			t.Errorf("after a verification that found it sound (%t): %+v", sound, list[1])
		}
	}
	if err := Remove(dir); err != nil {
		t.Fatal(err)
	}
	if err := Remove(dir); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("removed twice: %v", err)
	}
	if left, err := os.ReadDir(root); err != nil || len(left) != 2 {
		t.Errorf("what is left: %v, %v", left, err)
	}
	if list, err := List(filepath.Join(root, "missing")); err != nil || len(list) != 0 {
		t.Errorf("a root that is not there: %v, %v", list, err)
	}
}

// TestManifestOfAnotherProgram: a directory of backups is no backup, even if an archiver has left a file of that name in it.
func TestManifestOfAnotherProgram(t *testing.T) {
	root := t.TempDir()
	backup(t, root, "nightly/monday", time.Hour)
	if err := os.WriteFile(filepath.Join(root, "nightly", manifestFile), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Remove(filepath.Join(root, "nightly")); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("removed: %v", err)
	}
	if list, err := List(root); err != nil || !slices.Equal(names(list), []string{"nightly/monday"}) {
		t.Error(list, err)
	}
}

// TestMadeAnew: a backup is not verified because one of the same name was, which was removed by hand, or by a process
// that ended meanwhile.
func TestMadeAnew(t *testing.T) {
	root := t.TempDir()
	dir := backup(t, root, "nightly", 2*time.Hour)
	if err := Verified(dir, true); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		if list, err := List(root); err != nil || len(list) != 1 || (list[0].Verified != nil) != want {
			t.Errorf("%+v, %v, want verified %v", list, err, want)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		backup(t, root, "nightly", 0)
	}
}

// TestCopied: a copy that was made without the times of the files is as old and as sound as the backup.
func TestCopied(t *testing.T) {
	root := t.TempDir()
	dir := backup(t, root, "nightly", 2*time.Hour)
	now := time.Now()
	err := errors.Join(Verified(dir, true), os.Chtimes(dir+verifiedSuffix, now.Add(-time.Minute), now.Add(-time.Minute)), os.Chtimes(filepath.Join(dir, manifestFile), now, now))
	if err != nil {
		t.Fatal(err)
	}
	if list, err := List(root); err != nil || len(list) != 1 || list[0].Verified == nil || now.Sub(list[0].Created) < time.Hour {
		t.Errorf("%+v, %v", list, err)
	}
}

func TestOwn(t *testing.T) {
	list := []base.BackupInfo{{Name: "a", Node: "n1", Cluster: "c"}, {Name: "b", Node: "n2", Cluster: "c"}, {Name: "c", Node: "n1"}, {Name: "d", Node: "n1", Cluster: "other"}}
	if got := names(Own(list, "c", "n1")); !slices.Equal(got, []string{"a", "b", "c"}) { // also what it made before it had a cluster
		t.Errorf("of a cluster: %v", got)
	}
	if got := names(Own(list, "", "n1")); !slices.Equal(got, []string{"c"}) {
		t.Errorf("of a node by itself: %v", got)
	}
}

func TestTooOld(t *testing.T) {
	now := time.Now()
	sound := &now
	at := func(h int) string { return NameAt(now.Add(-time.Duration(h) * time.Hour)) }
	list := []base.BackupInfo{
		{Name: at(0)}, {Name: at(1), Verified: sound}, {Name: "by hand", Verified: sound}, {Name: at(2)},
		{Name: at(3), Verified: sound}, {Name: at(4), Verified: sound}, {Name: at(5)}, {Name: "old", Verified: sound},
	}
	if got, want := TooOld(list, 2), []string{at(4), at(5)}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// TestUnfinished has backups whose process ended before the manifest was written.
func TestUnfinished(t *testing.T) {
	root, now := t.TempDir(), time.Now()
	make := func(name string, age time.Duration) string {
		dir := filepath.Join(root, name)
		file := filepath.Join(dir, "shard-0000.stream")
		if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(file, nil, 0o600), os.Chtimes(file, time.Time{}, now.Add(-age))); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	old, fresh, byHand := make(NameAt(now.Add(-2*abandonedAfter)), 2*abandonedAfter), make(NameAt(now), 0), make("by hand", 2*abandonedAfter)
	backup(t, root, NameAt(now.Add(-time.Hour)), time.Hour) // is finished
	if got := Abandoned(root); !slices.Equal(got, []string{filepath.Base(old)}) {
		t.Errorf("given up: %v", got)
	}
	if err := errors.Join(Remove(old), Remove(byHand)); err != nil {
		t.Error(err)
	}
	if err := Remove(fresh); !errors.Is(err, base.ErrConflict) {
		t.Errorf("removed while it is written: %v", err)
	}
}

// The directory of the backups may be a link, as /backup to a mounted disk.
func TestListThroughALink(t *testing.T) {
	place, link := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	if err := os.Symlink(place, link); err != nil {
		t.Skip("no links here: ", err)
	}
	for _, name := range []string{"a", "nightly/b"} {
		backup(t, place, filepath.FromSlash(name), 0)
	}
	latest := filepath.Join(t.TempDir(), "latest")
	if err := errors.Join(os.Symlink(filepath.Join(place, "a"), latest), Remove(latest)); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("the removal of a link to a backup: %v", err)
	}
	if list, err := List(link); err != nil || len(list) != 2 {
		t.Errorf("%+v, %v", list, err)
	}
}

// A place for backups is made, and says why there can be none.
func TestCheckPlace(t *testing.T) {
	root := t.TempDir()
	file := filepath.Join(root, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for place, want := range map[string]error{filepath.Join(root, "a", "b"): nil, root: nil, file: base.ErrInvalid, filepath.Join(file, "below"): base.ErrInvalid} {
		if err := CheckRoot(place); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", place, err, want)
		}
	}
	if entries, err := os.ReadDir(root); err != nil || len(entries) != 2 {
		t.Errorf("%v, %v: something is left", entries, err)
	}
}

// A backup whose manifest cannot be read may be that of another cluster.
func TestUnreadableManifest(t *testing.T) {
	root := t.TempDir()
	file := filepath.Join(backup(t, root, "other", time.Hour), manifestFile)
	if err := errors.Join(os.Remove(file), os.Symlink("nowhere", file)); err != nil {
		t.Fatal(err)
	}
	if list, err := List(root); err != nil || len(Own(list, "ours", "n2")) > 0 {
		t.Errorf("%+v, %v", list, err)
	}
}

// A backup that the disk fails to show is not left out in silence, and the schedule goes on with the others.
func TestListNamesABackupThatCannotBeRead(t *testing.T) {
	root := t.TempDir()
	backup(t, root, "sound", 0)
	file := filepath.Join(backup(t, root, "failing", 0), manifestFile)
	if err := errors.Join(os.Remove(file), os.Symlink(manifestFile, file)); err != nil {
		t.Fatal(err)
	}
	list, err := List(root)
	if !errors.Is(err, base.ErrUnavailable) || !strings.Contains(err.Error(), "failing") || !slices.Equal(names(list), []string{"sound"}) {
		t.Errorf("%v, %v", names(list), err)
	}
}

// The snapshots of a volume stay when a backup at its root is removed.
func TestRemovalSparesSnapshots(t *testing.T) {
	root := t.TempDir()
	volume, earlier := backup(t, root, "volume", 0), backup(t, root, "volume/.snapshots/1", time.Hour)
	if err := removeFiles(volume); err == nil {
		t.Error("no error, although the directory stays")
	}
	for dir, want := range map[string]int{volume: 0, earlier: 1} {
		if got, err := Shards(dir); err != nil || got != want {
			t.Errorf("%s has %d shards, want %d: %v", dir, got, want, err)
		}
	}
}
