// Package backups manages the backups below a directory: it lists them, records which have been verified, and selects those to
// delete. Package storage defines their contents.
//
// A backup is a directory. What is learned about it later is recorded in marks: small files next to the directory, named like the
// backup plus a suffix such as ".verified". They are not inside, because a backup has only the files that its manifest lists.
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
	// manifestFile is the file that is written last. A directory without it is not a backup, or not a complete one.
	manifestFile = "MANIFEST.json"
	// verifiedSuffix is the suffix of the mark of a backup that has passed verification. The mark holds the time of the
	// verification, and the creation time of the backup, because a later backup may reuse the name.
	verifiedSuffix = ".verified"
	// corruptSuffix is like verifiedSuffix, for a backup that was found to be corrupt.
	corruptSuffix = ".corrupt"
	// failedSuffix is the suffix of the mark of a scheduled backup that the schedule could not verify.
	failedSuffix = ".failed"
	// misdatedSuffix is the suffix of the mark of a backup that was seen with a creation time in the future. The mark remains after
	// that time has passed, because the data is older than the creation time says.
	misdatedSuffix = ".misdated"
	// lackingSuffix is the suffix of the mark that lists the nodes whose master keys cannot open the backup.
	lackingSuffix = ".lacking"
	// maxDepth is how many levels of directories may be between the root and a backup, as in nightly/2026-12.
	maxDepth = 4
	// abandonedAfter is how long a backup without a manifest must have had no writes before it counts as abandoned. Until then,
	// another process may still be writing it.
	abandonedAfter = 10 * time.Minute
	// maxListed bounds the result of List. One directory should not hold more backups than that.
	maxListed = 10_000
)

// List returns the backups below root, newest first. root may be a symbolic link, and has no backups if it does not exist. If some
// backups cannot be read, List returns the others together with an error.
func List(root string) ([]base.BackupInfo, error) {
	var unread error
	list := []base.BackupInfo{}
	if place, err := filepath.EvalSymlinks(root); err == nil {
		root = place // WalkDir does not follow links
	}
	err := filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // root does not exist, or dir was just removed
			return nil
		case errors.Is(err, fs.ErrPermission) && dir != root: // such as lost+found
			return fs.SkipDir
		case err != nil:
			return err
		case !entry.IsDir():
			return nil
		case dir != root && diskio.IsSnapshotOrTrashDir(entry.Name()): // a file system snapshot may show backups that were since removed or found corrupt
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

// CheckRoot creates root if it is missing, and returns an error if backups cannot be written there. The error wraps ErrInvalid if
// the problem is permanent, for example if root is a file or is not writable, and otherwise ErrUnavailable.
func CheckRoot(root string) error {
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

// kindOf returns ErrInvalid for a permanent file system error, and ErrUnavailable for any other.
func kindOf(err error) error {
	if errors.Is(err, fs.ErrPermission) || isAbsent(err) || errno.Is(err, syscall.EROFS, syscall.ENAMETOOLONG, syscall.EILSEQ) {
		return base.ErrInvalid
	}
	return base.ErrUnavailable
}

// manifestHead holds the fields at the beginning of a manifest.
type manifestHead struct {
	Created       time.Time
	Node, Cluster string
}

// readHead reads the beginning of a backup's manifest. It stops before the list of files, which may be long.
func readHead(dir string) (h manifestHead, err error) {
	f, err := os.Open(filepath.Join(dir, manifestFile))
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

// readMark returns when the backup in dir got the mark with the suffix name, which is verifiedSuffix or corruptSuffix. It returns
// nil if there is no such mark, or if the mark belongs to a backup with another creation time.
func readMark(dir, name string, created time.Time) *time.Time {
	var mark [2]time.Time // the time of the mark and that of the backup; see writeVerdict
	text, err := os.ReadFile(dir + name)
	if err != nil || json.Unmarshal(text, &mark) != nil || !mark[1].Equal(created) {
		return nil
	}
	return &mark[0]
}

// describe returns the metadata of a backup, without reading its data. The error is fs.ErrNotExist if the directory is not a backup.
func describe(root, name string) (info base.BackupInfo, err error) {
	dir := filepath.Join(root, filepath.FromSlash(name))
	stat, err := os.Lstat(filepath.Join(dir, manifestFile))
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
		return info, err // without its node's name, the backup would count as our own and eventually be pruned
	}
	if err == nil && !h.Created.IsZero() {
		info.Created, info.Node, info.Cluster = h.Created.UTC().Truncate(time.Second), h.Node, h.Cluster
		info.Verified = readMark(dir, verifiedSuffix, h.Created)
	}
	info.Corrupt = readMark(dir, corruptSuffix, h.Created)
	for _, f := range files {
		if stat, err := f.Info(); err == nil {
			info.Bytes += stat.Size()
		}
	}
	return info, nil
}

// removeFiles deletes the directory of a backup whose manifest has been removed. It lists the directory only once, because a new
// backup may start there as soon as it is empty.
func removeFiles(dir string) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if !diskio.IsSnapshotOrTrashDir(f.Name()) {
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

// writeMark writes a mark of the backup in dir. It syncs the mark, because marks decide which backups are kept and which alerts are
// raised.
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

// Failed records that the schedule could not verify the backup that it has created in dir.
func Failed(dir string) error { return writeMark(dir, failedSuffix, nil) }

// Verified records the result of verifying the backup in dir: either it is intact, or it is corrupt.
func Verified(dir string, intact bool) error {
	if err := removeMark(dir, verifiedSuffix); err != nil {
		return err
	}
	h, err := readHead(dir)
	if !intact {
		return writeVerdict(dir, corruptSuffix, h.Created) // h.Created is zero if the manifest is corrupt, as it is in describe
	}
	if err := errors.Join(err, removeMark(dir, failedSuffix), removeMark(dir, corruptSuffix)); err != nil {
		return err
	}
	return writeVerdict(dir, verifiedSuffix, h.Created)
}

// writeVerdict writes the mark verified or corrupt for the backup in dir, with the current time and the backup's creation time.
func writeVerdict(dir, mark string, created time.Time) error {
	text, err := json.Marshal([]time.Time{time.Now().UTC().Truncate(time.Second), created})
	if err != nil {
		return err
	}
	return writeMark(dir, mark, text)
}

// MarkLacking records the nodes whose master keys cannot open the backup in dir. nodes maps each of them to the reason.
func MarkLacking(dir string, nodes map[string]string) error {
	if len(nodes) == 0 {
		return removeMark(dir, lackingSuffix)
	}
	text, err := json.Marshal(nodes)
	if err != nil {
		return err
	}
	return writeMark(dir, lackingSuffix, text)
}

// Lacking returns what MarkLacking has recorded, or nil if there is no readable mark.
func Lacking(dir string) (nodes map[string]string) {
	text, err := os.ReadFile(filepath.Clean(dir) + lackingSuffix)
	if err != nil || json.Unmarshal(text, &nodes) != nil {
		return nil
	}
	return nodes
}

// Remove deletes the backup in dir, even an incomplete one that a crashed process has left. The error wraps ErrInvalid if dir is not a
// backup, and ErrConflict if it may still be being written. If the manifest was deleted but other files remain, the error has the
// outcome base.OutcomeApplied.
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
	// Delete the manifest first, so that the files that remain after a crash are not mistaken for a backup.
	err := os.Remove(filepath.Join(dir, manifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		written, found := unfinished(dir)
		switch {
		case !found:
			return fmt.Errorf("%w: %s is not a backup", base.ErrInvalid, dir)
		case time.Since(written) < abandonedAfter:
			return fmt.Errorf("%w: backup %s is incomplete and was last written at %s; it can be removed after %v without writes",
				base.ErrConflict, dir, written.UTC().Format(time.RFC3339), abandonedAfter)
		}
		err = nil
	}
	if err != nil {
		return fmt.Errorf("%w: removing the backup %s: %w", base.ErrUnavailable, dir, err)
	}
	for _, mark := range []string{verifiedSuffix, corruptSuffix, failedSuffix, misdatedSuffix, lackingSuffix, ownerSuffix} {
		err = errors.Join(err, removeMark(dir, mark))
	}
	if err := errors.Join(err, removeFiles(dir)); err != nil {
		return &base.Error{Outcome: base.OutcomeApplied, Shard: -1,
			Err: fmt.Errorf("%w: backup %s was removed, but some of its files remain; delete them manually: %w", base.ErrUnavailable, dir, err)}
	}
	return nil
}

// scheduledName is the time layout of the names of scheduled backups. A schedule removes only backups with such names.
const scheduledName = "auto-20060102T150405Z"

// Scheduled reports whether name is exactly one that NameAt returns. A name that merely starts like one was chosen by a user.
func Scheduled(name string) bool {
	at, err := time.Parse(scheduledName, name)
	return err == nil && NameAt(at) == name
}

// NameAt returns the name of a scheduled backup.
func NameAt(at time.Time) string { return at.UTC().Format(scheduledName) }

// unfinished returns when the incomplete backup in dir was last written to. found is false unless dir has shard files but no manifest.
func unfinished(dir string) (written time.Time, found bool) {
	files, err := os.ReadDir(dir)
	if err != nil || countShards(files) == 0 {
		return written, false
	}
	for _, f := range files {
		if f.Name() == manifestFile {
			return written, false
		}
		if stat, err := f.Info(); err == nil && stat.ModTime().After(written) {
			written = stat.ModTime()
		}
	}
	return written, true
}

// Abandoned returns the names of the abandoned scheduled backups in root: those without a manifest and without recent writes.
func Abandoned(root string) (names []string) {
	entries, _ := os.ReadDir(root) // List reports any error
	for _, entry := range entries {
		written, found := unfinished(filepath.Join(root, entry.Name()))
		if found && Scheduled(entry.Name()) && time.Since(written) >= abandonedAfter {
			names = append(names, entry.Name())
		}
	}
	return names
}

// Own filters list down to the backups that belong to this cache, since other caches may use the same directory. They are:
//
//   - the backups of any node of the cluster;
//   - those that node created as a standalone node, unless the cluster has an earlier backup, in which case they come from a restored copy;
//   - those that name no node, like the backups of the first release.
func Own(list []base.BackupInfo, cluster, node string) []base.BackupInfo {
	ofCluster := func(b base.BackupInfo) bool { return b.Cluster != "" && b.Cluster == cluster }
	return slices.DeleteFunc(slices.Clone(list), func(b base.BackupInfo) bool {
		if b.Cluster == "" && b.Node == node {
			return slices.ContainsFunc(list, func(other base.BackupInfo) bool { return ofCluster(other) && other.Created.Before(b.Created) })
		}
		return b.Node != "" && !ofCluster(b)
	})
}

// FailedVerification returns the names of the backups that their schedule could not verify, except the newest of them, which is kept for
// inspection. list has the backups below root, newest first.
func FailedVerification(root string, list []base.BackupInfo) (names []string) {
	for _, b := range list {
		if _, err := os.Lstat(filepath.Join(root, b.Name) + failedSuffix); err == nil && b.Verified == nil {
			names = append(names, b.Name)
		}
	}
	return names[min(1, len(names)):]
}

// Unchecked returns the name of the newest backup in list if it is a scheduled backup that should be verified again, and otherwise
// "". Its verification may have been interrupted, or may have failed for a temporary reason. list has the backups below root,
// newest first.
func Unchecked(root string, list []base.BackupInfo) string {
	if len(list) == 0 || list[0].Verified != nil || !Scheduled(list[0].Name) || Misdated(root, list[0]) {
		return ""
	}
	return list[0].Name
}

// UpTo returns list without the backups that are dated after the backup called name, which was just created. Their dates come from a
// clock that was ahead, so they must not displace backups that are really newer.
func UpTo(list []base.BackupInfo, name string) []base.BackupInfo {
	i := slices.IndexFunc(list, func(b base.BackupInfo) bool { return b.Name == name })
	if i < 0 {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(b base.BackupInfo) bool { return b.Created.After(list[i].Created) })
}

// MarkMisdated marks the backups in list that are dated after future, a time that has not come yet. list has the backups below root.
func MarkMisdated(root string, list []base.BackupInfo, future time.Time) (err error) {
	for _, b := range list {
		if b.Created.After(future) {
			err = errors.Join(err, writeMark(filepath.Join(root, b.Name), misdatedSuffix, nil))
		}
	}
	return err
}

// Misdated reports whether MarkMisdated has marked a backup below root.
func Misdated(root string, b base.BackupInfo) bool {
	_, err := os.Lstat(filepath.Join(root, b.Name) + misdatedSuffix)
	return err == nil
}

// SpareMisdated returns the names of the misdated scheduled backups that are not needed to retain keep backups. Their real age is
// unknown, so they are deleted before all others. list has the backups below root, newest first.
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

// TooOld returns the names of the scheduled backups that are older than the newest keep verified ones. An unverified backup does not
// count toward keep, but is deleted in its turn. list is ordered newest first.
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

// Shards returns the number of shard files in the backup in dir, or 0 if dir is not a backup.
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
