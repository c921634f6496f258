package storage

import (
	"bytes"
	"errors"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage/internal/keyenc"
)

func sampleChanges() map[string]*Change {
	key := base.K("a\x00", "b")
	previous := &Record{Version: 5, ExpiresAt: 8, Value: []byte("old")}
	return map[string]*Change{
		"put_key":      {Kind: ChangePutKey, Version: 7, Key: base.K("a", "b")},
		"put":          {Kind: base.EventPut, Version: 7, Key: key, Record: Record{Version: 7, ExpiresAt: 9, Value: []byte("v")}},
		"delete":       {Kind: base.EventDelete, Version: 7, Key: key},
		"expire":       {Kind: base.EventExpire, Version: 7, Key: key},
		"delete_range": {Kind: base.EventDeleteRange, Version: 7, Key: key, End: base.K("c", "")},

		"put_new":         {Kind: base.EventPut, Version: 7, Key: key, Record: Record{Version: 7, Value: []byte("v")}, Previous: &Record{}},
		"put_previous":    {Kind: base.EventPut, Version: 7, Key: key, Record: Record{Version: 7, Value: []byte("v")}, Previous: previous},
		"delete_previous": {Kind: base.EventDelete, Version: 7, Key: key, Previous: previous},
	}
}

// storedChange returns the entry that PutChange writes.
func storedChange(t testing.TB, s *Store, c *Change) (key, value []byte) {
	t.Helper()
	b := s.NewBatch()
	defer b.Release()
	b.PutChange(1, c)
	r := b.b.Reader()
	_, key, value, ok, err := r.Next()
	if !ok {
		t.Fatalf("the batch is empty: %v", err)
	}
	return bytes.Clone(key), bytes.Clone(value)
}

func TestChangeGolden(t *testing.T) {
	s := openMem(t)
	for name, c := range sampleChanges() {
		key, value := storedChange(t, s, c)
		testkit.Golden(t, "change_v1_"+name, append(key, value...))
	}
}

func TestExpiryEntryGolden(t *testing.T) {
	b := openMem(t).NewBatch()
	defer b.Release()
	b.Put(1, base.K("a", "b"), Record{Version: 7, ExpiresAt: 9})
	r := b.b.Reader()
	_, _, _, _, _ = r.Next() // the record
	_, key, value, _, _ := r.Next()
	testkit.Golden(t, "expiry_v1", append(bytes.Clone(key), value...))
}

func FuzzChange(f *testing.F) {
	s, err := Open(Config{})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = s.Close() })
	for _, c := range sampleChanges() {
		key, value := storedChange(f, s, c)
		f.Add(key, value)
	}
	f.Add(keyenc.AppendExpiryKey(nil, 1, 9, base.K("a", "")), []byte{7: 7})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if _, err := checkEntry(key, value); err != nil && !errors.Is(err, base.ErrCorrupt) { // of any space, so expiry entries too
			t.Errorf("untyped error %v", err)
		}
		c := Change{Version: 7, Key: base.K("a", "")}
		if err := c.decode(value, false, true); err != nil {
			if !errors.Is(err, base.ErrCorrupt) {
				t.Errorf("untyped error %v", err)
			}
			return
		}
		if _, again := storedChange(t, s, &c); !bytes.Equal(again, value) {
			t.Errorf("%x became %x", value, again)
		}
	})
}

// A page of a narrow range ends when it has passed over enough other changes, between two versions.
func TestChangesOfOtherRangesEndAPage(t *testing.T) {
	s := openMem(t)
	b := s.NewBatch()
	defer b.Release()
	for v := base.Version(1); v <= 10; v++ {
		for _, secondary := range []string{"a", "b", "c"} {
			b.PutChange(1, &Change{Kind: base.EventDelete, Version: v, Key: base.K("busy", secondary)})
		}
	}
	b.PutChange(1, &Change{Kind: base.EventDelete, Version: 10, Key: base.K("quiet", "")})
	if err := s.db.Apply(b.b, nil); err != nil {
		t.Fatal(err)
	}
	req := ChangeRequest{Shard: 1, To: 10, Range: base.Primary("quiet"), MaxSkipped: 4}
	for want := base.Version(2); want <= 10; want += 2 {
		list, reached, err := s.Changes(nil, req)
		if err != nil || reached != (base.Position{Version: want}) || (len(list) == 1) != (want == 10) {
			t.Fatalf("behind %v: %v up to %v, %v", req.After, list, reached, err)
		}
		req.After = reached
	}
}
