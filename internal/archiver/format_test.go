package archiver

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

const sampleName = "0000abcd/log/0000000/0000000000000400-0000000000000100-0000002a"

var (
	sampleSegment = Segment{Name: sampleName, After: 100, To: 400}
	sampleKey     = bytes.Repeat([]byte{7}, cryptfs.KeyBytes)
	sampleChanges = []storage.Change{
		{Kind: base.EventPut, Version: 101, Key: base.Key{Primary: "a", Secondary: "1"}, Record: storage.Record{Version: 101, Value: []byte("one")}},
		{Kind: base.EventPut, Version: 101, Key: base.Key{Primary: "b"}, Record: storage.Record{Version: 101, ExpiresAt: 350, Value: []byte{}}},
		{Kind: base.EventDelete, Version: 300, Key: base.Key{Primary: "a", Secondary: "1"}},
		{Kind: base.EventExpire, Version: 360, Key: base.Key{Primary: "b"}},
		{Kind: base.EventDeleteRange, Version: 400, Key: base.Key{Primary: "c"}, End: base.Key{Primary: "c", Secondary: "z"}},
	}
	sampleManifest = Manifest{
		DataFormat: storage.FormatVersion, Created: time.Unix(1_800_000_000, 0).UTC(), Node: "n1", Cluster: "c1", Shards: 1, Parts: 2,
		Streams: []Stream{{Shard: 0, Bytes: 90, Entries: 3, Digest: "00ff"}, {Shard: storage.NodeShard, Bytes: 60, Entries: 1, Digest: "ff00"}},
	}
)

func encodeChanges(after base.Version, changes []storage.Change) (plain []byte) {
	for _, c := range changes {
		item := base.Item{Key: c.Key, Version: c.Version, Value: c.Record.Value, ExpiresAt: base.Version(c.Record.ExpiresAt).Time()}
		plain, after = appendChange(plain, after, &base.Event{Kind: c.Kind, Item: item, End: c.End}), c.Version
	}
	return plain
}

func sampleObject(t testing.TB, key []byte) []byte {
	t.Helper()
	data, err := encodeObject(newEncoder(), sampleName, header{key: uint64(len(key)), since: 50, last: 400}, key, encodeChanges(100, sampleChanges))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func decodeSample(name string, data []byte) (header, []storage.Change, error) {
	h, body, err := decodeHeader(name, data)
	if err != nil {
		return h, nil, err
	}
	var key []byte
	if h.key != 0 {
		key = sampleKey
	}
	plain, err := decodeBody(newDecoder(), name, h, key, body)
	if err != nil {
		return h, nil, err
	}
	changes, err := decodeChanges(sampleSegment, plain)
	return h, changes, err
}

// withChecksum replaces the checksum of an object, so that it is valid under a name.
func withChecksum(name string, data []byte) []byte {
	data = bytes.Clone(data[:max(len(data)-checksumBytes, 0)])
	return wire.AppendUint64(data, checksum(name, data))
}

func TestGoldenContents(t *testing.T) {
	testkit.Golden(t, "header-v1", header{key: 1, since: 2, last: 3}.append(nil))
	testkit.Golden(t, "header-v2", header{clusterFormat: base.Format030, key: 1, since: 2, last: 3}.append(nil))
	testkit.Golden(t, "header-v3", header{clusterFormat: base.Format040, key: 1, since: 2, last: 3}.append(nil))
	testkit.Golden(t, "header-v4", header{clusterFormat: base.Format050, key: 1, since: 2, last: 3}.append(nil))
	testkit.Golden(t, "header-v5", header{clusterFormat: base.Format060, key: 1, since: 2, last: 3}.append(nil))
	testkit.Golden(t, "header-v6", header{clusterFormat: base.Format070, key: 1, since: 2, last: 3}.append(nil))
	testkit.Golden(t, "changes-v1", encodeChanges(100, sampleChanges))
	manifest, err := json.Marshal(sampleManifest)
	if err != nil {
		t.Fatal(err)
	}
	testkit.GoldenFile(t, "testdata/manifest-v1.json", manifest)
	if m, err := decodeManifest("m", manifest); err != nil || !reflect.DeepEqual(m, sampleManifest) {
		t.Errorf("manifest %+v: %v", m, err)
	}
}

// The bytes of whole objects depend on the compressor and on random nonces, so they are only decoded.
func TestGoldenObjectsDecode(t *testing.T) {
	for file, key := range map[string][]byte{"segment-v1.bin": nil, "encrypted-segment-v1.bin": sampleKey} {
		path := filepath.Join("testdata", file)
		if _, err := os.Stat(path); err != nil {
			testkit.GoldenFile(t, path, sampleObject(t, key))
		}
		stored, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, data := range [][]byte{stored, sampleObject(t, key)} {
			h, changes, err := decodeSample(sampleName, data)
			if err != nil || h != (header{key: uint64(len(key)), since: 50, last: 400}) || !reflect.DeepEqual(changes, sampleChanges) {
				t.Errorf("%s: %+v %+v: %v", file, h, changes, err)
			}
		}
	}
}

func TestDamagedObjectsAreRefusedByName(t *testing.T) {
	wantCorrupt := func(what, name string, data []byte) {
		t.Helper()
		if _, _, err := decodeSample(name, data); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, key := range [][]byte{nil, sampleKey} {
		data := sampleObject(t, key)
		for i := range data {
			changed := bytes.Clone(data)
			changed[i] ^= 1
			wantCorrupt(fmt.Sprint("byte ", i), sampleName, changed)
			wantCorrupt(fmt.Sprint("length ", i), sampleName, data[:i])
		}
		wantCorrupt("renamed", sampleName+"0", data)
	}
	encrypted := sampleObject(t, sampleKey)
	wantCorrupt("renamed, with a new checksum", sampleName+"0", withChecksum(sampleName+"0", encrypted))
	encrypted[headerBytes-1]++
	wantCorrupt("another header, with a new checksum", sampleName, withChecksum(sampleName, encrypted))
	encrypted[len(magic)] = newestFormat + 1
	if _, _, err := decodeSample(sampleName, withChecksum(sampleName, encrypted)); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a newer format: %v", err)
	}
}

func FuzzObject(f *testing.F) {
	f.Add(sampleObject(f, nil))
	f.Add(sampleObject(f, sampleKey))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, _, err := decodeSample(sampleName, withChecksum(sampleName, data)); err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
			t.Fatalf("untyped error: %v", err)
		}
	})
}

func FuzzChanges(f *testing.F) {
	f.Add(encodeChanges(100, sampleChanges))
	f.Fuzz(func(t *testing.T, plain []byte) {
		changes, err := decodeChanges(sampleSegment, plain)
		if err != nil {
			return
		}
		at := sampleSegment.After + 1
		for _, c := range changes {
			if c.Version < at || c.Version > sampleSegment.To {
				t.Fatalf("version %d follows %d", c.Version, at)
			}
			at = c.Version
		}
		if again, err := decodeChanges(sampleSegment, encodeChanges(100, changes)); err != nil || !reflect.DeepEqual(again, changes) {
			t.Fatalf("%+v became %+v: %v", changes, again, err)
		}
	})
}

func FuzzManifest(f *testing.F) {
	seed, _ := json.Marshal(sampleManifest)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, plain []byte) {
		if m, err := decodeManifest("m", plain); err == nil && m.Streams[m.Shards].Shard != storage.NodeShard {
			t.Fatalf("accepted %+v", m)
		}
	})
}

func FuzzKeyring(f *testing.F) {
	const name = "0000abcd/keys/0000000000000100-0000000000000001"
	path := filepath.Join(f.TempDir(), "key")
	if err := cryptfs.NewKeyFile(path); err != nil {
		f.Fatal(err)
	}
	master, encoder := cryptfs.KeyFile(path), newEncoder()
	wrapped, err := cryptfs.Wrap(f.Context(), master, sampleKey)
	sealed, failed := seal(nil, sampleKey, []byte(`{"0":"AA==","1":"AA=="}`))
	if err != nil || failed != nil {
		f.Fatal(err, failed)
	}
	seed, _ := json.Marshal(keyringFile{Wrapped: wrapped, Sealed: sealed, Others: []cryptfs.SealedKey{{Node: "n2", Wrapped: wrapped}}})
	f.Add(seed)
	f.Fuzz(func(t *testing.T, plain []byte) {
		data, err := encodeObject(encoder, name, header{}, nil, plain)
		if err != nil {
			t.Fatal(err)
		}
		k := newKeyring(nil, master)
		if err := k.open(t.Context(), name, data); (err == nil) != (k.key(1) != nil) || k.key(0) != nil {
			t.Fatalf("keys %v: %v", k.keys, err)
		}
	})
}

func FuzzNames(f *testing.F) {
	b := Base{Name: "0000abcd" + basesDir + rangeName(5, 9)}
	for _, name := range []string{sampleName, b.Name, b.Part(3), keyringName("0000abcd", 4, 1), "README"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		var l Lineage
		if id, _ := lineageOf(name); l.add(base.ObjectInfo{Name: name}) && id == "" {
			t.Fatalf("%q has no lineage", name)
		}
		for _, in := range l.Describe().Intervals {
			if in.From > in.To {
				t.Fatalf("interval %+v", in)
			}
		}
	})
}
