package changes

import (
	"reflect"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func sampleQuery() *query {
	return &query{
		kind: askChanges, shards: []base.ShardID{3, 700}, rng: base.Primary("config"),
		after: base.Position{Version: 1700000000000000, Key: base.K("config", "a")}, to: 1700000000000009, wait: 2 * time.Second, keysOnly: true,
	}
}

func sampleAnswer() *answer {
	put := func(value []byte) storage.Record {
		return storage.Record{Version: 5, ExpiresAt: 1700000001000000, Value: value}
	}
	return &answer{
		clock: 9, reached: base.Position{Version: 8, Key: base.K("k", "2")}, more: true, changes: []storage.Change{
			{Kind: base.EventPut, Version: 5, Key: base.K("a", "1"), Record: put([]byte("v"))},
			{Kind: base.EventPut, Version: 5, Key: base.K("a", "2"), Record: put([]byte{})},
			{Kind: base.EventPut, Version: 5, Key: base.K("a", "3"), Record: put(nil)},
			{Kind: base.EventDelete, Version: 6, Key: base.K("b", "")},
			{Kind: base.EventExpire, Version: 7, Key: base.K("c\x00", "\xff")},
			{Kind: base.EventDeleteRange, Version: 8, Key: base.K("d", ""), End: base.K("d\x00", "")},
		},
	}
}

func TestGolden(t *testing.T) {
	buf := sampleQuery().append(nil)
	testkit.Golden(t, "query_v1", buf)
	if got, err := decodeQuery(buf); err != nil || !reflect.DeepEqual(got, sampleQuery()) {
		t.Errorf("%+v, %v", got, err)
	}
	buf = sampleAnswer().append(nil)
	testkit.Golden(t, "answer_v1", buf)
	if got, err := decodeAnswer(buf); err != nil || !reflect.DeepEqual(got, sampleAnswer()) {
		t.Errorf("%+v, %v", got, err)
	}
}

func sampleAnswerWithPrevious() *answer {
	previous := &storage.Record{Version: 4, ExpiresAt: 1700000001000000, Value: []byte("old")}
	return &answer{
		clock: 9, reached: base.Position{Version: 6}, changes: []storage.Change{
			{Kind: base.EventPut, Version: 5, Key: base.K("a", "1"), Record: storage.Record{Version: 5, Value: []byte("v")}, Previous: previous},
			{Kind: base.EventDelete, Version: 6, Key: base.K("b", ""), Previous: previous},
		},
	}
}

func TestPreviousGolden(t *testing.T) {
	want := &query{kind: askChanges, shards: []base.ShardID{3}, rng: base.Primary("config"), to: 9, previous: true}
	buf := want.append(nil)
	testkit.Golden(t, "query_previous", buf)
	if got, err := decodeQuery(buf); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	buf = sampleAnswerWithPrevious().append(nil)
	testkit.Golden(t, "answer_previous", buf)
	if got, err := decodeAnswer(buf); err != nil || !reflect.DeepEqual(got, sampleAnswerWithPrevious()) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestMarkQueriesGolden(t *testing.T) {
	for name, kind := range map[string]queryKind{"query_mark": askMark, "query_puts": askPuts} {
		want := &query{kind: kind, shards: []base.ShardID{3}, rng: base.Primary("due"), after: base.Position{Version: 7}}
		testkit.Golden(t, name, want.append(nil))
		if got, err := decodeQuery(want.append(nil)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func samplePutsOf() *query {
	return &query{kind: askPutsOf, shards: []base.ShardID{3}, after: base.Position{Version: 7}, primaries: []string{"due", "job:\x00\xff"}}
}

func TestPutsOfGolden(t *testing.T) {
	buf := samplePutsOf().append(nil)
	testkit.Golden(t, "query_puts_of", buf)
	if got, err := decodeQuery(buf); err != nil || !reflect.DeepEqual(got, samplePutsOf()) {
		t.Errorf("%+v, %v", got, err)
	}
}

// FuzzWatchMessages: any bytes are refused, or come out again as they were.
func FuzzWatchMessages(f *testing.F) {
	f.Add(sampleQuery().append(nil))
	f.Add(samplePutsOf().append(nil))
	f.Add(sampleAnswer().append(nil))
	f.Add(sampleAnswerWithPrevious().append(nil))
	f.Fuzz(func(t *testing.T, buf []byte) {
		if q, err := decodeQuery(buf); err == nil {
			if again, err := decodeQuery(q.append(nil)); err != nil || !reflect.DeepEqual(again, q) {
				t.Errorf("%+v, %v", again, err)
			}
		}
		if a, err := decodeAnswer(buf); err == nil {
			if again, err := decodeAnswer(a.append(nil)); err != nil || !reflect.DeepEqual(again, a) {
				t.Errorf("%+v, %v", again, err)
			}
		}
	})
}
