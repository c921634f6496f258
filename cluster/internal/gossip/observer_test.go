package gossip

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func sampleDescription() (members []Member, encoded []byte) {
	members = []Member{{ID: "a", Addr: "a:1", Meta: Meta{CatalogEpoch: 7, Full: true}}, {ID: "b", Addr: "b:1", Suspect: true}}
	g := &Gossip{cfg: Config{NodeID: "a", ClusterID: "ours", Clock: func() time.Time { return time.Unix(1e9, 0) }}}
	g.members.Store(&members)
	return members, g.Describe()
}

func TestDescription(t *testing.T) {
	members, encoded := sampleDescription()
	testkit.Golden(t, "description_v1", encoded)
	if d, err := decodeDescription(encoded, "ours"); err != nil || d.node != "a" || !slices.Equal(d.members, members) {
		t.Errorf("%+v, %v", d, err)
	}
	if _, err := decodeDescription(encoded, "another"); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("of another cluster: %v", err)
	}
	for cut := range encoded {
		if _, err := decodeDescription(encoded[:cut], "ours"); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("cut at %d: %v", cut, err)
		}
	}
}

// A member that is cut off must not hide the others.
func TestMergeKeepsWhatAnySourceReaches(t *testing.T) {
	a, b, c := Member{ID: "a"}, Member{ID: "b", Meta: Meta{RefusesToLead: true}}, Member{ID: "c"}
	all := []description{
		{node: "a", members: []Member{a, {ID: "c", Suspect: true}}},
		{node: "b", members: []Member{b, c}},
		{node: "c", members: []Member{{ID: "b"}, c}},
	}
	for range 2 {
		if got := merge(all); !slices.Equal(got, []Member{a, b, c}) {
			t.Errorf("%+v", got)
		}
		slices.Reverse(all)
	}
}
