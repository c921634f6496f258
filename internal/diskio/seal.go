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

// The engine's manifest lists its data files and logs. The engine reads the manifest only up to the first invalid record,
// because that is how a manifest ends after a crash. Corruption would therefore silently undo all flushes after that record.
//
// The seal is a separate file that detects this. After each sync of the manifest, its length and hash are written to the seal,
// which is synced too before the engine's sync returns. So nothing that depends on the manifest, such as the removal of a log,
// happens before it is sealed. When the directory is opened, the manifest must start with the bytes that were sealed last. Only
// the bytes after them may be torn.

// SealFile is the name of the seal, which is stored next to the engine's directory.
const SealFile = "SEAL"

const (
	manifestTag = "MANIFEST-"

	// The file starts with a ring of slots, so that writing one record leaves the earlier ones intact. The ring must keep the
	// last record of the manifest in use, even if it is followed by records of a newer manifest that a crash kept from being used.
	sealSlots     = 8
	sealSlotBytes = 64 // never crosses a sector
	sealRingBytes = sealSlots * sealSlotBytes
)

// sealRecord states that the first size bytes of the manifest or log with the number file were synced, and have this hash. The
// record with the highest serial is the newest.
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

// decodeSeal returns the record in a slot, if there is one. A corrupt slot counts as empty, because the data that it describes
// may still be intact.
func decodeSeal(slot []byte) (r sealRecord, ok bool) {
	if len(slot) < 40 || xxhash.Sum64(slot[:32]) != binary.BigEndian.Uint64(slot[32:]) {
		return sealRecord{}, false
	}
	for i, field := range []*uint64{&r.serial, &r.file, &r.size, &r.hash} {
		*field = binary.BigEndian.Uint64(slot[8*i:])
	}
	return r, true
}

// offset returns the byte offset of the record's slot within its ring.
func (r sealRecord) offset() int64 { return int64(r.serial % sealSlots * sealSlotBytes) }

// Seal writes the seal file of one store.
type Seal struct {
	f          vfs.File
	coversLogs bool

	mu            sync.Mutex // protects the fields below; not held during I/O on f
	manifest, log sealRecord // the newest record of each kind; its file is 0 if there is none
}

// openSeal opens the seal of an engine for writing, and creates it if it is missing.
func openSeal(fsys vfs.FS, c EngineConfig) (*Seal, error) {
	manifest, serial, err := sealedManifest(fsys, c.Root, fsys.PathJoin(c.Root, c.Dir))
	if err != nil {
		return nil, err
	}
	path := fsys.PathJoin(c.Root, SealFile)
	if err := unshareSeal(fsys, path); err != nil && !IsNoSpace(err) { // a node must be able to start on a full disk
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

// unshareSeal replaces a seal that has hard links, as after cp -al, with a private copy. The seal is the only file that a later
// start modifies in place, and these changes would keep the other directory from opening.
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

// write records the synced bytes of a manifest, and Sync then makes the record durable. Both are called only by the goroutine
// that syncs the manifest, of which the engine has one at a time.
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

// Close closes the file. It does nothing for a nil Seal.
func (s *Seal) Close() error {
	if s == nil {
		return nil
	}
	return s.f.Close()
}

// fileDigest is the length and hash of the bytes written to a manifest or a log. Other files have a nil digest, which ignores
// calls of Add.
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

// Add adds bytes that are about to be appended to the file.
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

// currentManifest returns the name of the manifest in use. If no marker names one, it returns "" and leaves the error to the engine.
func currentManifest(fsys vfs.FS, dir string) (string, error) {
	name, err := atomicfs.ReadMarker(fsys, dir, "manifest")
	if IsUnreadable(err) {
		return "", Typed("find the manifest", err)
	}
	return name, nil
}

// CheckSeal compares the current manifest of the engine in the directory data with the seal in dir. The error wraps ErrCorrupt
// if they do not match. A missing seal is not an error.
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

// sealedManifest returns the newest record of the manifest in use, and the highest serial of all manifest records. If the
// manifest has no record, it returns one with size 0 and serial 0.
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

// check verifies that the file at path starts with the bytes that the record describes.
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
