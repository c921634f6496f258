package indexes

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func sampleRecord() *record {
	return &record{layout: unguardedLayout, name: "payments", salt: [saltBytes]byte{1, 2, 3, 15: 16}, indexes: []listedIndex{
		{name: "ref", id: indexID{'u', 7: 1}, unique: true, state: ready},
		{name: "due", id: indexID{'o', 7: 0xff}, state: building},
		{name: "old", id: indexID{'d'}, state: dropping},
	}}
}

// sampleGuardedRecord has the states and the flags that need guardedLayout.
func sampleGuardedRecord() *record {
	r := sampleRecord().edited(true)
	r.indexes = append(r.indexes,
		listedIndex{name: "iban", id: indexID{'s'}, unique: true, state: suspended},
		listedIndex{name: "card", id: indexID{'r'}, unique: true, state: building, rebuilt: true})
	return r
}

func sampleCheckpoint() checkpoint {
	return checkpoint{indexes: []indexID{{'u', 7: 1}}, after: base.K("payment/17", "row/a"), horizon: 1_800_000_000_000_000, progress: Progress{Rows: 300, Entries: 2, Added: 3, Removed: 4}}
}

// sampleTable has rows of text, which is also their unique value and their secondary in the ordered index.
func sampleTable(t testing.TB) *Table[string] {
	table, err := New(Schema[string]{
		Name:   "payments",
		Rows:   Rows{PrimaryPrefix: "payment/", SecondaryPrefix: "row/"},
		Decode: func(data []byte) (string, error) { return string(data), nil },
		Indexes: []Index[string]{
			{Name: "ref", Unique: true, Values: func(s string) []string { return []string{s} }},
			{Name: "due", Keys: func(s string) []base.Key { return []base.Key{base.K("open", s)} }},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func TestGoldenLayout(t *testing.T) {
	table, saved := sampleTable(t), sampleCheckpoint()
	testkit.Golden(t, "record_v1", sampleRecord().encode())
	testkit.Golden(t, "record_v2", sampleGuardedRecord().encode())
	testkit.Golden(t, "declaration_v1", declaration{unique: true, since: 1_800_000_000_000_000}.encode())
	testkit.Golden(t, "checkpoint_v1", checkpoints{saved}.encode())

	row := base.K("payment/17\x00", "row/\x01a")
	all, err := table.entriesOf(table.bind(sampleRecord(), nil).live, row, []byte("R\x0017"))
	if err != nil || len(all) != 2 {
		t.Fatalf("%v: %v", all, err)
	}
	writes := []base.Write{{Key: table.record}, {Key: table.checkpointKey(buildJob)}, {Key: table.checkpointKey(repairJob)}}
	for i := range all {
		w, err := table.putEntry(&all[i], row, 0)
		if err != nil {
			t.Fatal(err)
		}
		writes = append(writes, w)
	}
	testkit.Golden(t, "keys_v1", wire.AppendList(nil, writes, func(buf []byte, w base.Write) []byte {
		return wire.AppendBytes(wire.AppendString(wire.AppendString(buf, w.Key.Primary), w.Key.Secondary), w.Value)
	}))
	testkit.Golden(t, "cursor_v3", []byte(Position{group: strings.Repeat("g", groupBytes), secondary: all[0].key.Secondary}.Cursor()))
}

func sampleUpdateRecord() updateRecord {
	list, q := listID{1, 2, 3}, Query{index: "due", ranges: []base.Range{base.Primary("open")}}
	return updateRecord{list: list, query: hashQuery(list, &q), parts: 4, part: 2, offset: 7, progress: Progress{Entries: 1000, Rows: 519, Changed: 500}}
}

func TestGoldenJobs(t *testing.T) {
	table, record, other := sampleTable(t), sampleUpdateRecord(), sampleCheckpoint()
	other.indexes = []indexID{{9}}
	testkit.Golden(t, "checkpoints_v1", checkpoints{sampleCheckpoint(), other}.encode())
	testkit.Golden(t, "update_v1", record.encode())
	testkit.Golden(t, "part_v1", encodePart([]string{table.encodeRow(base.K("payment/17", "row/a"))}))
	testkit.Golden(t, "update_keys_v1", []byte(table.updateKey("job").String()+" "+table.partKey("job", record.list, 2).String()))
}

func FuzzUpdateRecord(f *testing.F) {
	record := sampleUpdateRecord()
	f.Add(record.encode())
	f.Add(encodePart([]string{base.Tuple("17") + "a"}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if record, err := decodeUpdateRecord(data); err == nil {
			if again, err := decodeUpdateRecord(record.encode()); err != nil || again != record {
				t.Errorf("%+v becomes %+v: %v", record, again, err)
			}
		}
		rows := Rows{PrimaryPrefix: "payment/"}
		if keys, err := rows.decodePart(data); err == nil && slices.ContainsFunc(keys, func(key base.Key) bool { return !rows.Has(key) }) {
			t.Errorf("a part has keys of other tables: %v", keys)
		}
	})
}

func TestUnknownVersionsAreRejected(t *testing.T) {
	encoded := sampleGuardedRecord().encode()
	encoded[0] = unguardedLayout
	if _, err := decodeRecord(encoded); !errors.Is(err, errMalformed) {
		t.Errorf("a record of the first layout with the states of the second: %v", err)
	}
	encoded[0] = guardedLayout + 1
	if _, err := decodeRecord(encoded); !errors.Is(err, base.ErrSchemaMismatch) || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("a newer record: %v", err)
	}
	saved := sampleCheckpoint()
	encoded = checkpoints{saved}.encode()
	encoded[0]++
	if got := decodeCheckpoints(encoded); got != nil {
		t.Errorf("a newer checkpoint: %+v", got)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(sampleRecord().encode())
	f.Add(sampleGuardedRecord().encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := decodeRecord(data)
		if err != nil {
			return
		}
		if again, err := decodeRecord(r.encode()); err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%+v becomes %+v: %v", r, again, err)
		}
		for _, index := range r.indexes {
			if index.state.public() == "" {
				t.Errorf("state %d has no name", index.state)
			}
		}
	})
}

func FuzzCheckpoint(f *testing.F) {
	saved := sampleCheckpoint()
	f.Add(checkpoints{saved}.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		c := decodeCheckpoints(data)
		if again := decodeCheckpoints(c.encode()); !bytes.Equal(again.encode(), c.encode()) {
			t.Errorf("%+v becomes %+v", c, again)
		}
	})
}

func FuzzDeclaration(f *testing.F) {
	f.Add(declaration{unique: true, since: 1}.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		d, ok := decodeDeclaration(data)
		if again, _ := decodeDeclaration(d.encode()); ok && again != d {
			t.Errorf("%+v becomes %+v", d, again)
		}
	})
}

// Package base decodes the row of an ordered entry by itself, to show it in place of the entry.
func TestEntriesAreRedactedToTheirRows(t *testing.T) {
	table, row := sampleTable(t), base.K("payment/17\x00", "row/\x01a")
	all, err := table.entriesOf(table.bind(sampleRecord(), nil).live, row, []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		want := row
		if e.index.Unique {
			want = e.key
		}
		if got := base.Redact(e.key); got != want {
			t.Errorf("%q is shown as %q", e.key, got)
		}
	}
}

// Whatever an entry holds, it names a row of its own table, and each row has one encoding.
func FuzzEntry(f *testing.F) {
	table := sampleTable(f)
	f.Add(base.Tuple("R17", "17\x00")+"a", []byte(nil))
	f.Add("", []byte(base.Tuple("17")+"a"))
	f.Fuzz(func(t *testing.T, secondary string, value []byte) {
		row, ok := table.rowOfEntry(base.Item{Key: base.K("entry", secondary), Value: value})
		if !ok {
			return
		}
		if secondary == "" {
			secondary = string(value)
		}
		if table.CheckKey(row) != nil || !strings.HasSuffix(secondary, table.encodeRow(row)) {
			t.Errorf("%q names %v", secondary, row)
		}
	})
}

// The permission check and this package must agree on the table that a key belongs to.
func FuzzRecordKey(f *testing.F) {
	f.Add(sampleTable(f).record.Primary)
	f.Add(Rows{PrimaryPrefix: "\x00\x01\xff"}.recordKey().Primary)
	f.Fuzz(func(t *testing.T, primary string) {
		key := base.K(primary, "")
		checked := base.RowPrefixOf(base.OneKey(key))
		if rows, ok := rowsOfRecord(key); ok && rows.PrimaryPrefix != checked {
			t.Errorf("the record of %v has the permissions of %q", rows, checked)
		}
	})
}

func FuzzCursor(f *testing.F) {
	f.Add(strings.Repeat("g", groupBytes) + base.Tuple("R17", "17"))
	f.Fuzz(func(t *testing.T, text string) {
		for _, cursor := range []string{text, base.EncodeIndexCursor(text)} {
			merged := len(text)%2 == 0
			p, err := parseCursor(cursor, merged)
			if err != nil && !errors.Is(err, base.ErrInvalid) {
				t.Errorf("%q: %v", cursor, err)
			}
			if again, _ := parseCursor(p.Cursor(), merged); again != p {
				t.Errorf("%+v becomes %+v", p, again)
			}
		}
	})
}
