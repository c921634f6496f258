package archiver

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// The directories of a lineage.
const (
	logDir        = "/log/"
	basesDir      = "/bases/"
	partsDir      = "/parts/"
	keysDir       = "/keys/"
	aboutDir      = "/about/"
	probesDir     = "/probes/"
	policyDir     = "/policy/" // roles, tokens and eviction rules, for standbys
	heartbeatsDir = "/standby/"
)

// bucketVersions is the range of versions in one directory of the log: 1,000 seconds, or about one page of a listing. The code calls
// such a directory a bucket, which is unrelated to an S3 bucket.
const bucketVersions = 1_000_000_000

// Segment is an object with all changes whose versions are in (After, To].
type Segment struct {
	Name      string
	After, To base.Version
	Bytes     int64
}

// Starts reports whether the log starts with this segment: for the first time, or after a gap.
func (s Segment) Starts() bool { return s.After == s.To }

// Base is a base backup. It has all changes up to From, some up to Newest, and no later ones.
type Base struct {
	Name         string // the object name of the manifest
	From, Newest base.Version
}

// Part returns the name of a part of the base.
func (b Base) Part(i int) string {
	return fmt.Sprintf("%s%08d", b.partsPrefix(), i)
}

func (b Base) partsPrefix() string { return strings.Replace(b.Name, basesDir, partsDir, 1) + "/" }

func lineageName(lineage uint32) string { return fmt.Sprintf("%08x", lineage) }

func bucketName(lineage string, v base.Version) string {
	return fmt.Sprintf("%s%s%07d/", lineage, logDir, v/bucketVersions)
}

// bucketStart returns a name that precedes all segments in the directory of a version, and follows all earlier ones.
func bucketStart(lineage string, v base.Version) string { return bucketName(lineage, v) + "0" }

// noteName returns the object name of a note: a summary, a policy or a heartbeat. The number in the name decreases with the version,
// so that a listing starts with the newest note.
func noteName(lineage, dir string, at base.Version) string {
	return fmt.Sprintf("%s%s%016d-%08x", lineage, dir, 1<<53-at, rand.Uint32())
}

// noteVersion returns the version in a name that noteName has created. It returns 0 for any other name.
func noteVersion(name, dir string) base.Version {
	digits, _, _ := strings.Cut(nameInDir(name, dir), "-")
	countdown, err := strconv.ParseUint(digits, 10, 53)
	if err != nil {
		return 0
	}
	return base.Version(1<<53 - countdown)
}

// newWriterID returns a writer ID: five random hexadecimal digits by which a session recognizes its own objects.
func newWriterID() string { return fmt.Sprintf("%05x", rand.Uint32N(1<<20)) }

// writerIDOf returns the writer ID in the name of a segment or a base.
func writerIDOf(name string) string { return name[len(name)-8:][:5] }

// withWriterID replaces the random number in the name of a segment or a base with the session's writer ID and a counter.
func (s *session) withWriterID(name string) string {
	return fmt.Sprintf("%s%s%03x", name[:len(name)-8], s.writerID, s.namesIssued.Add(1)%(1<<12))
}

// rangeName returns the part of a name that has two versions. It ends with a random number, so that two nodes never write the same
// name.
func rangeName(first, second base.Version) string {
	return fmt.Sprintf("%016d-%016d-%08x", first, second, rand.Uint32())
}

// segmentName returns the object name of a segment. The end of the range comes first, so that a listing ends with the newest segment.
func segmentName(lineage string, after, to base.Version) string {
	return bucketName(lineage, to) + rangeName(to, after)
}

func keyringName(lineage string, at base.Version, key uint64) string {
	return fmt.Sprintf("%s%s%016d-%016x", lineage, keysDir, at, key)
}

// parseRange is the inverse of rangeName.
func parseRange(s string) (first, second base.Version, ok bool) {
	if len(s) != 42 || s[16] != '-' || s[33] != '-' {
		return 0, 0, false
	}
	a, errA := strconv.ParseUint(s[:16], 10, 53)
	b, errB := strconv.ParseUint(s[17:33], 10, 53)
	_, errID := strconv.ParseUint(s[34:], 16, 32)
	return base.Version(a), base.Version(b), cmp.Or(errA, errB, errID) == nil
}

// lineageOf returns the lineage of an object, and the rest of its name. Both are empty for an object of another program.
func lineageOf(name string) (lineage, rest string) {
	if len(name) < 9 || name[8] != '/' || strings.Trim(name[:8], "0123456789abcdef") != "" {
		return "", ""
	}
	return name[:8], name[8:]
}

// nameInDir returns the part of a name that follows a directory of its lineage, or "".
func nameInDir(name, dir string) string {
	_, rest := lineageOf(name)
	if rest, ok := strings.CutPrefix(rest, dir); ok {
		return rest
	}
	return ""
}

func parseSegment(o base.ObjectInfo) (Segment, bool) {
	_, file, _ := strings.Cut(nameInDir(o.Name, logDir), "/")
	to, after, ok := parseRange(file)
	return Segment{Name: o.Name, After: after, To: to, Bytes: o.Bytes}, ok && after <= to
}

func parseBase(name string) (Base, bool) {
	from, newest, ok := parseRange(nameInDir(name, basesDir))
	return Base{Name: name, From: from, Newest: newest}, ok && from <= newest
}

// parsePart returns the base that a part belongs to.
func parsePart(name string) (Base, bool) {
	lineage, _ := lineageOf(name)
	dir, _, _ := strings.Cut(nameInDir(name, partsDir), "/")
	return parseBase(lineage + basesDir + dir)
}

func parseKeyring(name string) (at base.Version, key uint64, ok bool) {
	s := nameInDir(name, keysDir)
	if len(s) != 33 || s[16] != '-' {
		return 0, 0, false
	}
	v, errAt := strconv.ParseUint(s[:16], 10, 53)
	key, errKey := strconv.ParseUint(s[17:], 16, 64)
	return base.Version(v), key, cmp.Or(errAt, errKey) == nil
}
