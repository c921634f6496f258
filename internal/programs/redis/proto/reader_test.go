package proto

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"testing"
	"testing/iotest"
)

const testLimit = 4096

// parseAll returns the commands of src, followed by the error that ended it.
func parseAll(t *testing.T, src io.Reader) (results []string) {
	r := Reader{Limit: testLimit}
	for {
		args, err := r.Next()
		if args != nil {
			results = append(results, fmt.Sprintf("%q", args))
			continue
		}
		if r.Release(); err == nil {
			err = r.Fill(src)
		}
		if r.Size() > 2*RetainedBuffer {
			t.Fatalf("the buffer grew to %d bytes", r.Size())
		}
		if _, malformed := errors.AsType[ProtocolError](err); malformed || err == io.EOF {
			return append(results, err.Error())
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

const sample = "*2\r\n$3\r\nGET\r\n$0\r\n\r\n*0\r\n*-1\r\n\r\nset \"a\\x00\\n\\\"\" 'it\\'s \\n' x\"y z\"\n*1\r\n$4\r\n\r\n\r\n\r\n*1\r\n$5\r\nha"

func TestReader(t *testing.T) {
	want := []string{`["GET" ""]`, `["set" "a\x00\n\"" "it's \\n" "xy z"]`, `["\r\n\r\n"]`, "EOF"}
	if got := parseAll(t, bytes.NewReader([]byte(sample))); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The result must not depend on how the input is split into reads.
func FuzzReader(f *testing.F) {
	for _, seed := range []string{sample, "*1\r\n$99999\r\n", "*1\r\n$1\r\nab\r\n", "'a'b\n", "*\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		whole, split := parseAll(t, bytes.NewReader(data)), parseAll(t, iotest.OneByteReader(bytes.NewReader(data)))
		if !slices.Equal(whole, split) {
			t.Errorf("at once: %v\nbyte by byte: %v", whole, split)
		}
		want, err := strconv.ParseInt(string(data), 10, 64)
		canonical := err == nil && strconv.FormatInt(want, 10) == string(data)
		if got, ok := ParseInt(data); ok != canonical || ok && got != want {
			t.Errorf("ParseInt(%q) = %d, %v", data, got, ok)
		}
	})
}

func TestEncoding(t *testing.T) {
	v := Array(Null(), NullArray(), Error("ERR a\r\n+OK"), Int(-1), Bulk(nil), Map(String("k"), OK()), Push(), Value{Kind: KindVerbatim, Text: "v"})
	for resp3, want := range map[bool]string{
		false: "*8\r\n$-1\r\n*-1\r\n-ERR a  +OK\r\n:-1\r\n$0\r\n\r\n*2\r\n$1\r\nk\r\n+OK\r\n*0\r\n$1\r\nv\r\n",
		true:  "*8\r\n_\r\n_\r\n-ERR a  +OK\r\n:-1\r\n$0\r\n\r\n%1\r\n$1\r\nk\r\n+OK\r\n>0\r\n=5\r\ntxt:v\r\n",
	} {
		if got := string(v.Append(nil, resp3)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
