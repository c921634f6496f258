package gossip

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/distributedcache/cache/internal/base/wire"
)

func sampleAnnouncement() announcement {
	return announcement{
		cluster: clusterHash("cluster-1"), protocolMin: 1, protocolMax: 3, id: "node-1",
		Meta: Meta{CatalogEpoch: 1753000000000000, RefusesToLead: true},
	}
}

// TestGolden: nodes of different versions understand one another.
func TestGolden(t *testing.T) {
	a, withdrawn := sampleAnnouncement(), sampleAnnouncement()
	withdrawn.Withdrawn = true
	for file, got := range map[string][]byte{
		"meta_v1_withdrawn.hex": withdrawn.append(nil),
		"meta_v1_reserved.hex":  a.append(nil),
		"hello_packets_v1.hex":  hello{kind: frameHelloPackets, from: "node-1.example:7000"}.frame(),
		"hello_stream_v1.hex":   hello{kind: frameHelloStream}.frame(),
		"clock_v1.hex":          appendClock(nil, time.UnixMicro(1753000000000001)),
		"name_v1.hex":           []byte(name{id: "node-1", boot: 42, addr: "node-1.example:7000"}.String() + " " + joinTarget("node-1.example:7000")),
	} {
		file = filepath.Join("testdata", file)
		want, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is missing: %x", file, got)
			continue
		}
		if err != nil || strings.TrimSpace(string(want)) != hex.EncodeToString(got) {
			t.Errorf("%s: %v: %x", file, err, got)
		}
	}
}

func TestMetaRoundTrip(t *testing.T) {
	a := sampleAnnouncement()
	a.id, a.Calls, a.Lacking, a.Withdrawn = strings.Repeat("n", maxNodeIDBytes), 11, 7, true
	buf := a.append(nil)
	if len(buf) > memberlist.MetaMaxSize {
		t.Fatalf("%d bytes", len(buf))
	}
	if got, err := decodeAnnouncement(buf); err != nil || got != a {
		t.Fatalf("%+v, %v", got, err)
	}
	for name, bad := range map[string][]byte{
		"empty": nil, "version": append([]byte{9}, buf[1:]...), "truncated": buf[:len(buf)-1], "longer": append(bytes.Clone(buf), 0),
		"flags": append(append(bytes.Clone(buf[:21]), 0xff), buf[22:]...),
	} {
		if got, err := decodeAnnouncement(bad); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func FuzzMeta(f *testing.F) {
	a := sampleAnnouncement()
	f.Add(a.append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		a, err := decodeAnnouncement(data)
		if err != nil {
			if !errors.Is(err, wire.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		if again, err := decodeAnnouncement(a.append(nil)); err != nil || again != a {
			t.Fatalf("%+v became %+v, %v", a, again, err)
		}
	})
}

func TestNames(t *testing.T) {
	for _, n := range []name{
		{"node-1", 1, "10.0.0.1:7000"}, {"a", 0, "b"}, {"x@y/z-7", math.MaxUint64, "[::1]:7000"}, {strings.Repeat("n", maxNodeIDBytes), 5, strings.Repeat("a", maxAddressBytes)},
	} {
		if got, ok := parseName(n.String()); !ok || got != n {
			t.Errorf("%+v became %+v, %v", n, got, ok)
		}
	}
	for _, s := range []string{"", "a", "a-1", "a@b", "-1@b", "a-@b", "a-+1@b", "a-1@", "a-1@b c", "a-1@b/c", recorderName, "a-18446744073709551616@b"} {
		if n, ok := parseName(s); ok {
			t.Errorf("%q is %+v", s, n)
		}
	}
}

func FuzzName(f *testing.F) {
	f.Add("node-1-42@node-1.example:7000")
	f.Fuzz(func(t *testing.T, s string) {
		n, ok := parseName(s)
		if again, _ := parseName(n.String()); ok && again != n {
			t.Fatalf("%q became %+v and %+v", s, n, again)
		}
	})
}

// FuzzHello reads any bytes as the beginning of a connection and the packets
// after it.
func FuzzHello(f *testing.F) {
	f.Add(hello{kind: frameHelloPackets, from: "a:1"}.frame())
	f.Add(hello{kind: frameHelloStream}.frame())
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		h, err := readHello(r)
		if err != nil {
			if !errors.Is(err, wire.ErrMalformed) && err != io.EOF && !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatal(err)
			}
			return
		}
		if again := h.frame(); !bytes.Equal(again, data[:len(data)-r.Len()]) {
			t.Fatalf("%x became %x", data, again)
		}
	})
}

func FuzzClock(f *testing.F) {
	f.Add(appendClock(nil, time.UnixMicro(1753000000000001)))
	f.Fuzz(func(t *testing.T, buf []byte) {
		if at, ok := decodeClock(buf); ok && !bytes.Equal(appendClock(nil, at), buf) {
			t.Fatalf("%x became %v", buf, at)
		}
	})
}
