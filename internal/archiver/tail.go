package archiver

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// Tail follows the log of a lineage while it grows. It is used by one goroutine. Its memory does not depend on the length of the
// log: it holds one page of names, the stored form of a few segments, and the contents of one.
type Tail struct {
	objects objects
	lineage string
	reader  *Reader
}

// NewTail returns a Tail. With a master key, it refuses unencrypted objects.
func NewTail(store base.ObjectStore, lineage uint32, keys cryptfs.Provider) *Tail {
	return &Tail{objects: objects{store}, lineage: lineageName(lineage), reader: NewReader(store, &Lineage{}, keys)}
}

// HasLog reports whether a store has a log of the lineage.
func HasLog(ctx context.Context, store base.ObjectStore, lineage uint32) (bool, error) {
	name, err := objects{store}.first(ctx, lineageName(lineage)+logDir, "")
	return name != "", err
}

// eachFrom visits the segments that end at or after a version, in the order of their ends.
func (t *Tail) eachFrom(ctx context.Context, from base.Version, visit func(Segment) bool) (err error) {
	prefixes := []string{t.lineage + logDir}
	if !t.objects.canSeek() && base.VersionAt(time.Now()) < bucketOf(from)+2*bucketVersions-recentVersions {
		prefixes = []string{bucketName(t.lineage, from), bucketName(t.lineage, from+bucketVersions)}
	}
	after := fmt.Sprintf("%s%016d", bucketName(t.lineage, from), from)
	more := true
	for i := 0; i < len(prefixes) && more && err == nil; i++ {
		err = t.objects.eachAfter(ctx, prefixes[i], after, func(o base.ObjectInfo) bool {
			if s, ok := parseSegment(o); ok {
				more = visit(s)
			}
			return more
		})
	}
	return err
}

// End returns the end of the log, or from if that is later.
func (t *Tail) End(ctx context.Context, from base.Version) (end base.Version, err error) {
	err = t.eachFrom(ctx, from, func(s Segment) bool {
		end = s.To
		return true
	})
	return max(end, from), err
}

// page lists up to pageObjects segments that end at or after the version from. It stops at the first that begins at or after to.
func (t *Tail) page(ctx context.Context, from, to base.Version) (*Lineage, error) {
	l := &Lineage{ID: t.lineage}
	err := t.eachFrom(ctx, from, func(s Segment) bool {
		l.Segments = append(l.Segments, s)
		return len(l.Segments) < pageObjects && s.After < to
	})
	sortSegments(l.Segments)
	return l, err
}

// Next returns the next segments that lead from one version toward another, and whether the log has more. It returns ErrCorrupt
// if the log cannot be continued.
func (t *Tail) Next(ctx context.Context, from, to base.Version) (_ []Segment, more bool, _ error) {
	var beyond Segment
	for range 2 { // a listing is not atomic, so an upload during it can look like a hole
		l, err := t.page(ctx, from, to)
		if err != nil {
			return nil, false, err
		}
		chain, rest := chainSegments(l.Segments, from, to)
		if len(chain) > 0 {
			end := chain[len(chain)-1].To
			return chain, len(rest) > 0 || len(l.Segments) == pageObjects, t.checkOverlaps(ctx, l, from, min(end, to))
		}
		if len(rest) == 0 || from >= to {
			return nil, false, nil
		}
		beyond = rest[0]
	}
	if beyond.Starts() {
		return nil, false, fmt.Errorf("%w: lineage %s has a gap after %s, because archiving was interrupted; rebuild the standby",
			base.ErrCorrupt, t.lineage, formatPoint(from))
	}
	return nil, false, fmt.Errorf("%w: the log segments %s are missing before %s; put them back, or rebuild the standby",
		base.ErrCorrupt, span(from, beyond.After), beyond.Name)
}

// checkOverlaps returns an error if a copy of the primary has written another history into (from, to].
func (t *Tail) checkOverlaps(ctx context.Context, l *Lineage, from, to base.Version) error {
	overlaps := l.overlaps(from)
	if len(overlaps) == 0 {
		return nil
	}
	earlier, err := t.page(ctx, overlaps[0].segments[0].After, from)
	if err != nil {
		return err
	}
	l.Segments = append(l.Segments, slices.DeleteFunc(earlier.Segments, func(s Segment) bool { return s.To >= from })...)
	sortSegments(l.Segments)
	if t.reader.keyrings, err = t.objects.keyrings(ctx, t.lineage); err != nil {
		return err
	}
	return t.reader.checkOneHistory(ctx, l, from, to)
}

// Download yields the stored form of each segment, and reads ahead.
func (t *Tail) Download(ctx context.Context, list []Segment) iter.Seq2[[]byte, error] {
	return t.objects.download(ctx, list)
}

// Authenticates reports whether the primary authenticates its markers, which an object of base.Format040 or later shows. It considers
// only the objects that have been read so far.
func (t *Tail) Authenticates() bool { return t.reader.formats.Load()>>base.Format040 != 0 }

// Changes calls visit with each change of a downloaded segment, until visit fails. visit may keep the values, but not the pointer to
// the change, which is reused.
func (t *Tail) Changes(ctx context.Context, s Segment, data []byte, visit func(*storage.Change) error) error {
	plain, err := t.open(ctx, s.Name, data)
	if err != nil {
		return err
	}
	return eachChange(s, plain, visit)
}

// open returns the contents of a downloaded object. It lists the keyrings again if the object uses an unknown data key.
func (t *Tail) open(ctx context.Context, name string, data []byte) ([]byte, error) {
	h, body, err := decodeHeader(name, data)
	switch {
	case err != nil:
	case !h.finalized():
		err = errNoRequestIDs()
	case h.key == 0 && t.reader.ring.provider != nil:
		err = fmt.Errorf("%w: archive object %s is not encrypted, so it may be forged; give both sites the same master key", base.ErrInvalid, name)
	case h.key != 0 && t.reader.ring.key(h.key) == nil:
		t.reader.keyrings, err = t.objects.keyrings(ctx, t.lineage)
	}
	if err != nil {
		return nil, err
	}
	return t.reader.open(ctx, name, h, body)
}

func errNoRequestIDs() error {
	return fmt.Errorf("%w: the archive has no request IDs, so a standby would apply retries twice; "+
		"run \"cachectl upgrade finalize\" on the primary, and wait for its next base backup", base.ErrInvalid)
}

// Policy returns the name and contents of the newest object that PutPolicy has uploaded. policy is nil if there is no such object, or
// if its name equals known.
func (t *Tail) Policy(ctx context.Context, known string) (name string, policy []byte, err error) {
	name, err = t.objects.first(ctx, t.lineage+policyDir, "")
	if err != nil || name == "" || name == known {
		return known, nil, err
	}
	data, err := t.objects.get(ctx, name)
	if err == nil {
		policy, err = t.open(ctx, name, data)
	}
	return name, policy, err
}
