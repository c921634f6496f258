package collection

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestStreamAgainstModel(t *testing.T) {
	testkit.CITier(t)
	r := testkit.Rand(t)
	for _, pageBytes := range []int{MinPageBytes, 300, DefaultPageBytes} {
		var entries []Entry
		var state StreamState
		stored, c := primary{}, New(Stream, 1, Options{PageBytes: pageBytes})
		for step := range testkit.Sized(3000, 1000) {
			id := ID{r.Uint64N(state.LastID.Time + 2), r.Uint64N(3)}
			rank, found := slices.BinarySearchFunc(entries, id, func(e Entry, id ID) int { return e.ID.Compare(id) })
			if c.CountBefore(id) != rank {
				t.Fatalf("%d entries are before %v, not %d", rank, id, c.CountBefore(id))
			}
			switch {
			case step%500 < 300:
				e := Entry{ID{state.LastID.Time + r.Uint64N(2), r.Uint64N(3)}, [][]byte{{}, randomElement(r, List).Value}}
				if e.ID.Compare(state.LastID) > 0 {
					entries = append(entries, e)
					state.LastID = e.ID
					state.Added++
				}
				c.Append(e)
			case r.IntN(20) == 0:
				n := c.WholeLeaves(r.IntN(300))
				c.RemoveRange(0, n)
				entries = entries[n:]
			case c.Delete(id) != found:
				t.Fatalf("Delete %v, which is present: %t", id, found)
			case found:
				entries = slices.Delete(entries, rank, rank+1)
				state.MaxDeletedID = slices.MaxFunc([]ID{state.MaxDeletedID, id}, ID.Compare)
			}
			if r.IntN(30) == 0 {
				c = stored.commit(t, c)
				stored.wantOnly(t, c)
				if got := slices.Collect(c.Entries(0, c.Len(), false)); fmt.Sprint(got) != fmt.Sprint(entries) || c.Stream() != state {
					t.Fatalf("got %v %v, want %v %v: %v", got, c.Stream(), entries, state, c.Err())
				}
			}
		}
	}
}

func TestEmptyStreamExists(t *testing.T) {
	stored, c := primary{}, New(Stream, 1, Options{})
	if c.Exists() || c.Changes() != nil {
		t.Fatal("a stream exists before its first entry")
	}
	c.Append(Entry{ID: ID{7, 1}})
	c.Delete(ID{7, 1})
	c = stored.commit(t, c)
	if !c.Exists() || c.Len() != 0 || c.Append(Entry{ID: ID{7, 1}}) {
		t.Errorf("the empty stream has lost its state: %+v", c.Stream())
	}
	stored.wantOnly(t, c)
}

// A later release may store consumer groups there, which a rewrite of the header would drop.
func TestStreamWithASecondTreeIsRejected(t *testing.T) {
	c := New(Stream, 1, Options{})
	c.Append(Entry{ID: ID{7, 1}})
	c.members.root = c.elements.root
	if _, err := Open(c.encodeHeader(1), Options{}); !errors.Is(err, ErrCorrupt) {
		t.Error(err)
	}
}

func TestTrimmingWholeLeavesRewritesNone(t *testing.T) {
	c := New(Stream, 1, Options{})
	for i := range uint64(1000) {
		c.Append(Entry{ID: ID{1, i}})
	}
	c = primary{}.commit(t, c)
	if got := []int{c.WholeLeaves(99), c.WholeLeaves(399), c.WholeLeaves(200), c.WholeLeaves(math.MaxInt)}; !slices.Equal(got, []int{0, 300, 200, 1000}) {
		t.Errorf("whole leaves have %v entries", got)
	}
	c.RemoveRange(0, 300)
	for _, change := range c.Changes() {
		if change.Secondary != "" && change.Value != nil {
			t.Errorf("page %x was rewritten", change.Secondary)
		}
	}
}
