package archiver

import (
	"testing"

	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestGoldenArchiveFile(t *testing.T) {
	want := savedPosition{Version: positionFileVersion, Position: Position{Lineage: "0000002a", Archived: 9, Base: 7, Enabled: 5}, Dir: "/a"}
	testkit.Golden(t, "archive-v1", encodeSavedPosition(want))
	if got, err := decodeSavedPosition(encodeSavedPosition(want)); err != nil || got != want {
		t.Errorf("%+v: %v", got, err)
	}
}

func FuzzArchiveFile(f *testing.F) {
	f.Add([]byte(`{"version":1,"lineage":"0000002a","archived":9}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		saved, err := decodeSavedPosition(wire.AppendChecksum(body[:len(body):len(body)]))
		if err != nil {
			return
		}
		if again, err := decodeSavedPosition(encodeSavedPosition(saved)); err != nil || again != saved {
			t.Fatalf("%+v became %+v: %v", saved, again, err)
		}
	})
}
