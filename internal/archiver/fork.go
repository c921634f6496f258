package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// maxBranches bounds the branches that an error lists.
const maxBranches = 6

// overlap is a range of the log that was uploaded more than once. After a failover or a lost response, the overlapping segments have
// the same transactions. If a copy of the cache wrote some of them, they differ, and the log has forked into two histories.
type overlap struct {
	segments []Segment // ordered by After
	to       base.Version
}

// overlaps returns the overlaps that end after a version, oldest first.
func (l *Lineage) overlaps(after base.Version) (all []overlap) {
	for rest := l.Segments; len(rest) > 0; {
		n, to := 1, rest[0].To
		for ; n < len(rest) && rest[n].After < to; n++ {
			to = max(to, rest[n].To)
		}
		if n > 1 && to > after {
			all = append(all, overlap{segments: rest[:n], to: to})
		}
		rest = rest[n:]
	}
	return all
}

// fingerprint has a digest of each transaction in a segment, by commit version.
type fingerprint struct {
	Segment
	digests map[base.Version]uint64
}

func (r *Reader) fingerprint(ctx context.Context, s Segment) (fingerprint, error) {
	changes, err := r.Segment(ctx, s)
	f := fingerprint{Segment: s, digests: map[base.Version]uint64{}}
	var buf []byte
	for _, c := range changes {
		if changesKeys(c.Kind, c.Key) {
			buf = appendKey(append(buf[:0], byte(c.Kind)), c.Key)
			buf = wire.AppendUint64(buf, xxhash.Sum64(c.Record.Value))
			f.digests[c.Version] += xxhash.Sum64(buf)
		}
	}
	return f, err
}

// changesKeys reports whether a change affects keys. It is false for feed records, which have no primary: two archivers of the same
// history need not both have them.
func changesKeys(kind base.EventKind, key base.Key) bool {
	return kind == base.EventDeleteRange || key.Primary != ""
}

// firstNotIn returns the version of the first transaction that the other segment should have too but does not, or 0.
func (f fingerprint) firstNotIn(other fingerprint) (first base.Version) {
	for v, digest := range f.digests {
		if other.After < v && v <= other.To && other.digests[v] != digest {
			first = earliest(first, v)
		}
	}
	return first
}

// earliest returns the lower of two versions, ignoring a version that is 0.
func earliest(a, b base.Version) base.Version {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// findFork returns the first version at which an overlap has two histories, or 0. It skips unreadable segments, which
// cannot become part of a restore either.
func (r *Reader) findFork(ctx context.Context, l *Lineage, o overlap) (fork base.Version, _ error) {
	size := func(i int) int64 { return o.segments[i].Bytes }
	read := func(ctx context.Context, i int) (fingerprint, error) { return r.fingerprint(ctx, o.segments[i]) }
	var open []fingerprint
	for next, err := range fetch(ctx, len(o.segments), size, read) {
		switch {
		case fork != 0 && next.After >= fork:
			return fork, nil
		case next.Name != "" && next.Starts():
			// The log starts again inside another segment: an older copy of the cache restarted it while the original continued it.
			// That is harmless only before the first base, when two leaders may both start the log.
			if len(l.Bases) > 0 && l.Bases[0].Newest < next.To {
				return next.To, nil
			}
		case errors.Is(err, base.ErrCorrupt), errors.Is(err, base.ErrInvalid):
		case err != nil:
			return 0, err
		default:
			open = slices.DeleteFunc(open, func(f fingerprint) bool { return f.To <= next.After })
			for _, f := range open {
				fork = earliest(fork, earliest(f.firstNotIn(next), next.firstNotIn(f)))
			}
			open = append(open, next)
		}
	}
	return fork, nil
}

// checkOneHistory returns an ErrCorrupt if the log has two histories anywhere in (after, to].
func (r *Reader) checkOneHistory(ctx context.Context, l *Lineage, after, to base.Version) error {
	for _, o := range l.overlaps(after) {
		if o.segments[0].After >= to {
			break
		}
		fork, err := r.findFork(ctx, l, o)
		if err != nil {
			return err
		}
		if fork != 0 && fork <= to {
			return fmt.Errorf("%w: lineage %s has two histories after %s, because a copy of the cache archived to the same place; "+
				"restore to that point, or specify one branch as the lineage: %s", base.ErrCorrupt, l.ID, formatPoint(fork-1), l.branchesAfter(fork))
		}
	}
	return nil
}

// branchesAfter lists the last segments of the branches after a fork, newest first, in the form LINEAGE@VERSION that selects a branch.
func (l *Lineage) branchesAfter(fork base.Version) string {
	continued := map[base.Version]bool{}
	var list []string
	for _, s := range slices.Backward(l.Segments) {
		if s.To >= fork && !continued[s.To] && len(list) < maxBranches {
			list = append(list, fmt.Sprintf("%s@%d (ends at %s)", l.ID, s.To, s.To.Time().Format(time.RFC3339)))
		}
		continued[s.After] = true
	}
	return strings.Join(list, ", ")
}

// branch returns one history of a forked lineage: the segments and bases that lead to the segment whose To is the decimal number end.
// A segment begins exactly where its writer's previous one ended, so the names form a tree.
func (l *Lineage) branch(end string) (*Lineage, error) {
	version, _ := strconv.ParseUint(end, 10, 53) // invalid text yields a version at which no segment ends
	at := base.Version(version)
	b := &Lineage{ID: l.ID, Keyrings: l.Keyrings, Bytes: l.Bytes, store: l.store}
	var others []Segment
	for _, s := range slices.Backward(l.Segments) {
		if s.To == at {
			b.Segments = append(b.Segments, s)
			at = s.After
		} else {
			others = append(others, s)
		}
	}
	if len(b.Segments) == 0 {
		return nil, fmt.Errorf("%w: lineage %s has no branch that ends at version %.32q", base.ErrInvalid, l.ID, end)
	}
	slices.Reverse(b.Segments)
	for _, candidate := range l.Bases {
		if b.owns(candidate, others) {
			b.Bases = append(b.Bases, candidate)
		}
	}
	return b, nil
}

// owns reports whether a base certainly belongs to the branch l. others are the segments of the other branches.
func (l *Lineage) owns(b Base, others []Segment) bool {
	begins := slices.ContainsFunc(l.Segments, func(s Segment) bool { return s.After == b.From || s.To == b.From })
	end := slices.IndexFunc(l.Segments, func(s Segment) bool { return s.To >= b.Newest })
	if !begins || end < 0 {
		return false
	}
	contested := slices.ContainsFunc(others, func(s Segment) bool { return b.From <= s.After && s.After < b.Newest })
	return !contested || writerIDOf(l.Segments[end].Name) == writerIDOf(b.Name)
}
