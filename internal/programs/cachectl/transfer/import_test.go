package transfer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/base/callopt"
)

// mapStore applies batches of at most 300 puts atomically. The primaries "denied" and "lost" fail their batch.
type mapStore map[string]string

func (s mapStore) MultiPut(_ context.Context, ops []client.Op, _ ...client.TxOption) ([]client.Result, error) {
	writes, err := callopt.DescribeOps(ops...)
	if err != nil {
		return nil, err
	}
	if len(writes) > 300 {
		return nil, client.ErrTooLarge
	}
	seen := map[string]bool{}
	for _, w := range writes {
		switch {
		case seen[w.Key.Primary]:
			return nil, errors.New("duplicate key")
		case w.Key.Primary == "denied":
			return nil, client.ErrPermission
		case w.Key.Primary == "lost":
			return nil, client.ErrIndeterminate
		}
		seen[w.Key.Primary] = true
	}
	for _, w := range writes {
		s[w.Key.Primary] = string(w.Value)
	}
	return nil, nil
}

func TestImportWritesAllRowsBeforeABadOne(t *testing.T) {
	var good strings.Builder
	for i := range 2500 {
		fmt.Fprintf(&good, "k%d,%d,\n", i%700, i)
	}
	for bad, want := range map[string]struct {
		rows int
		err  string
	}{
		"":                           {2500, "<nil>"},
		"denied,x,\n":                {2500, "line 2502: " + client.ErrPermission.Error()},
		",x,\n":                      {2500, "the primary of a key must not be empty"},
		"a,x,soon\n":                 {2500, "line 2502: expiry time"},
		"a,x,9999-12-31T00:00:00Z\n": {2500, "line 2502: the expiry time is after"},
		"lost,x,\n":                  {2250, "a batch of 251 rows may or may not have been written"},
	} {
		text := "primary,value,expires_at\n" + good.String() + bad
		if bad != "" && bad != "lost,x,\n" {
			text += strings.Repeat("after,x,\n", 3000)
		}
		store := mapStore{}
		counts, err := Import(t.Context(), store, ReadFile(strings.NewReader(text), FileOptions{}))
		if counts != (Counts{Rows: want.rows, Written: 700, Duplicates: want.rows - 700}) || !strings.Contains(fmt.Sprint(err), want.err) {
			t.Errorf("%q: %+v, error %v", bad, counts, err)
		}
		for i := want.rows - 700; i < want.rows; i++ {
			if got := store[fmt.Sprint("k", i%700)]; got != fmt.Sprint(i) || len(store) != 700 {
				t.Fatalf("%q: row %d is not the last of its key: %q, %d keys", bad, i, got, len(store))
			}
		}
	}
}

func TestImportSkipsExpiredRowsAndInternalKeys(t *testing.T) {
	const text = `primary,value,expires_at
live,old,2001-01-01T00:00:00Z
new,1,
new,2,2001-01-01T00:00:00Z
_lock/job,earlier holder,
_loader/new,not found,
_redisdb/server/script,1,
_redisdb/1/a,1,
` + "\x00table/r,1,\n"
	store := mapStore{"live": "1", "_lock/job": "holder"}
	counts, err := Import(t.Context(), store, ReadFile(strings.NewReader(text), FileOptions{}))
	want := mapStore{"live": "1", "_lock/job": "holder", "new": "1", "_redisdb/1/a": "1"}
	if err != nil || counts != (Counts{Rows: 8, Written: 2, Expired: 2, Internal: 4}) || !maps.Equal(store, want) {
		t.Errorf("%+v, stored %v, error %v", counts, store, err)
	}
}

func TestFullKeySetKnowsWhenItIsInexact(t *testing.T) {
	for keys, want := range map[string]bool{"abcd": false, "abcda": false, "cba": false, "abcc": true, "dcba": true} {
		s := newKeySet()
		s.room = 2
		for _, key := range keys {
			s.add(client.K(string(key), ""))
		}
		if s.inexact != want {
			t.Errorf("%s: inexact is %v", keys, s.inexact)
		}
	}
}

func TestRedisURL(t *testing.T) {
	for text, want := range map[string]RedisAddress{
		"redis://h":                   {host: "h:6379"},
		"redis://secret@h/":           {host: "h:6379", password: "secret"},
		"rediss://u:p%2Fw@[::1]:7/12": {host: "[::1]:7", user: "u", password: "p/w", db: 12, tls: true},
		"redis://u:12/34@h":           {},
		"redis://u:12#34@h":           {},
		"redis://u:12?34@h":           {},
		"redis://u:100%@h":            {},
		"redis://":                    {},
		"h:6379":                      {},
		"":                            {},
	} {
		if got, err := ParseRedisURL(text); got != want || (err == ErrRedisURL) != (want == RedisAddress{}) {
			t.Errorf("%q: %+v, error %v", text, got, err)
		}
	}
}
