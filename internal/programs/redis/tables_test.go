package redis

import (
	"strings"
	"testing"

	"github.com/distributedcache/cache"
)

func TestRedisCannotReachIndexes(t *testing.T) {
	s, stored := start(t, Options{AllowFlush: true}), cache.PrimaryPrefix(cache.TablePrefix)
	byText := cache.UniqueIndex[[]byte]{Name: "text", Values: func(b []byte) []string { return []string{string(b)} }}
	table, err := cache.NewIndexedTable(s.cache, cache.Schema[[]byte]{
		Name: "rows", PrimaryPrefix: "row/", Codec: cache.Raw(), Indexes: []cache.Index[[]byte]{byText},
	})
	must(t, err)
	put := func(key string) {
		_, err := table.Put(t.Context(), cache.K(key, ""), []byte(key))
		must(t, err)
	}
	put("row/1")
	put("row/2")
	c, subscriber := s.dial(), s.dial()
	c.run(`
		KEYS * => ["row/1" "row/2"]
		SCAN 0 => ["0" ["row/1" "row/2"]]
		DBSIZE => 2`)
	c.check("KEYS", c.call("KEYS", cache.TablePrefix+"*"), "[]")
	for item, err := range s.cache.RangeScan(t.Context(), stored) {
		must(t, err)
		for _, args := range [][]string{{"SET", item.Key.Primary, "x"}, {"DEL", item.Key.Primary}, {"DC.SCAN", stored.Start.Primary, "", stored.End.Primary, ""}} {
			if reply := c.call(args...); !strings.Contains(reply, "reserved") {
				t.Errorf("%s: %s", args[0], reply)
			}
		}
	}

	subscriber.run(`SUBSCRIBE __keyevent@0__:del => ["subscribe" "__keyevent@0__:del" 1]`)
	for _, key := range []string{"row/1", "row/2"} {
		_, err = table.Delete(t.Context(), cache.K(key, ""))
		must(t, err)
		subscriber.expect(`["message" "__keyevent@0__:del" "` + key + `"]`)
	}
	put("row/3")
	c.run("FLUSHALL => +OK")
	if n, err := s.cache.Count(t.Context(), stored); n != 2 || err != nil {
		t.Errorf("a flush leaves %d keys of the table, want its record and an entry: %v", n, err)
	}
}

// The server commits the commands of a pipeline together, but only the one that stores a row may fail.
func TestRedisCannotStoreRows(t *testing.T) {
	s := start(t, Options{})
	byText := cache.UniqueIndex[[]byte]{Name: "text", Values: func(b []byte) []string { return []string{string(b)} }}
	table, err := cache.NewIndexedTable(s.cache, cache.Schema[[]byte]{
		Name: "rows", PrimaryPrefix: "row/", Codec: cache.Raw(), Indexes: []cache.Index[[]byte]{byText},
	})
	must(t, err)
	_, err = table.Put(t.Context(), cache.K("row/1", ""), []byte("1"))
	must(t, err)
	c := s.dial()
	c.pipeline(`
		SET before 1 => +OK
		SET row/1 2 => -ERR...table "rows"...
		INCR before => 2
		INCR row/1 => -ERR...table "rows"...
		EXPIRE row/1 60 => -ERR...table "rows"...
		RENAME before row/2 => -ERR...table "rows"...
		MSET after 1 row/2 2 => -ERR...table "rows"...
		MGET before after row/1 => ["2" nil "1"]
		DEL row/1 => 1`)
}
