package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication"
)

func someMembership() *membership {
	return &membership{
		Version: membershipVersion, Directory: strings.Repeat("0a", 16), Node: "node-1", Boot: 1_795_000_000_000_000,
		Cluster: strings.Repeat("0b", 16), Shards: 30, Founded: 1_795_000_000_000_001,
		Founders: []founder{
			{ID: "node-1", Directory: strings.Repeat("0a", 16), Addr: "10.0.0.1:7000", Zone: "a"},
			{ID: "node-2", Directory: strings.Repeat("0c", 16), Addr: "10.0.0.2:7000"},
		},
	}
}

// The golden file may be added to, never changed: it is in the directories of
// users.
func TestMembershipGolden(t *testing.T) {
	golden, err := os.ReadFile(filepath.Join("testdata", "membership_v1.txt"))
	if err != nil {
		t.Fatal(err)
	}
	want := someMembership()
	if got := want.Encode(); !bytes.Equal(got, golden) {
		t.Errorf("encoded\n%s, golden\n%s", got, golden)
	}
	got, err := decodeMembership(golden)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

// TestMembershipOfAStoppedNode has the field that version 0.4.0 ignores.
func TestMembershipOfAStoppedNode(t *testing.T) {
	want := someMembership()
	want.ListedBy = strings.Repeat("0d", 16)
	testkit.Golden(t, "membership_v1_listed", want.Encode())
	if got, err := decodeMembership(want.Encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func TestMembershipIsChecked(t *testing.T) {
	sound := someMembership().Encode()
	for i := range sound {
		bad := bytes.Clone(sound)
		bad[i] ^= 1
		if m, err := decodeMembership(bad); err == nil {
			t.Fatalf("byte %d flipped: %+v", i, m)
		}
	}
	for name, spoil := range map[string]func(*membership){
		"no node":          func(m *membership) { m.Node = "" },
		"no directory":     func(m *membership) { m.Directory = "x" },
		"too many shards":  func(m *membership) { m.Shards = base.MaxShards + 1 },
		"shards forgotten": func(m *membership) { m.Shards = 0 },
	} {
		m := someMembership()
		spoil(m)
		if _, err := decodeMembership(m.Encode()); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzMembership(f *testing.F) {
	f.Add(someMembership().Encode())
	f.Add([]byte("{}\n0000000000000000\n"))
	f.Fuzz(func(t *testing.T, buf []byte) {
		m, err := decodeMembership(buf)
		if err != nil {
			if !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
				t.Errorf("untyped error %v", err)
			}
			return
		}
		again, err := decodeMembership(m.Encode())
		if err != nil || !reflect.DeepEqual(again, m) {
			t.Errorf("%+v became %+v, %v", m, again, err)
		}
	})
}

func FuzzJoinRequest(f *testing.F) {
	q := joinRequest{Cluster: "c", Node: someMembership().Founders[0]}
	f.Add(q.Append(nil))
	q.Protections = catalog.Declare(base.Requirements{StrictAudit: true, RequestRetention: time.Hour, MaxBatchOps: 1000}, true)
	testkit.Golden(f, "join_declared", q.Append(nil))
	f.Add(q.Append(nil))
	f.Fuzz(func(t *testing.T, buf []byte) {
		q, err := decodeJoin(buf)
		if err != nil {
			if !errors.Is(err, base.ErrInvalid) {
				t.Errorf("untyped error %v", err)
			}
			return
		}
		if !bytes.Equal(q.Append(nil), buf) {
			t.Errorf("%q became %q", buf, q.Append(nil))
		}
	})
}

func TestCallsGolden(t *testing.T) {
	directory := strings.Repeat("0a", 16)
	q := joinRequest{Cluster: "c", Node: founder{ID: "n", Directory: directory, Addr: "n:7000", Zone: "z"}}
	testkit.Golden(t, "join", q.Append(nil))
	testkit.Golden(t, "identity", encodeIdentity(directory, 7))
	testkit.Golden(t, "usage", nodeUsage{7, "v1.2.3"}.Append(nil))
}

func FuzzTransferReport(f *testing.F) {
	report := transferReport{Free: -7, Failing: []replication.LocalReplica{{Group: base.FirstGroup, Replica: 4}}}
	testkit.Golden(f, "transfers", report.Append(nil))
	f.Add(report.Append(nil))
	f.Fuzz(func(t *testing.T, buf []byte) {
		report, err := decodeTransferReport(buf)
		if err != nil {
			if !errors.Is(err, wire.ErrMalformed) {
				t.Errorf("%x: %v", buf, err)
			}
			return
		}
		if again := report.Append(nil); !bytes.Equal(again, buf) {
			t.Errorf("%x is encoded again as %x", buf, again)
		}
	})
}

func FuzzUsage(f *testing.F) {
	f.Add(nodeUsage{7, "v1.2.3"}.Append(nil))
	f.Fuzz(func(t *testing.T, buf []byte) {
		u, err := decodeUsage(buf)
		if err == nil && !bytes.Equal(u.Append(nil), buf) || err != nil && !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%x: %+v, %v", buf, u, err)
		}
	})
}

// However often a directory starts without reaching the catalog, it knows the number that the
// catalog may have of it; a copy never comes to know the numbers of the other.
func TestBootNumbers(t *testing.T) {
	now := time.UnixMicro(1_000_000)
	m := &membership{Boot: 5} // of the first release, which kept none
	m.NextBoot(now)
	older := *m
	m.Confirm(m.Boot)
	m.NextBoot(now)
	lost := m.Boot // the catalog has it, but the node was cut off before it got the answer
	for i := range 2 * maxBoots {
		m.NextBoot(now)
		older.NextBoot(now.Add(time.Duration(2*i+1) * time.Second))
		if i == maxBoots {
			older.NextBoot(time.UnixMicro(0)) // the clock was set back
		}
	}
	state := func(boot uint64) *catalog.State { return stateWith(t, boot) }
	for _, boot := range []uint64{1, m.Boots[0], lost, m.Boot} {
		if state(boot).IsOutdatedDirectory(strings.Repeat("0a", 16), m.Boots) {
			t.Errorf("boot %d is taken for another's", boot)
		}
	}
	if !state(m.Boot).IsOutdatedDirectory(strings.Repeat("0a", 16), older.Boots) {
		t.Error("a copy takes the number for its own")
	}
	if len(m.Boots) > maxBoots {
		t.Errorf("%d numbers are kept", len(m.Boots))
	}
}

// Copies of a directory that start at the same moment get different numbers.
func TestBootNumbersOfCopies(t *testing.T) {
	now := time.Now()
	one, other := &membership{Boot: 5}, &membership{Boot: 5}
	one.NextBoot(now)
	other.NextBoot(now)
	if one.Boot == other.Boot {
		t.Errorf("both have %d", one.Boot)
	}
}

// stateWith returns a catalog that has one boot number.
func stateWith(t *testing.T, boot uint64) *catalog.State {
	t.Helper()
	s, err := catalog.Build([]base.Item{{
		Key: base.K("boot", strings.Repeat("0a", 16)), Value: wire.AppendUvarint([]byte{1}, boot), Version: 1,
	}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestIdentityComesBack(t *testing.T) {
	id := strings.Repeat("0a", 16)
	if d, boot, err := decodeIdentity(encodeIdentity(id, 7)); d != id || boot != 7 || err != nil {
		t.Errorf("%s, %d, %v", d, boot, err)
	}
}

func FuzzIdentity(f *testing.F) {
	f.Add(encodeIdentity(strings.Repeat("0a", 16), 7))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, _, err := decodeIdentity(b); err != nil && !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("untyped error %v", err)
		}
	})
}

func TestUsageComesBack(t *testing.T) {
	want := nodeUsage{7, "v1.2.3"}
	if got, err := decodeUsage(want.Append(nil)); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := decodeUsage([]byte("short")); err == nil {
		t.Error("an answer that is cut")
	}
}
