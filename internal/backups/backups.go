// Package backups keeps order among the backups below a directory: which there are, which have
// been verified, and which are too old. What is in them is up to storage.
package backups

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
	"github.com/distributedcache/cache/internal/diskio"
)

const (
	// manifest is written last: a directory without it is no backup, or not yet.
	manifest = "MANIFEST.json"
	// verified is added to the name of a backup for the file that says when the backup was found to be sound, and when
	// that was made, since another one may take its name. It lies beside the backup, which has no file that it does not
	// know.
	verified = ".verified"
	// corrupt is like verified, for a backup that was found to be damaged.
	corrupt = ".corrupt"
	// failed is added to the name of a backup that the schedule which has made it could not verify.
	failed = ".failed"
	// misdated is added to the name of a backup that was seen with a date in the future. When that date has come, its data
	// are older than it says.
	misdated = ".misdated"
	// lacking is added to the name of a backup for the file with the nodes whose master keys do not open it.
	lacking = ".lacking"
	// maxDepth is how many directories may be around a backup, such as nightly/2026-12.
	maxDepth = 4
	// unfinishedRest is how long nothing was written to a backup without a manifest before it counts as given up:
	// another process may be making it.
	unfinishedRest = 10 * time.Minute
	// maxListed bounds a list; more backups than that should not be in one place.
	maxListed = 10_000
)

// List returns the backups below root, which may be a link, the newest first. A root that does not exist has none. If the disk
// fails to show some backups, the others are returned with the error.
func List(root string) ([]base.BackupInfo, error) {
	var unread error
	list := []base.BackupInfo{}
	if place, err := filepath.EvalSymlinks(root); err == nil {
		root = place // WalkDir does not follow it
	}
	err := filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // or removed meanwhile
			return nil
		case errors.Is(err, fs.ErrPermission) && dir != root: // such as lost+found
			return fs.SkipDir
		case err != nil:
			return err
		case !entry.IsDir():
			return nil
		case dir != root && diskio.ShowsThePast(entry.Name()): // a copy would stand for a backup that is gone, or was found corrupt since
			return fs.SkipDir
		}
		name, err := filepath.Rel(root, dir)
		if err != nil {
			return err
		}
		switch info, err := describe(root, filepath.ToSlash(name)); {
		case name == ".":
		case err == nil:
			list = append(list, info)
			return fs.SkipDir
		case !isAbsent(err) && !errors.Is(err, fs.ErrPermission):
			unread = err
			return fs.SkipDir
		}
		if strings.Count(name, string(filepath.Separator)) >= maxDepth || len(list) >= maxListed {
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%w: the backups in %s: %w", base.ErrUnavailable, root, err)
	}
	slices.SortFunc(list, func(a, b base.BackupInfo) int { return b.Created.Compare(a.Created) })
	if unread != nil {
		return list, fmt.Errorf("%w: cannot read a backup in %s; retry, or move it elsewhere: %w", base.ErrUnavailable, root, unread)
	}
	return list, nil
}

// isAbsent reports whether an error says that a path leads to no file or directory.
func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errno.Is(err, syscall.ENOTDIR)
}

// CheckPlace makes root if it is missing, and returns why no backup can be made in it. The error wraps ErrInvalid if that
// does not pass by itself: it is a file, say, or may not be written.
func CheckPlace(root string) error {
	err := os.MkdirAll(root, 0o700)
	if err == nil {
		var f *os.File
		if f, err = os.CreateTemp(root, ".writable-*"); err == nil {
			err = errors.Join(f.Close(), os.Remove(f.Name()))
		}
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: cannot create backups in %s; specify a writable directory: %w", kindOf(err), root, err)
}

// kindOf returns ErrInvalid for an error of the file system that does not pass by itself, else ErrUnavailable.
func kindOf(err error) error {
	if errors.Is(err, fs.ErrPermission) || isAbsent(err) || errno.Is(err, syscall.EROFS, syscall.ENAMETOOLONG, syscall.EILSEQ) {
		return base.ErrInvalid
	}
	return base.ErrUnavailable
}

// head is what is written first into a manifest.
type head struct {
	Created       time.Time
	Node, Cluster string
}

// readHead reads the beginning of the manifest of a backup. Its list of files may be long.
func readHead(dir string) (h head, err error) {
	f, err := os.Open(filepath.Join(dir, manifest))
	if err != nil {
		return h, err
	}
	defer func() { _ = f.Close() }()
	d := json.NewDecoder(f)
	if _, err := d.Token(); err != nil { // the opening brace
		return h, err
	}
	for d.More() {
		name, err := d.Token()
		if err != nil || name == "files" {
			return h, err
		}
		var to any
		switch name {
		case "created":
			to = &h.Created
		case "node":
			to = &h.Node
		case "cluster":
			to = &h.Cluster
		default:
			to = new(json.RawMessage)
		}
		if err := d.Decode(to); err != nil {
			return h, err
		}
	}
	return h, nil
}

// readMark returns when the backup in dir that was made at a time got the mark verified or corrupt; nil if it has not.
func readMark(dir, name string, created time.Time) *time.Time {
	var mark [2]time.Time // see Verified
	text, err := os.ReadFile(dir + name)
	if err != nil || json.Unmarshal(text, &mark) != nil || !mark[1].Equal(created) {
		return nil
	}
	return &mark[0]
}

// describe returns what can be seen of a backup without reading it. The error is fs.ErrNotExist for a directory that is none.
func describe(root, name string) (info base.BackupInfo, err error) {
	dir := filepath.Join(root, filepath.FromSlash(name))
	stat, err := os.Lstat(filepath.Join(dir, manifest))
	if err != nil {
		return info, err
	}
	files, err := os.ReadDir(dir)
	if err != nil || countShards(files) == 0 { // other programs write manifests too
		return info, cmp.Or(err, fs.ErrNotExist)
	}
	info = base.BackupInfo{Name: name, Created: stat.ModTime().UTC().Truncate(time.Second)}
	h, err := readHead(dir)
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return info, err // without the name of its maker it would count as our own, and be removed in time
	}
	if err == nil && !h.Created.IsZero() {
		info.Created, info.Node, info.Cluster = h.Created.UTC().Truncate(time.Second), h.Node, h.Cluster
		info.Verified = readMark(dir, verified, h.Created)
	}
	info.Corrupt = readMark(dir, corrupt, h.Created)
	for _, f := range files {
		if stat, err := f.Info(); err == nil {
			info.Bytes += stat.Size()
		}
	}
	return info, nil
}

// removeFiles deletes the directory of a backup that has lost its manifest. It lists the directory once: as soon as that is
// empty, a new backup may begin there.
func removeFiles(dir string) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if !diskio.ShowsThePast(f.Name()) {
			err = cmp.Or(err, os.RemoveAll(filepath.Join(dir, f.Name())))
		}
	}
	if err == nil {
		err = os.Remove(dir)
		if shards, _ := Shards(dir); shards > 0 {
			return nil
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// writeMark writes a mark of the backup in dir, durably: the marks decide which backups are kept, and which alerts are raised.
func writeMark(dir, mark string, text []byte) error {
	f, err := os.OpenFile(filepath.Clean(dir)+mark, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close(), syncMarks(dir))
}

// removeMark removes a mark of the backup in dir, if there is one.
func removeMark(dir, mark string) error {
	switch err := os.Remove(filepath.Clean(dir) + mark); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return syncMarks(dir)
}

func syncMarks(dir string) error {
	return diskio.SyncDir(diskio.OS(), filepath.Dir(filepath.Clean(dir)))
}

// Failed notes that the schedule that has made the backup in dir could not verify it.
func Failed(dir string) error { return writeMark(dir, failed, nil) }

// Verified notes that the backup in dir was found to be sound, or, if not, that it was not.
func Verified(dir string, sound bool) error {
	if err := removeMark(dir, verified); err != nil {
		return err
	}
	h, err := readHead(dir)
	if !sound {
		return writeVerdict(dir, corrupt, h.Created) // which is zero if the manifest is damaged, here and in describe
	}
	if err := errors.Join(err, removeMark(dir, failed), removeMark(dir, corrupt)); err != nil {
		return err
	}
	return writeVerdict(dir, verified, h.Created)
}

// writeVerdict writes the mark verified or corrupt for the backup in dir that was made at a time.
func writeVerdict(dir, mark string, created time.Time) error {
	text, err := json.Marshal([]time.Time{time.Now().UTC().Truncate(time.Second), created})
	if err != nil {
		return err
	}
	return writeMark(dir, mark, text)
}

// MarkLacking notes the nodes whose master keys do not open the backup in dir, each with the reason.
func MarkLacking(dir string, nodes map[string]string) error {
	if len(nodes) == 0 {
		return removeMark(dir, lacking)
	}
	text, err := json.Marshal(nodes)
	if err != nil {
		return err
	}
	return writeMark(dir, lacking, text)
}

// Lacking returns what MarkLacking has noted; nil if there is no note that can be read.
func Lacking(dir string) (nodes map[string]string) {
	text, err := os.ReadFile(filepath.Clean(dir) + lacking)
	if err != nil || json.Unmarshal(text, &nodes) != nil {
		return nil
	}
	return nodes
}

// Remove deletes the backup in dir, also one that was not finished when its process ended. The error wraps ErrInvalid
// if there is none, and ErrConflict if it may still be written. Its outcome is "applied" if only the rest of the files could not be deleted.
func Remove(dir string) error {
	dir = filepath.Clean(dir)
	if info, err := os.Lstat(dir); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		return fmt.Errorf("%w: %s is a symbolic link; specify the backup itself", base.ErrInvalid, dir)
	}
	if shards, err := Shards(dir); err != nil {
		return err
	} else if shards == 0 {
		return fmt.Errorf("%w: %s is not a backup", base.ErrInvalid, dir)
	}
	// First the manifest: what is left after a crash is not taken for a backup.
	err := os.Remove(filepath.Join(dir, manifest))
	if errors.Is(err, fs.ErrNotExist) {
		written, found := unfinished(dir)
		switch {
		case !found:
			return fmt.Errorf("%w: %s is not a backup", base.ErrInvalid, dir)
		case time.Since(written) < unfinishedRest:
			return fmt.Errorf("%w: backup %s is incomplete and was last written at %s; it can be removed after %v without writes",
				base.ErrConflict, dir, written.UTC().Format(time.RFC3339), unfinishedRest)
		}
		err = nil
	}
	if err != nil {
		return fmt.Errorf("%w: removing the backup %s: %w", base.ErrUnavailable, dir, err)
	}
	for _, mark := range []string{verified, corrupt, failed, misdated, lacking, owner} {
		err = errors.Join(err, removeMark(dir, mark))
	}
	if err := errors.Join(err, removeFiles(dir)); err != nil {
		return &base.Error{Outcome: base.OutcomeApplied, Shard: -1,
			Err: fmt.Errorf("%w: backup %s was removed, but some of its files remain; delete them manually: %w", base.ErrUnavailable, dir, err)}
	}
	return nil
}

// scheduledName is the layout of the names of backups that a schedule has made; only those are removed by it.
const scheduledName = "auto-20060102T150405Z"

// Scheduled reports whether NameAt gives such a name. One that only begins so is a person's.
func Scheduled(name string) bool {
	at, err := time.Parse(scheduledName, name)
	return err == nil && NameAt(at) == name
}

// NameAt returns the name of a scheduled backup.
func NameAt(at time.Time) string { return at.UTC().Format(scheduledName) }

// unfinished returns when a backup without a manifest was last written to; false if dir has none.
func unfinished(dir string) (written time.Time, found bool) {
	files, err := os.ReadDir(dir)
	if err != nil || countShards(files) == 0 {
		return written, false
	}
	for _, f := range files {
		if f.Name() == manifest {
			return written, false
		}
		if stat, err := f.Info(); err == nil && stat.ModTime().After(written) {
			written = stat.ModTime()
		}
	}
	return written, true
}

// GivenUp returns the scheduled backups in root that were not finished when their process ended.
func GivenUp(root string) (names []string) {
	entries, _ := os.ReadDir(root) // List has said what is wrong with it
	for _, entry := range entries {
		written, found := unfinished(filepath.Join(root, entry.Name()))
		if found && Scheduled(entry.Name()) && time.Since(written) >= unfinishedRest {
			names = append(names, entry.Name())
		}
	}
	return names
}

// Own returns the backups of a list that any node of a cluster has made, and those that a node has made by itself before these: later
// ones are of a restored copy. Others may use the same directory. A backup that does not say who made it, as those of the first release, counts.
func Own(list []base.BackupInfo, cluster, node string) []base.BackupInfo {
	ofCluster := func(b base.BackupInfo) bool { return b.Cluster != "" && b.Cluster == cluster }
	return slices.DeleteFunc(slices.Clone(list), func(b base.BackupInfo) bool {
		if b.Cluster == "" && b.Node == node {
			return slices.ContainsFunc(list, func(other base.BackupInfo) bool { return ofCluster(other) && other.Created.Before(b.Created) })
		}
		return b.Node != "" && !ofCluster(b)
	})
}

// Unsound returns those of a list, newest first, of backups below root that their schedule could not verify, without the
// newest, which may be looked at.
func Unsound(root string, list []base.BackupInfo) (names []string) {
	for _, b := range list {
		if _, err := os.Lstat(filepath.Join(root, b.Name) + failed); err == nil && b.Verified == nil {
			names = append(names, b.Name)
		}
	}
	return names[min(1, len(names)):]
}

// Unchecked returns the newest of a list of backups below root if a schedule has made it and not found it sound; else "".
// A verification may have been interrupted, or have failed for a reason that has passed.
func Unchecked(root string, list []base.BackupInfo) string {
	if len(list) == 0 || list[0].Verified != nil || !Scheduled(list[0].Name) || Misdated(root, list[0]) {
		return ""
	}
	return list[0].Name
}

// UpTo returns a list without the backups that are dated after the one with a name, which was just made. A clock that was
// ahead has dated them, so they must not take the places of newer ones.
func UpTo(list []base.BackupInfo, name string) []base.BackupInfo {
	i := slices.IndexFunc(list, func(b base.BackupInfo) bool { return b.Name == name })
	if i < 0 {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(b base.BackupInfo) bool { return b.Created.After(list[i].Created) })
}

// MarkMisdated notes which of a list of backups below root are dated after a time that has not come yet.
func MarkMisdated(root string, list []base.BackupInfo, future time.Time) (err error) {
	for _, b := range list {
		if b.Created.After(future) {
			err = errors.Join(err, writeMark(filepath.Join(root, b.Name), misdated, nil))
		}
	}
	return err
}

// Misdated reports whether MarkMisdated has noted a backup below root.
func Misdated(root string, b base.BackupInfo) bool {
	_, err := os.Lstat(filepath.Join(root, b.Name) + misdated)
	return err == nil
}

// SpareMisdated returns those of a list, newest first, that a schedule has made and MarkMisdated has noted, and that
// are not needed to have keep backups. Their age is unknown, so they go before the others.
func SpareMisdated(root string, list []base.BackupInfo, keep int) (names []string) {
	for _, b := range list {
		switch {
		case !Scheduled(b.Name):
		case Misdated(root, b):
			names = append(names, b.Name)
		case b.Verified != nil:
			keep--
		}
	}
	return names[min(max(keep, 0), len(names)):]
}

// TooOld returns those of a list, newest first, that a schedule has made and that are more than
// keep. What was not verified does not count as kept, but goes with its age.
func TooOld(list []base.BackupInfo, keep int) (names []string) {
	kept := 0
	for _, b := range list {
		switch {
		case !Scheduled(b.Name):
		case kept >= keep:
			names = append(names, b.Name)
		case b.Verified != nil:
			kept++
		}
	}
	return names
}

// Shards returns how many shards the backup in dir has, by its files; 0 if it is none.
func Shards(dir string) (int, error) {
	files, err := os.ReadDir(dir)
	if err == nil || isAbsent(err) {
		return countShards(files), nil
	}
	return 0, fmt.Errorf("%w: the backup cannot be read: %w", kindOf(err), err)
}

func countShards(files []fs.DirEntry) (shards int) {
	for _, f := range files {
		if matched, err := filepath.Match("shard-*.stream", f.Name()); err == nil && matched {
			shards++
		}
	}
	return shards
}
