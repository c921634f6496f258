package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// Report is the result of verifying audit files.
type Report struct {
	Records     int64     `json:"records"`
	First, Last time.Time // times of the oldest and newest records
	// Confirmed is the time up to which every node's records are anchored by
	// another node. It is zero if some node has no anchor.
	Confirmed time.Time
	// Problems describes up to 100 signs of tampering or corruption, with their
	// locations.
	Problems []string
	// Notes describes up to 100 gaps that have a stated reason: expired or lost
	// records, unclean shutdowns, and nodes whose files were not supplied. Check
	// that these reasons are genuine.
	Notes []string
}

// maxProblems bounds the problems, and the notes, that a report lists.
const maxProblems = 100

// anchor is the head of one node's chain, as another node has recorded it.
type anchor struct {
	seq  uint64
	hash string
	by   string // the path of the file with the anchor record
}

// part is one audit file of a node. first is the sequence number in its name.
type part struct {
	path  string
	first uint64
}

// gone reports whether err is due to the file having been removed since it was listed. A dangling symbolic link does not count as
// removed.
func (p part) gone(err error) bool {
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Lstat(p.path)
	}
	return errors.Is(err, fs.ErrNotExist)
}

type verifier struct {
	ctx           context.Context
	report        Report
	dirs          []string
	extraProblems int // the number of problems beyond maxProblems
	extraNotes    int // the number of notes beyond maxProblems
	anchors       map[string][]anchor
	retired       map[string]uint64 // by former node: the last of its records that another node's retention has removed
}

// Verify reads the audit files of all nodes in dirs and checks that no record was
// modified, deleted or inserted. Findings are listed in the report. An error means
// the files could not be read.
func Verify(ctx context.Context, dirs ...string) (Report, error) {
	nodes, empty, err := partsIn(dirs)
	if err != nil {
		return Report{}, err
	}
	if len(nodes) == 0 {
		return Report{}, fmt.Errorf("%w: there are no audit files in %q", base.ErrInvalid, dirs)
	}
	v := &verifier{ctx: ctx, dirs: dirs, anchors: map[string][]anchor{}, retired: map[string]uint64{}}
	for node, parts := range nodes {
		parts, err := v.withoutCopies(parts)
		if err == nil {
			err = v.collectAnchors(parts)
		}
		if err != nil {
			return v.report, err
		}
		nodes[node] = parts
	}
	for i, node := range slices.Sorted(maps.Keys(nodes)) {
		confirmed, err := v.checkChain(node, nodes[node])
		if err != nil {
			return v.report, err
		}
		if i == 0 || confirmed.Before(v.report.Confirmed) {
			v.report.Confirmed = confirmed
		}
	}
	v.reportAbsentNodes(nodes, empty)
	if v.extraProblems > 0 {
		v.report.Problems = append(v.report.Problems, fmt.Sprintf("and %d more", v.extraProblems))
	}
	if v.extraNotes > 0 {
		v.report.Notes = append(v.report.Notes, fmt.Sprintf("and %d more", v.extraNotes))
	}
	return v.report, nil
}

// partsIn returns the files in the directories by node, and the directories that have none.
func partsIn(dirs []string) (nodes map[string][]part, empty []string, _ error) {
	nodes = map[string][]part{}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if diskio.IsUnreadable(err) {
			return nil, nil, diskio.Typed("audit directory", err)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%w: audit directory: %w", base.ErrInvalid, err)
		}
		found := false
		for _, e := range entries {
			if node, first, ok := parseName(e.Name()); ok {
				nodes[node], found = append(nodes[node], part{filepath.Join(dir, e.Name()), first}), true
			}
		}
		if !found {
			empty = append(empty, dir)
		}
	}
	return nodes, empty, nil
}

// reportAbsentNodes reports the nodes that other nodes have anchored, but that have no files. That is a note, or a problem if one
// of the given directories has no audit files at all.
func (v *verifier) reportAbsentNodes(nodes map[string][]part, empty []string) {
	for _, node := range slices.Sorted(maps.Keys(v.anchors)) {
		switch {
		case nodes[node] != nil:
		case v.retired[node] > 0:
			v.note("node %s: its records were deleted by the retention policy", node)
		case len(empty) > 0:
			v.problem("node %s: other nodes recorded its hashes, but no files of it were found in %q", node, empty)
		default:
			v.note("node %s: other nodes recorded its hashes, but its files were not supplied", node)
		}
	}
}

// noteLine adds a note if a record reports lost records or an unclean shutdown.
func (v *verifier) noteLine(l *line) {
	at := l.Time.UTC().Format(time.RFC3339)
	switch {
	case l.Do == doLost:
		v.note("node %s: records could not be written before %s; record %d has the count", l.Node, at, l.Seq)
	case l.Do == doStart && l.About != "":
		v.note("node %s, started at %s: %s", l.Node, at, l.About)
	}
}

func (v *verifier) note(format string, args ...any) {
	if len(v.report.Notes) == maxProblems {
		v.extraNotes++
		return
	}
	v.report.Notes = append(v.report.Notes, fmt.Sprintf(format, args...))
}

func (v *verifier) problem(format string, args ...any) {
	if len(v.report.Problems) == maxProblems {
		v.extraProblems++
		return
	}
	v.report.Problems = append(v.report.Problems, fmt.Sprintf(format, args...))
}

// lines calls fn for each line of a file, with its number and without its line feed. whole is false for a last line that has no
// line feed.
func (v *verifier) lines(path string, fn func(n int, text []byte, whole bool)) error {
	f, err := os.Open(path)
	if err != nil {
		return diskio.Typed("audit file", err)
	}
	defer func() { _ = f.Close() }()
	r := bufio.NewReaderSize(f, 256<<10)
	var long []byte
	for n := 1; ; {
		text, err := r.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			long = append(long, text...)
			continue
		}
		if len(long) > 0 {
			text = append(long, text...)
			long = long[:0]
		}
		if len(text) > 0 {
			whole := err == nil
			fn(n, bytes.TrimSuffix(text, []byte("\n")), whole)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return diskio.Typed("audit file", err)
		}
		if n++; n%10_000 == 0 && v.ctx.Err() != nil {
			return base.ContextEndedError(v.ctx)
		}
	}
}

// withoutCopies sorts the files of a node, and keeps only the longest of several copies of a file. A copy is shorter if it was
// taken while the node was still writing. Copies that differ otherwise are a problem.
func (v *verifier) withoutCopies(parts []part) ([]part, error) {
	slices.SortFunc(parts, func(a, b part) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.path, b.path)) })
	kept := parts[:0]
	for _, p := range parts {
		if len(kept) == 0 || kept[len(kept)-1].first != p.first {
			kept = append(kept, p)
			continue
		}
		last := &kept[len(kept)-1]
		longer, same, err := compareFiles(last.path, p.path)
		if err != nil {
			return nil, diskio.Typed("audit file", err)
		}
		if !same {
			v.problem("%s: its records differ from those in %s, so one of the two was modified", p.path, last.path)
		}
		last.path = longer
	}
	return kept, nil
}

// compareFiles returns the longer of two files, and whether the shorter one is a prefix of it.
func compareFiles(a, b string) (longer string, same bool, err error) {
	var files [2]*os.File
	for i, path := range []string{a, b} {
		if files[i], err = os.Open(path); err != nil {
			return "", false, err
		}
		defer func() { _ = files[i].Close() }()
	}
	bufs := [2][]byte{make([]byte, 256<<10), make([]byte, 256<<10)}
	for {
		n0, err0 := io.ReadFull(files[0], bufs[0])
		n1, err1 := io.ReadFull(files[1], bufs[1])
		for _, err := range []error{err0, err1} {
			if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
				return "", false, err
			}
		}
		both := min(n0, n1)
		if longer = a; n1 > n0 {
			longer = b
		}
		if !bytes.Equal(bufs[0][:both], bufs[1][:both]) || err0 != nil || err1 != nil {
			return longer, bytes.Equal(bufs[0][:both], bufs[1][:both]), nil
		}
	}
}

// collectAnchors gathers from the files of a node the anchors of other nodes, and the records about removing files of former nodes.
func (v *verifier) collectAnchors(parts []part) error {
	anchorMark, retiredMark := []byte(`"do":"`+doAnchor+`"`), []byte(`"do":"`+doRetired+`"`)
	for _, p := range parts {
		err := v.lines(p.path, func(_ int, text []byte, _ bool) {
			var l line
			marked := bytes.Contains(text, anchorMark) || bytes.Contains(text, retiredMark)
			if !marked || json.Unmarshal(text, &l) != nil || l.About == l.Node {
				return
			}
			switch l.Do {
			case doAnchor:
				v.anchors[l.About] = append(v.anchors[l.About], anchor{l.Head, l.Hash, p.path})
			case doRetired:
				v.retired[l.About] = max(v.retired[l.About], l.Head)
			}
		})
		if err != nil && !p.gone(err) { // checkChain checks that the retention explains a removed file
			return err
		}
	}
	return nil
}

// eachFile yields the files of a node, and whether each is the newest. Before the last one it lists the directories again, because a
// running node may have started new files.
func (v *verifier) eachFile(node string, parts []part) iter.Seq2[part, bool] {
	return func(yield func(part, bool) bool) {
		for ; len(parts) > 0; parts = parts[1:] {
			p := parts[0]
			if len(parts) == 1 { // on an error, only the files that were listed before are checked
				nodes, _, _ := partsIn(v.dirs)
				later, _ := v.withoutCopies(slices.DeleteFunc(nodes[node], func(other part) bool { return other.first <= p.first }))
				parts = slices.Concat(parts, later)
			}
			if !yield(p, len(parts) == 1) {
				return
			}
		}
	}
}

// checkChain checks the records of one node. It returns the time of the last record that an anchor of another node confirms.
func (v *verifier) checkChain(node string, parts []part) (confirmed time.Time, err error) {
	anchors := v.anchors[node]
	slices.SortFunc(anchors, func(a, b anchor) int { return cmp.Compare(a.seq, b.seq) })
	var last uint64
	var prev [sha256.Size]byte
	var retired uint64 // the last record that the retention has removed
	var l line
	hexPrev := make([]byte, 2*len(prev)) // prev as text
	var oldest part                      // the oldest file that exists
	var next uint64                      // the expected next sequence number, even after an emptied file
	for p, newest := range v.eachFile(node, parts) {
		if oldest == (part{}) {
			oldest, last, next = p, 0, p.first
		} else if p.first != next {
			v.problem("%s: starts with record %d, but the previous file ends with %d", p.path, p.first, next-1)
			last, prev, next = 0, [sha256.Size]byte{}, p.first
		}
		err := v.lines(p.path, func(n int, text []byte, whole bool) {
			if !whole {
				if !newest {
					v.problem("%s:%d: the record is truncated", p.path, n)
				} // otherwise the node is writing the record, or was when the power failed
				return
			}
			hex.Encode(hexPrev, prev[:])
			claimed, ok := l.parse(text)
			if !ok || l.Node != node {
				v.problem("%s:%d: not a record of node %s", p.path, n, node)
			} else if last > 0 && (l.Seq != last+1 || !bytes.Equal(claimed, hexPrev)) {
				v.problem("%s:%d: record %d does not chain to record %d: one of them was modified, or records are missing", p.path, n, l.Seq, last)
			} else if n == 1 && l.Seq != p.first {
				v.problem("%s:1: record %d, but the file name says %d", p.path, l.Seq, p.first)
			} else if l.Seq == 1 && string(claimed) != hex.EncodeToString(make([]byte, sha256.Size)) {
				v.problem("%s:%d: record 1 has a predecessor", p.path, n)
			}
			if l.Do == doRetired && l.About == "" {
				retired = l.Head
			} else if l.Do == doLost || l.Do == doStart {
				v.noteLine(&l)
			}
			last, prev = cmp.Or(l.Seq, last+1), sha256.Sum256(text)
			next = last + 1
			for ; len(anchors) > 0 && anchors[0].seq <= last; anchors = anchors[1:] {
				if a := anchors[0]; a.seq == last && a.hash != hex.EncodeToString(prev[:]) {
					v.problem("%s:%d: record %d does not match the hash recorded by %s: the file was rewritten", p.path, n, last, a.by)
				} else if a.seq == last {
					confirmed = l.Time
				}
			}
			v.count(l.Time)
		})
		if p.gone(err) && !newest {
			oldest = part{}
		} else if err != nil {
			return confirmed, err
		}
	}
	v.checkBeginning(node, oldest, max(retired, v.retired[node]))
	if len(anchors) > 0 {
		a := anchors[len(anchors)-1]
		v.problem("node %s: its records end with %d, but %s has the hash of record %d", node, last, a.by, a.seq)
	}
	return confirmed, nil
}

// checkBeginning reports a problem if records before the oldest file of a node are missing, unless the retention has removed them.
// retired is the last record that it has removed.
func (v *verifier) checkBeginning(node string, oldest part, retired uint64) {
	if oldest.first > 1 && retired < oldest.first-1 {
		v.problem("%s: the records of node %s before %d are missing", oldest.path, node, oldest.first)
	} else if oldest.first > 1 {
		v.note("node %s: its records before %s were deleted by the retention policy", node, firstTime(oldest.path).UTC().Format(time.RFC3339))
	}
}

func (v *verifier) count(at time.Time) {
	v.report.Records++
	if v.report.First.IsZero() || at.Before(v.report.First) {
		v.report.First = at
	}
	if at.After(v.report.Last) {
		v.report.Last = at
	}
}
