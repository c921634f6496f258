package kvfsm

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// oneValue is a source that has the same value at every key.
type oneValue struct {
	source
	value []byte
}

func (v oneValue) Value(storage.Kind, []byte) ([]byte, bool, error) { return v.value, true, nil }

// recordCodec has a sample of a record, and its decoder with the encoder behind it.
type recordCodec struct {
	sample []byte
	again  func([]byte) ([]byte, error)
}

func recordCodecs() map[string]recordCodec {
	watched := []WatchedRange{{Range: base.Range{Start: base.K("a", "b"), End: base.K("c", "")}, Since: 5, Until: 9}}
	return map[string]recordCodec{
		"watched": {appendWatched(nil, watched), func(buf []byte) ([]byte, error) {
			list, err := decodeWatched(buf)
			return appendWatched(nil, list), err
		}},
		"commit": {(&CommitRecord{At: 7, Shards: []base.ShardID{0, 700}}).append(nil), func(buf []byte) ([]byte, error) {
			d, err := decodeCommitRecord(base.RequestID{}, buf)
			if err != nil {
				return nil, err
			}
			return d.append(nil), nil
		}},
		"head": {head{index: 3, applied: 2, clock: 7}.append([]byte{headVersion}), func(buf []byte) ([]byte, error) {
			h, err := records{from: oneValue{value: buf}}.head()
			return h.append([]byte{headVersion}), err
		}},
		"owner": {appendGroupOwner(nil, 1026), func(buf []byte) ([]byte, error) {
			id, err := OwnerOf(oneValue{value: buf}, 0)
			return appendGroupOwner(nil, id), err
		}},
	}
}

func TestRecordsGolden(t *testing.T) {
	for name, c := range recordCodecs() {
		testkit.Golden(t, name+"_v1", c.sample)
		if again, err := c.again(c.sample); err != nil || !bytes.Equal(again, c.sample) {
			t.Errorf("%s: %x became %x, %v", name, c.sample, again, err)
		}
	}
}

func keysOnlySample() []WatchedRange {
	return []WatchedRange{{Range: base.Primary("a"), Since: 5, Until: 9}, {Range: base.Primary("b"), Since: 6, Until: 8, KeysOnly: true}}
}

func TestKeysOnlyGolden(t *testing.T) {
	buf := appendWatched(nil, keysOnlySample())
	testkit.Golden(t, "watched_v2", buf)
	if got, err := decodeWatched(buf); err != nil || !slices.Equal(got, keysOnlySample()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func previousSample() []WatchedRange {
	return append(keysOnlySample(), WatchedRange{Range: base.Primary("c"), Since: 7, Until: 9, Previous: true})
}

func TestWatchedWithPreviousGolden(t *testing.T) {
	buf := appendWatched(nil, previousSample())
	testkit.Golden(t, "watched_v3", buf)
	if got, err := decodeWatched(buf); err != nil || !slices.Equal(got, previousSample()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

// FuzzRecords reads any bytes as each record of a group or a shard but its state.
func FuzzRecords(f *testing.F) {
	codecs, slotKey := recordCodecs(), location{}.slotKey(1, 3)[1:]
	for _, c := range codecs {
		f.Add(slotKey, c.sample)
	}
	f.Add(slotKey, head{index: 3}.append(wire.AppendUint64(wire.AppendUint64([]byte{slotVersion}, 3), 1)))
	f.Add(slotKey, appendWatched(nil, keysOnlySample()))
	f.Add(slotKey, appendWatched(nil, previousSample()))
	keys := keysOfIndexes()[logentry.CallerRequests]
	f.Add(keys.entry(1), make([]byte, 8+len(base.RequestID{})))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		taken := func(err error) bool {
			if err != nil && !errors.Is(err, base.ErrCorrupt) {
				t.Fatalf("untyped error %v", err)
			}
			return err == nil
		}
		for name, c := range codecs {
			if again, err := c.again(value); taken(err) && !bytes.Equal(again, value) {
				t.Errorf("%s: %x became %x", name, value, again)
			}
		}
		if h, err := (origins{}).loadSlot(key, value); taken(err) && !bytes.Contains(value, h.append(nil)) {
			t.Errorf("slot %x has the head %+v", value, h)
		}
		r, err := keys.decode(key, value)
		if again := append(logentry.AppendVersion(nil, r.at), r.id[:]...); taken(err) && (!bytes.Equal(again, value) || !bytes.Equal(keys.entry(r.sequence), key)) {
			t.Errorf("%x, %x became %+v", key, value, r)
		}
	})
}

// goldenImage returns the copy of a group that has the shards 0 and 3, and in the latter the key "a".
func goldenImage(t testing.TB) []byte {
	t.Helper()
	text, err := os.ReadFile("testdata/image_v1.hex")
	if err != nil {
		t.Fatal(err)
	}
	image, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return image
}

func TestImageGolden(t *testing.T) {
	if testkit.Simulate(t, TestImageGolden) {
		return
	}
	from := newGroupBench(t, base.FirstGroup)
	from.must(0, regroupStep(logentry.StepTake, 0, 0, 3), logentry.StatusApplied)
	put := putInto("a")
	put.Request = base.RequestID{1}
	from.must(3, put, logentry.StatusApplied)
	snap, err := from.store.NewSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	var image bytes.Buffer
	if err := Export(t.Context(), snap, base.FirstGroup, &image); err != nil {
		t.Fatal(err)
	}
	if testkit.Simulated() { // a stream has the time at which it was written
		testkit.Golden(t, "image_v1", image.Bytes())
	}
	to := newGroupBench(t, base.FirstGroup)
	if err := errors.Join(to.g.Import(t.Context(), bytes.NewReader(goldenImage(t))), to.g.Load(0)); err != nil {
		t.Fatal(err)
	}
	if rec, err := to.store.Space(3).Get(base.K("a", "")); err != nil || string(rec.Value) != "a" || to.g.Index() != from.g.Index() {
		t.Errorf("%v at %d, %v", rec, to.g.Index(), err)
	}
}

// FuzzImage imports any bytes as the copy of a group. The streams of the shards have targets of their own.
func FuzzImage(f *testing.F) {
	store, err := storage.Open(storage.Config{Shards: 4})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = store.Close() })
	g, err := OpenGroup(store, base.FirstGroup)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(goldenImage(f))
	f.Fuzz(func(t *testing.T, image []byte) {
		if err := g.Import(t.Context(), bytes.NewReader(image)); err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
			t.Errorf("untyped error %v", err)
		}
		if err := Drop(store, base.FirstGroup); err != nil {
			t.Fatal(err)
		}
	})
}
