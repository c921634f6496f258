package catalog

import (
	"bytes"
	"cmp"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func sampleNode() NodeRecord {
	n := node(7)
	n.State, n.Past, n.Changed = Draining, []string{dir(5), dir(6)}, start.AddDate(0, 1, 0)
	return n
}

func rejoinedNode() *NodeRecord {
	n := sampleNode()
	n.WasRemoved = start.AddDate(0, 0, -1)
	return &n
}

func transientNode() *NodeRecord {
	n := rejoinedNode()
	n.Kind = Transient
	return n
}

func sampleShard() GroupRecord {
	return GroupRecord{
		Group: 12, Next: 9,
		Founders: []Replica{{1, "a", dir(1)}, {2, "b", dir(2)}},
		Replicas: []Replica{{2, "b", dir(2)}, {8, "c", dir(3)}},
	}
}

func TestGolden(t *testing.T) {
	s, n, r := settings(30), sampleNode(), sampleShard()
	testkit.Golden(t, "settings_v1", encodeSettings(&s))
	testkit.Golden(t, "node_v1", encodeNode(&n))
	testkit.Golden(t, "node_v2", encodeNode(rejoinedNode()))
	testkit.Golden(t, "node_v3", encodeNode(transientNode()))
	testkit.Golden(t, "node_v4", encodeNode(declaredNode()))
	testkit.Golden(t, "requirements_v1", encodeRequirements(sampleRequirements()))
	testkit.Golden(t, "placement_v1", encodePlacementEpoch(1_795_000_000_000_000))
	testkit.Golden(t, "shard_v1", encodeGroup(&r))
	testkit.Golden(t, "group_v2", encodeGroup(sampleGroup()))
	testkit.Golden(t, "move_v1", encodeRegrouping(sampleRegrouping()))
	testkit.Golden(t, "boot_v1", encodeBoot(1_795_000_000_000_000))
	testkit.Golden(t, "options_v1", encodeOptions(&Options{DeadNodeGrace: 5 * time.Minute, Decided: true}))
	state, _ := founded(t, 3, 2)
	testkit.Golden(t, "state_v1", state.Encode())
}

func sampleGroup() *GroupRecord {
	r := sampleShard()
	r.Group, r.State, r.Shards, r.Ended = base.FirstGroup, GroupNew, []base.ShardID{0, 1, 900}, start
	return &r
}

func sampleRegrouping() *Regrouping {
	return &Regrouping{Number: 3, Phase: RegroupingDecided, Sources: []base.GroupID{1025}, Targets: []base.GroupID{1026, 1027}, Clock: 1 << 50, Next: 1028, Wanted: 2, Finished: start}
}

// decoders are those of the records, each with its encoder behind it.
func decoders() map[string]func([]byte) ([]byte, error) {
	return map[string]func([]byte) ([]byte, error){
		"settings":  func(b []byte) ([]byte, error) { v, err := decodeSettings(b); return encodeSettings(&v), err },
		"node":      func(b []byte) ([]byte, error) { v, err := decodeNode(b); return encodeNode(&v), err },
		"rejoined":  func(b []byte) ([]byte, error) { v, err := decodeNode(b); return encodeNode(&v), err },
		"transient": func(b []byte) ([]byte, error) { v, err := decodeNode(b); return encodeNode(&v), err },
		"placement": func(b []byte) ([]byte, error) { v, err := decodePlacementEpoch(b); return encodePlacementEpoch(v), err },
		"group":     func(b []byte) ([]byte, error) { v, err := decodeGroup(b); return encodeGroup(&v), err },
		"shard":     func(b []byte) ([]byte, error) { v, err := decodeGroup(b); return encodeGroup(&v), err },
		"move":      func(b []byte) ([]byte, error) { v, err := decodeRegrouping(b); return encodeRegrouping(&v), err },
		"boot":      func(b []byte) ([]byte, error) { v, err := decodeBoot(b); return encodeBoot(v), err },
		"declared":  func(b []byte) ([]byte, error) { v, err := decodeNode(b); return encodeNode(&v), err },
		"required":  func(b []byte) ([]byte, error) { v, err := decodeRequirements(b); return encodeRequirements(&v), err },
		"options":   func(b []byte) ([]byte, error) { v, err := decodeOptions(b); return encodeOptions(&v), err },
	}
}

func samples() map[string][]byte {
	s, n, r := settings(30), sampleNode(), sampleShard()
	return map[string][]byte{
		"settings": encodeSettings(&s), "node": encodeNode(&n), "shard": encodeGroup(&r), "group": encodeGroup(sampleGroup()), "move": encodeRegrouping(sampleRegrouping()), "boot": encodeBoot(1 << 50),
		"options": encodeOptions(&Options{DeadNodeGrace: time.Hour}), "rejoined": encodeNode(rejoinedNode()),
		"transient": encodeNode(transientNode()), "placement": encodePlacementEpoch(1 << 50),
		"declared": encodeNode(declaredNode()), "required": encodeRequirements(sampleRequirements()),
	}
}

func TestRecordsRoundTripAndRefuse(t *testing.T) {
	for what, sample := range samples() {
		decode := decoders()[what]
		again, err := decode(sample)
		if err != nil || !bytes.Equal(again, sample) {
			t.Fatalf("%s: %x became %x, %v", what, sample, again, err)
		}
		for cut := range sample {
			if _, err := decode(sample[:cut]); !errors.Is(err, base.ErrCorrupt) {
				t.Fatalf("%s cut at %d: %v", what, cut, err)
			}
		}
		if _, err := decode(append(bytes.Clone(sample), 0)); !errors.Is(err, base.ErrCorrupt) {
			t.Fatalf("%s with a byte too many: %v", what, err)
		}
		newer := bytes.Clone(sample)
		newer[0] = declaredRecordVersion + 1
		if _, err := decode(newer); !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), "newer version") {
			t.Fatalf("newer %s: %v", what, err)
		}
	}
}

func FuzzRecord(f *testing.F) {
	for _, sample := range samples() {
		f.Add(sample)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for what, decode := range decoders() {
			again, err := decode(b)
			if err == nil && !bytes.Equal(again, b) {
				t.Fatalf("%s: %x became %x", what, b, again)
			}
			if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
				t.Fatalf("%s: %v", what, err)
			}
		}
	})
}

func FuzzState(f *testing.F) {
	s, _ := founded(f, 3, 2)
	whole := s.Encode()
	f.Add(whole[:len(whole)-sumBytes])
	f.Add([]byte{stateVersion, 0})
	f.Fuzz(func(t *testing.T, body []byte) {
		b := wire.AppendUint64(bytes.Clone(body), xxhash.Sum64(body)) // else nothing gets past the checksum
		s, err := Decode(b)
		if err == nil && !bytes.Equal(s.Encode(), b) {
			t.Fatalf("%x became %x", b, s.Encode())
		}
		if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
			t.Fatal(err)
		}
	})
}

func TestStateRoundTripAndRefuse(t *testing.T) {
	s, _ := founded(t, 5, 30)
	b := s.Encode()
	again, err := Decode(b)
	if err != nil || again.Epoch() != s.Epoch() || !bytes.Equal(again.Encode(), b) || len(again.ReplicasOf(name(0))) != len(s.ReplicasOf(name(0))) {
		t.Fatalf("decoded %v", err)
	}
	for at := range b {
		bad := bytes.Clone(b)
		bad[at] ^= 1
		if _, err := Decode(bad); !errors.Is(err, base.ErrCorrupt) {
			t.Fatalf("flipped at %d: %v", at, err)
		}
	}
	newer := append([]byte{stateVersion + 1}, b[1:len(b)-sumBytes]...)
	if _, err := Decode(wire.AppendUint64(newer, xxhash.Sum64(newer))); !errors.Is(err, base.ErrInvalid) {
		t.Fatalf("newer: %v", err)
	}
	if s, err := Decode((&State{}).Encode()); err != nil || s.Founded() {
		t.Fatalf("empty: %v", err)
	}
}

// TestBounds wants the largest catalog there may be to fit its own limits.
func TestBounds(t *testing.T) {
	wide := strings.Repeat("n", MaxIDBytes-8)
	n := NodeRecord{Directory: dir(1), Addr: strings.Repeat("a", MaxAddrBytes), Zone: strings.Repeat("z", MaxZoneBytes), State: Removed, Joined: start, Changed: start}
	for i := range MaxPast {
		n.Past = append(n.Past, dir(100+i))
	}
	n.ID = wide + "00000000"
	r := GroupRecord{Group: CatalogGroup, Next: 1 << 40}
	for i := range MaxReplicas {
		r.Founders = append(r.Founders, Replica{1<<39 + uint64(i), wide + name(10 + i)[4:], dir(i)})
	}
	r.Replicas = r.Founders
	if f := cmp.Or(n.fault(), r.fault()); f != "" {
		t.Fatal(f)
	}
	const keys = 160
	total := (MaxNodes+MaxRemoved)*(len(encodeNode(&n))+keys) + (base.MaxShards+1)*(len(encodeGroup(&r))+keys)
	if total > MaxStateBytes {
		t.Fatalf("the largest state has %d bytes, %d are allowed", total, MaxStateBytes)
	}
	s, _ := founded(t, 3, base.MaxShards)
	if _, err := Decode(s.Encode()); err != nil {
		t.Fatal(err)
	}
}

func TestBuildRefusesContradictions(t *testing.T) {
	s, _ := founded(t, 3, 2)
	change := func(edit func(items []base.Item) []base.Item) error {
		items := make([]base.Item, len(s.items))
		copy(items, s.items)
		_, err := Build(edit(items))
		return err
	}
	drop := func(key base.Key) error {
		return change(func(items []base.Item) []base.Item {
			for i := range items {
				if items[i].Key == key {
					return append(items[:i:i], items[i+1:]...)
				}
			}
			t.Fatalf("no item %v", key)
			return nil
		})
	}
	add := func(item base.Item) error {
		item.Version = 1
		return change(func(items []base.Item) []base.Item { return append(items, item) })
	}
	n := node(9)
	thief := node(9)
	thief.Directory = dir(0)
	for what, err := range map[string]error{
		"no settings":          drop(clusterKey()),
		"no epoch":             drop(epochKey()),
		"a shard is missing":   drop(groupKey(1)),
		"no catalog record":    drop(groupKey(CatalogGroup)),
		"record out of place":  add(base.Item{Key: nodeKey("other"), Value: encodeNode(&n)}),
		"twice":                add(base.Item{Key: epochKey(), Value: []byte{1}}),
		"two of one directory": add(base.Item{Key: nodeKey(thief.ID), Value: encodeNode(&thief)}),
	} {
		if !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := add(base.Item{Key: base.K("token", "x"), Value: []byte("of others")}); err != nil {
		t.Errorf("a record of others: %v", err)
	}
}
