package strictjson

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
)

type batch struct {
	Ops []struct {
		Key   Key     `json:"key"`
		Value *string `json:"value"`
		List  [][]int `json:"list"`
	} `json:"ops"`
}

func TestErrorsHaveAPosition(t *testing.T) {
	for op, want := range map[string]string{
		`{"value": 5}`:                  "ops[1].value: expected a string, got number (line 3, column 11)",
		`{"value": null}`:               "ops[1].value: null is not allowed; omit the field (line 3, column 11)",
		`{"valeu": "x"}`:                `ops[1]: unknown field "valeu" (line 3, column 2)`,
		`{"Value": "x"}`:                `ops[1]: unknown field "Value" (line 3, column 2)`,
		`{"value": "é", "value": "y"}`:  `ops[1]: duplicate field "value" (line 3, column 16)`,
		`{"value": "x",}`:               "ops[1]: invalid character '}' looking for beginning of object key string (line 3, column 15)",
		`{"value": "a\qb"}`:             "(line 3, column 14)",
		`{"value": "\ud800"}`:           "invalid Unicode; send binary values as base64 (line 3, column 12)",
		"{\"value\": \"\xff\"}":         "invalid Unicode; send binary values as base64 (line 3, column 12)",
		`{"key": "nocolon"}`:            `ops[1].key: key "nocolon"`,
		`{"key": {"primery": "a"}}`:     "ops[1].key: expected {",
		`{"list": [[1], [2, "three"]]}`: "ops[1].list[1][1]: expected an integer, got string (line 3, column 20)",
		`7`:                             "ops[1]: expected an object, got number (line 3, column 1)",
		`{}]} {`:                        "unexpected data after the object (line 3, column 6)",
	} {
		err := Decode([]byte("{\"ops\": [\n{\"value\": \"v\"},\n"+op+"\n]}"), new(batch))
		if !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s:\n got  %v\n want %s", op, err, want)
		}
	}
	if err := Decode([]byte("{\"ops\": [\n{"), new(batch)); err == nil || !strings.Contains(err.Error(), "unexpected end of JSON (line 2") {
		t.Errorf("truncated input: %v", err)
	}
}

func TestLongList(t *testing.T) {
	for body, want := range map[string]string{
		`{"a":[1,2],"b":[1,2],"c":"[,,,]\",,"}`:     "<nil>",
		`{"a":[{"x":1,"y":2,"z":3},{}],"b":[]}`:     "<nil>",
		`{"a":[1,2],"b":[{"x":1},{"x":2},{"x":3}]}`: "b has 3 entries",
		`{"a":[{"inner":["","","",""]}]}`:           "inner has 4 entries",
	} {
		if err := DecodeLimited([]byte(body), new(any), 2); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", body, err, want)
		}
	}
}

func BenchmarkDecode(b *testing.B) {
	const op = `{"key":{"primary":"account-4711","secondary":"balance"},"value":"0123456789abcdef0123456789abcdef"}`
	body := []byte(`{"ops":[` + strings.Repeat(op+",", 99) + op + `]}`)
	b.SetBytes(int64(len(body)))
	for b.Loop() {
		if err := Decode(body, new(batch)); err != nil {
			b.Fatal(err)
		}
	}
}
