package archiver

import (
	"errors"
	"slices"
	"testing"
	"time"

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
	beat := Heartbeat{Lineage: 10, At: 6, Site: 12, Format: 7, Node: "node/1-a"}
	if err := errors.Join(pair.Publish(ctx, claim), pair.CheckReplayAndWrite(ctx, store, 10), Ping(ctx, store, 10, 5), pair.PutHeartbeat(ctx, store, beat),
		pair.PutBound(ctx, 10, LagBound{Sequence: 3, Wait: 30 * time.Second})); err != nil {
		t.Fatal(err)
	}
	var names []string
	for o := range store.List(ctx, "") {
		names = append(names, o.Name)
	}
	want := []string{
		"0000000a/site/maxlag-0000000000000003-30000", "0000000a/site/ping-0000000000000005",
		"0000000a/standby/9007199254740986-0000000c-7-own-node_1-a", "0000000a/standby/9007199254740986-0000000c-7-source-node_1-a",
		"sites/" + goldenMarker, "sites/probe",
	}
	if !slices.Equal(names, want) {
		t.Errorf("the names have changed to %q", names)
	}
	if err := store.Put(ctx, "0000000a/standby/9007199254740987-0badf00d", []byte(magic)); err != nil { // as version 0.4.0 writes it
		t.Fatal(err)
	}
	wantStandbys := []base.KnownStandby{
		{NewestFormat: base.Format040, Seen: base.Version(5).Time()},
		{Site: "0000000c", Node: "node_1-a", NewestFormat: 7, Seen: base.Version(6).Time(), CanBeFollowed: true},
	}
	if got, err := pair.Standbys(ctx, 10, 0); !slices.Equal(got, wantStandbys) || err != nil {
		t.Errorf("the standbys are %+v, %v", got, err)
	}
	if markers, err := pair.ReadMarkers(ctx, store, 10, false); markers.Bound != (LagBound{Sequence: 3, Wait: 30 * time.Second}) || err != nil {
		t.Errorf("the markers are %+v, %v", markers, err)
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

func FuzzParseSiteNames(f *testing.F) {
	f.Add("0000000a/site/maxlag-0000000000000003-30000")
	f.Add("0000000a/standby/9007199254740986-0000000c-7-own-node_1-a")
	f.Fuzz(func(t *testing.T, name string) {
		if b, ok := parseBound(name); ok && (b.Wait < 0 || b.Wait > base.MaxArchiveLag) {
			t.Errorf("%q is the bound %+v", name, b)
		}
		h := parseHeartbeat(name)
		if again := parseHeartbeat(h.name()); h.At != 0 && h.Format >= 0 && (again.At != h.At || again.Site != h.Site || again.own != h.own) {
			t.Errorf("%+v became %+v", h, again)
		}
	})
}
