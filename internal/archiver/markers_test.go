package archiver

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

const goldenMarker = "0000000a/site/0000000000000009-0000000000000007-0000000b-successor"

func TestMarkers(t *testing.T) {
	store := DirStore(t.TempDir())
	first := Marker{Kind: MarkSuccessor, Lineage: 10, Version: 7, Next: 11, At: 9}
	if first.name() != goldenMarker {
		t.Errorf("the name has changed to %s", first.name())
	}
	for _, step := range []struct {
		Marker
		winner uint32
		err    error
	}{
		{Marker{Kind: MarkEnd, Lineage: 10, Version: 7}, 0, nil},
		{first, 11, nil},
		{Marker{Kind: MarkSuccessor, Lineage: 10, Next: 5, At: 10}, 5, nil},
		{Marker{Kind: MarkWithdrawn, Lineage: 10, Next: 5, At: 10}, 11, nil},
		{Marker{Kind: "successor.bak", Lineage: 10, Next: 6, At: 11}, 11, nil},
		{Marker{Kind: "future", Lineage: 10, At: 12}, 0, base.ErrInvalid},
	} {
		if err := new(Pair).PutMarker(t.Context(), store, step.Marker); err != nil {
			t.Fatal(err)
		}
		all, err := new(Pair).ReadMarkers(t.Context(), store, 10, false)
		if winner, _ := all.Winner(); !errors.Is(err, step.err) || winner.Next != step.winner || all.End != 7 {
			t.Errorf("after %+v: %+v, %v", step.Marker, all, err)
		}
	}
}

func TestNamesOfAPair(t *testing.T) {
	ctx, store := t.Context(), DirStore(t.TempDir())
	pair := &Pair{Own: store}
	claim := Marker{Kind: MarkSuccessor, Lineage: 10, Version: 7, Next: 11, At: 9}
	if err := errors.Join(pair.Publish(ctx, claim), pair.Prove(ctx, store, 10), Ping(ctx, store, 10, 5), pair.PutHeartbeat(ctx, store, 10, 6)); err != nil {
		t.Fatal(err)
	}
	var names []string
	for o := range store.List(ctx, "") {
		names = append(names, o.Name)
	}
	want := []string{"0000000a/site/ping-0000000000000005", "0000000a/standby/9007199254740986-", "sites/" + goldenMarker, "sites/probe"}
	if !slices.EqualFunc(names, want, strings.HasPrefix) {
		t.Errorf("the names have changed to %q", names)
	}
	if at, err := pair.LastHeartbeat(ctx, 10); at != 6 || err != nil {
		t.Errorf("the last heartbeat is at %d, %v", at, err)
	}
	if copies, err := pair.ReadCopies(ctx, store, 10, false); !slices.Equal(copies.Claims, []Marker{claim}) || err != nil {
		t.Errorf("the copies are %+v, %v", copies, err)
	}
}

func FuzzParseMarker(f *testing.F) {
	f.Add(goldenMarker)
	f.Fuzz(func(t *testing.T, name string) {
		if at := noteVersion(name, heartbeatsDir); at > 1<<53 {
			t.Errorf("%q is a heartbeat at %d", name, at)
		}
		if m, ok := parseMarker(name); ok && (m.Kind == "" || max(m.At, m.Version) > base.PendingVersion) {
			t.Errorf("%q is accepted as %+v", name, m)
		}
	})
}
