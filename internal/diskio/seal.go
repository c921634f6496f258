package diskio

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/distributedcache/cache/internal/base"
)

// The engine's manifest says which data files and logs there are. The engine
// reads it up to the first place that is not valid, because that is how a
// manifest ends after a crash. Corruption would therefore silently undo all that
// was flushed after it.
//
// The seal detects that: whenever the manifest was synced, its
// length and hash go to a file of their own, synced too, before the engine
// learns that its sync is done. Nothing that depends on the manifest, such as
// removing a log, happens before. When the directory is opened, the manifest
// must begin with what was sealed last. What follows that may be torn.

// SealFile is the name of the file, beside the directory of the engine.
const SealFile = "SEAL"

const (
	manifestTag = "MANIFEST-"

	// The file begins with a ring of slots, so that writing one leaves the others.
	// Beside the last record of the manifest that is in use there may be those
	// of a newer one that a crash kept from coming into use.
	sealSlots     = 8
	sealSlotBytes = 64 // never crosses a sector
	sealRingBytes = sealSlots * sealSlotBytes
)

// sealRecord says that the first size bytes of a manifest or a log were synced and
// have this hash. Of the records, the one with the highest serial is newest.
type sealRecord struct {
	serial, file, size, hash uint64
}

// encode returns the record as it is stored: the four numbers as u64 BE, and
// their hash.
func (r sealRecord) encode() []byte {
	buf := make([]byte, 0, sealSlotBytes)
	for _, v := range []uint64{r.serial, r.file, r.size, r.hash} {
		buf = binary.BigEndian.AppendUint64(buf, v)
	}
	buf = binary.BigEndian.AppendUint64(buf, xxhash.Sum64(buf))
	return buf[:sealSlotBytes]
}

// decodeSeal returns the record of a slot, if it holds one. A damaged slot counts as
// empty: the data may be sound.
func decodeSeal(slot []byte) (r sealRecord, ok bool) {
	if len(slot) < 40 || xxhash.Sum64(slot[:32]) != binary.BigEndian.Uint64(slot[32:]) {
		return sealRecord{}, false
	}
	for i, field := range []*uint64{&r.serial, &r.file, &r.size, &r.hash} {
		*field = binary.BigEndian.Uint64(slot[8*i:])
	}
	return r, true
}

// offset returns the place of the record in its ring.
func (r sealRecord) offset() int64 { return int64(r.serial % sealSlots * sealSlotBytes) }

// Seal writes the records of one directory.
type Seal struct {
	f          vfs.File
	coversLogs bool

	mu            sync.Mutex // protects all below; not held while f is used
	manifest, log sealRecord // the newest; file is 0 if there is none
}

// openSeal opens the seal of an engine to be written, and makes one if there is none.
func openSeal(fsys vfs.FS, c EngineConfig) (*Seal, error) {
	manifest, serial, err := sealedManifest(fsys, c.Root, fsys.PathJoin(c.Root, c.Dir))
	if err != nil {
		return nil, err
	}
	path := fsys.PathJoin(c.Root, SealFile)
	if err := unshareSeal(fsys, path); err != nil && !IsNoSpace(err) { // a node has to start on a full disk
		return nil, err
	}
	f, err := fsys.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if err := SyncDir(fsys, c.Root); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	manifest.serial = serial
	return &Seal{f: f, coversLogs: !c.Options.DisableWAL, manifest: manifest}, nil
}

// unshareSeal replaces a seal that has hard links, as after cp -al. The seal is the only file that a later start changes in
// place, and the other directory would not open with these changes.
func unshareSeal(fsys vfs.FS, path string) error {
	if info, err := fsys.Stat(path); err != nil || !HasHardLinks(info) {
		return nil
	}
	records, err := ReadFile(fsys, path, 2*sealRingBytes)
	if err != nil {
		return err
	}
	return ReplaceFile(fsys, path, records)
}

// latest returns the records of the newest manifest and of the newest log.
func (s *Seal) latest() (manifest, log sealRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.manifest, s.log
}

// write records the synced bytes of a manifest; Sync makes the record
// durable. Only the goroutine that syncs the manifest calls them, and the
// engine has one of those at a time.
func (s *Seal) write(d *fileDigest) error {
	last, _ := s.latest()
	r := sealRecord{serial: last.serial + 1, file: d.number, size: d.size, hash: d.hash.Sum64()}
	if _, err := s.f.WriteAt(r.encode(), r.offset()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.manifest = r
	return nil
}

// Sync makes durable what write has recorded.
func (s *Seal) Sync() error { return s.f.Sync() }

// Close closes the file; a nil Seal has none.
func (s *Seal) Close() error {
	if s == nil {
		return nil
	}
	return s.f.Close()
}

// fileDigest is the digest of the written bytes of a manifest or a log. A nil digest, of any
// other file, ignores what is added.
type fileDigest struct {
	number uint64
	size   uint64
	hash   *xxhash.Digest
}

// beginManifest returns an empty digest if the path is that of a new manifest and there
// is a seal, else nil.
func (s *Seal) beginManifest(path string) *fileDigest {
	number, ok := manifestNumber(path)
	if !ok || s == nil {
		return nil
	}
	return &fileDigest{number: number, hash: xxhash.New()}
}

// Add takes what is about to be appended.
func (d *fileDigest) Add(p []byte) {
	if d != nil {
		d.size += uint64(len(p))
		_, _ = d.hash.Write(p)
	}
}

// readSeal returns all valid records of a directory.
func readSeal(fsys vfs.FS, dir string) (manifests, logs []sealRecord, err error) {
	buf, err := ReadFile(fsys, fsys.PathJoin(dir, SealFile), 2*sealRingBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	var rings [2][]sealRecord
	for at := 0; at < len(buf); at += sealSlotBytes {
		if r, ok := decodeSeal(buf[at:]); ok {
			rings[at/sealRingBytes] = append(rings[at/sealRingBytes], r)
		}
	}
	return rings[0], rings[1], err
}

// currentManifest returns the name of the manifest in use; "" if the markers name none, which the engine reports.
func currentManifest(fsys vfs.FS, dir string) (string, error) {
	name, err := atomicfs.ReadMarker(fsys, dir, "manifest")
	if IsUnreadable(err) {
		return "", Typed("find the manifest", err)
	}
	return name, nil
}

// CheckSeal compares the manifest in use, of the engine in the directory data,
// with its seal in dir. The error wraps ErrCorrupt. Without a seal there is
// nothing to compare.
func CheckSeal(fsys vfs.FS, dir, data string) error {
	newest, serial, err := sealedManifest(fsys, dir, data)
	if err == nil && newest.file != 0 && newest.serial < serial {
		err = checkMarkers(fsys, dir, data, newest)
	}
	if err != nil || newest.serial == 0 {
		return err
	}
	return newest.check(fsys, fsys.PathJoin(data, manifestName(newest.file)))
}

// sealedManifest returns the newest record of the manifest in use, and the highest serial of all. A manifest without a record gets
// one for no bytes, with serial 0.
func sealedManifest(fsys vfs.FS, dir, data string) (newest sealRecord, serial uint64, err error) {
	records, _, err := readSeal(fsys, dir)
	if err != nil {
		return newest, 0, Typed("read "+SealFile, err)
	}
	name, err := currentManifest(fsys, data)
	number, _ := manifestNumber(name)
	newest = sealRecord{file: number, hash: xxhash.Sum64(nil)}
	for _, r := range records {
		if serial = max(serial, r.serial); r.file == number && r.serial > newest.serial {
			newest = r
		}
	}
	return newest, serial, err
}

func manifestName(number uint64) string { return fmt.Sprintf("%s%06d", manifestTag, number) }

// check compares a file with its record.
func (r sealRecord) check(fsys vfs.FS, path string) error {
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s is missing", base.ErrCorrupt, path)
	}
	if err != nil {
		return Typed("open "+path, err)
	}
	hash := xxhash.New()
	n, err := io.Copy(hash, io.LimitReader(f, int64(min(r.size, 1<<62))))
	if err = errors.Join(err, f.Close()); err != nil {
		return Typed("read "+path, err)
	}
	if uint64(n) < r.size {
		return fmt.Errorf("%w: %s was truncated from %d to %d bytes", base.ErrCorrupt, path, r.size, n)
	}
	if hash.Sum64() != r.hash {
		return fmt.Errorf("%w: %s: the first %d bytes do not match their sealed checksum", base.ErrCorrupt, path, n)
	}
	return nil
}

// manifestNumber returns the number in the name of a manifest.
func manifestNumber(path string) (number uint64, ok bool) {
	i := strings.LastIndex(path, manifestTag)
	if i < 0 {
		return 0, false
	}
	number, err := strconv.ParseUint(path[i+len(manifestTag):], 10, 64)
	return number, err == nil
}
