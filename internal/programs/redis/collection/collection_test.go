package collection

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// primary holds items by secondary.
type primary map[string][]byte

func (p primary) read(secondary string) []byte { return p[secondary] }

func (p primary) write(change Change) {
	if change.Value == nil {
		delete(p, change.Secondary)
	} else {
		p[change.Secondary] = bytes.Clone(change.Value)
	}
}

// commit stores the changes of c and opens the result.
func (p primary) commit(t testing.TB, c *Collection) *Collection {
	t.Helper()
	if c.Err() != nil {
		t.Fatal(c.Err())
	}
	for _, change := range c.Changes() {
		p.write(change)
	}
	opts := Options{Read: p.read, PageBytes: c.opts.PageBytes}
	if p[""] == nil {
		return New(c.kind, c.generation+1, opts)
	}
	c, err := Open(p[""], opts)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func compareElements(a, b Element) int {
	return cmp.Or(cmp.Compare(a.Score, b.Score), bytes.Compare(a.Value, b.Value))
}

// randomElement returns empty, short and large values, many with a long common prefix.
func randomElement(r *rand.Rand, kind Kind) (e Element) {
	padding := func() string { return strings.Repeat("p", []int{0, 0, 0, 3, 20, 200}[r.IntN(6)]) }
	e.Value = []byte(padding() + strings.TrimPrefix(fmt.Sprint(r.IntN(40)), "0") + padding())
	if kind == SortedSet {
		e.Score = []float64{math.Inf(-1), math.Inf(1), 0, 1, float64(r.IntN(50)), r.NormFloat64()}[r.IntN(6)]
	}
	return e
}

// model is a collection as a slice in rank order.
type model []Element

func (m model) rank(value []byte) int {
	return slices.IndexFunc(m, func(e Element) bool { return bytes.Equal(e.Value, value) })
}

func (m model) change(t *testing.T, r *rand.Rand, c *Collection, grow bool) model {
	e, at := randomElement(r, c.kind), []int{0, len(m), r.IntN(len(m) + 1)}[r.IntN(3)]
	switch {
	case !grow && (c.kind == List || r.IntN(2) == 0):
		end := min(at+1+r.IntN(20)/19*r.IntN(60), len(m))
		c.RemoveRange(at, end)
		return slices.Delete(m, at, end)
	case c.kind == List:
		c.Insert(at, e.Value)
		return slices.Insert(m, at, e)
	}
	old := m.rank(e.Value)
	if old >= 0 {
		m = slices.Delete(m, old, old+1)
	}
	if !grow {
		if c.Remove(e.Value) != (old >= 0) {
			t.Fatalf("Remove %q at rank %d", e.Value, old)
		}
		return m
	}
	if c.Add(e) != (old < 0) {
		t.Fatalf("Add %q at rank %d", e.Value, old)
	}
	at, _ = slices.BinarySearchFunc(m, e, compareElements)
	return slices.Insert(m, at, e)
}

func (m model) check(t *testing.T, r *rand.Rand, c *Collection) {
	same := func(what string, got, want []Element) {
		if slices.CompareFunc(got, want, compareElements) != 0 || c.Len() != len(m) {
			t.Fatalf("%s: got %v, want %v: %v", what, got, want, c.Err())
		}
	}
	same("all", slices.Collect(c.Range(0, c.Len(), false)), m)
	to := r.IntN(len(m) + 1)
	from := r.IntN(to + 1)
	backward := slices.Collect(c.Range(from, to, true))
	slices.Reverse(backward)
	same("backward", backward, m[from:to])
	e := randomElement(r, c.kind)
	if first := append(slices.Collect(c.Positions(e.Value, 0, len(m), false)), -1)[0]; first != m.rank(e.Value) {
		t.Fatalf("%q is at %d, not %d", e.Value, m.rank(e.Value), first)
	}
	if c.kind == List {
		return
	}
	if members, ordered := c.MembersFrom(e.Value); ordered {
		want := slices.DeleteFunc(slices.Clone(m), func(x Element) bool { return bytes.Compare(x.Value, e.Value) < 0 })
		slices.SortFunc(want, func(a, b Element) int { return bytes.Compare(a.Value, b.Value) })
		same("members", slices.Collect(members), want)
	}
	if c.kind == SortedSet {
		want := slices.DeleteFunc(slices.Clone(m), func(x Element) bool { return x.Score != e.Score })
		same("score", m[c.CountBelow(e.Score, false):c.CountBelow(e.Score, true)], want)
	}
}

func TestAgainstModel(t *testing.T) {
	testkit.CITier(t)
	r := testkit.Rand(t)
	for _, kind := range []Kind{List, Set, SortedSet} {
		for _, pageBytes := range []int{MinPageBytes, 300, DefaultPageBytes} {
			var m model
			stored, c := primary{}, New(kind, 1, Options{PageBytes: pageBytes})
			for step := range testkit.Sized(3000, 1000) {
				m = m.change(t, r, c, (r.IntN(8) > 0) == (step%1000 < 500))
				if r.IntN(20) == 0 {
					m.check(t, r, c)
				}
				if r.IntN(4) == 0 {
					c = stored.commit(t, c)
				}
				if r.IntN(50) == 0 {
					c = stored.commit(t, c)
					stored.wantOnly(t, c)
				}
			}
		}
	}
}

// wantOnly checks that no page has leaked.
func (p primary) wantOnly(t *testing.T, c *Collection) {
	reachable := primary{}
	copyFailed := c.Exists() && c.Copy(c.generation, reachable.write) != nil
	if copyFailed || !maps.EqualFunc(p, reachable, bytes.Equal) {
		t.Fatalf("%d items are stored and %d reachable: %v", len(p), len(reachable), c.Err())
	}
}

func add(c *Collection, value string, score int) {
	switch c.kind {
	case List:
		c.Insert(c.Len(), []byte(value))
	case Set:
		c.Add(Element{Value: []byte(value)})
	case SortedSet:
		c.Add(Element{[]byte(value), float64(score)})
	case Stream:
		c.Append(Entry{ID{c.stream.LastID.Time + 1, 7}, [][]byte{[]byte("f"), []byte(value)}})
	}
}

func sample(kind Kind) *Collection {
	c := New(kind, 0x0102030405060708, Options{PageBytes: MinPageBytes})
	for i, value := range []string{"", "a", "b", "c", strings.Repeat("large", 10), "x", "y", "z"} {
		add(c, value, 2-i/2)
	}
	if kind == Stream {
		c.Delete(ID{2, 7})
	}
	return c
}

func TestGoldenBytes(t *testing.T) {
	for _, kind := range []Kind{List, Set, SortedSet, Stream} {
		text := fmt.Appendf(nil, "registry %s\nlease %x\n", Registry, sample(kind).generation.Lease())
		for _, change := range sample(kind).Changes() {
			text = fmt.Appendf(text, "%x=%x\n", change.Secondary, change.Value)
		}
		testkit.GoldenFile(t, "testdata/"+kind.String()+".txt", text)
	}
}

func TestMissingPageOrUnknownFormatIsAnError(t *testing.T) {
	for _, lost := range sample(Set).Changes() {
		stored := primary{}
		c := stored.commit(t, sample(Set))
		delete(stored, lost.Secondary)
		for range c.Range(0, c.Len(), false) {
		}
		err := c.Err()
		if lost.Secondary == "" {
			lost.Value[len(Marker)]++
			_, err = Open(lost.Value, Options{})
		}
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("%x: %v", lost.Secondary, err)
		}
	}
}

// An attempt of a transaction in a cluster can read each page at another moment.
func TestPagesOfDifferentMoments(t *testing.T) {
	r, detected := testkit.Rand(t), 0
	for _, kind := range []Kind{List, Set, SortedSet} {
		var m model
		stored, c := primary{}, New(kind, 1, Options{PageBytes: MinPageBytes})
		for range 100 {
			moments := []primary{maps.Clone(stored), stored}
			for i := range 5 {
				m = m.change(t, r, c, i > 1)
			}
			c = stored.commit(t, c)
			if exercise(t, func(secondary string) []byte { return moments[r.IntN(2)][secondary] }) != nil {
				detected++
			}
		}
	}
	if detected < 30 {
		t.Errorf("only %d mixtures were detected", detected)
	}
}

// exercise changes a collection that may be corrupt.
func exercise(t *testing.T, read Reader) error {
	c, err := Open(read(""), Options{Read: read, PageBytes: MinPageBytes})
	if err != nil {
		return err
	}
	for i := range 10 {
		add(c, fmt.Sprint(i), i)
		c.At(c.Len() / 2)
		if c.kind == Stream {
			c.RemoveRange(0, c.WholeLeaves(i))
			c.Delete(ID{uint64(i), 7})
			_ = slices.Collect(c.Entries(0, 2, true))
		}
		c.RemoveRange(i, 2*i)
	}
	err = c.Copy(1, func(Change) {})
	if err != nil && (!errors.Is(err, ErrCorrupt) || c.Changes() != nil) {
		t.Errorf("%d changes after %v", len(c.Changes()), err)
	}
	return err
}

func FuzzCollection(f *testing.F) {
	for kind := range uint8(4) {
		for i, change := range sample(Kind(kind + 1)).Changes() {
			f.Add(kind, uint8(i), change.Value)
		}
	}
	f.Fuzz(func(t *testing.T, kind, item uint8, value []byte) {
		stored, changes := primary{}, sample(Kind(kind%4+1)).Changes()
		replaced := &changes[int(item)%len(changes)]
		intact := bytes.Equal(replaced.Value, value)
		replaced.Value = value
		for _, change := range changes {
			stored.write(change)
		}
		if err := exercise(t, stored.read); intact && err != nil {
			t.Error(err)
		}
	})
}

func TestOneElementTouchesFewPages(t *testing.T) {
	for kind, limit := range map[Kind]int{List: 2, Set: 2, SortedSet: 4} {
		c := New(kind, 1, Options{})
		for i := range testkit.Sized(40_000, 4000) {
			add(c, fmt.Sprintf("member:%09d", i), i)
		}
		c = primary{}.commit(t, c)
		c.RemoveRange(1000, 1001)
		if len(c.pages) > limit {
			t.Errorf("%v: %d pages, want at most %d", kind, len(c.pages), limit)
		}
	}
}

// A server reuses the buffer of a command while another client still holds an element from it.
func TestElementsDoNotReferToTheCallersBuffer(t *testing.T) {
	for _, kind := range []Kind{List, Set, SortedSet} {
		for _, size := range []int{10, 3 * DefaultPageBytes} {
			want := bytes.Repeat([]byte("j"), size)
			buffer := bytes.Clone(want)
			c := New(kind, 1, Options{})
			if kind == List {
				c.Insert(0, buffer)
			} else {
				c.Add(Element{Value: buffer})
			}
			got := c.At(0).Value
			clear(buffer)
			if !bytes.Equal(got, want) {
				t.Errorf("kind %v, %d bytes: the element changed with the buffer", kind, size)
			}
		}
	}
}
