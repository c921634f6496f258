package transfer

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/distributedcache/cache/examples/client"
)

func TestExportWritesAllRowsBeforeAFailure(t *testing.T) {
	const good = 2500
	var want strings.Builder
	want.WriteString("primary,secondary,value,expires_at\n")
	for i := range good {
		fmt.Fprintf(&want, "k%d,,v,\n", i)
	}
	for name, readErr := range map[string]error{"read error": client.ErrUnavailable, "binary value": nil} {
		var out strings.Builder
		written, err := Export(&out, func(yield func(client.Item, error) bool) {
			for i := 0; i < good && yield(client.Item{Key: client.K(fmt.Sprint("k", i), ""), Value: []byte("v")}, nil); i++ {
			}
			for yield(client.Item{Key: client.K("bad", ""), Value: []byte{0xff}}, readErr) {
			}
		}, ExportOptions{Format: CSV})
		if written != good || out.String() != want.String() || err == nil || readErr != nil && !errors.Is(err, readErr) {
			t.Errorf("%s: %d rows, %d bytes, error %v", name, written, out.Len(), err)
		}
	}
}

func TestExportStopsReadingWhenItCannotWrite(t *testing.T) {
	_, closed := io.Pipe()
	_ = closed.Close()
	read := 0
	written, err := Export(closed, func(yield func(client.Item, error) bool) {
		for read++; yield(client.Item{Key: client.K("k", ""), Value: make([]byte, 256)}, nil); read++ {
		}
	}, ExportOptions{})
	if written != 0 || !errors.Is(err, io.ErrClosedPipe) || read > 2*batchRows {
		t.Errorf("%d rows written, %d read, error %v", written, read, err)
	}
}

func TestExportLeavesOutInternalKeys(t *testing.T) {
	var items []client.Item
	for _, primary := range []string{"\x00table/r", "_loader/a", "_lock/job", "_locker", "_redisdb/1/a", "_redisdb/server/\xff"} {
		items = append(items, client.Item{Key: client.K(primary, "")})
	}
	got, err := export(ExportOptions{Format: CSV}, items...)
	if want := "primary,secondary,value,expires_at\n_locker,,,\n_redisdb/1/a,,,\n"; got != want || err != nil {
		t.Errorf("exported %q, error %v", got, err)
	}
}
