package peer

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"net"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// everyFrame is one message with a frame of each kind.
func everyFrame() []byte {
	b := []byte{messageVersion}
	for _, f := range []frame{
		{kind: frameSettings, id: 16 << 20, size: 1024},
		{kind: frameRequest, id: 1, method: 7, timeout: 250 * time.Millisecond, body: []byte("body")},
		{kind: frameLongRequest, id: 300, method: 255, timeout: time.Hour, size: 100_000},
		{kind: frameData, id: 300, body: []byte("piece")},
		{kind: frameCancel, id: 300},
		{kind: frameResponse, id: 1, body: []byte("answer")},
		{kind: frameLongResponse, id: 4, size: 1 << 20},
		{kind: frameFailure, id: 5, body: base.AppendError(nil, base.ErrOverloaded)},
		{kind: framePanicked, id: 6, body: []byte("gone")},
		{kind: framePing, id: 9},
		{kind: framePong, id: 9},
		{kind: frameChannel, id: 1 << 63},
	} {
		b = f.append(b)
	}
	return b
}

func TestFramesGolden(t *testing.T) {
	want, err := os.ReadFile("testdata/frames.hex")
	if err != nil {
		t.Fatalf("%v; the bytes are %x", err, everyFrame())
	}
	if got := hex.EncodeToString(everyFrame()); got != strings.TrimSpace(string(want)) {
		t.Errorf("%s, want %s", got, want)
	}
	var got []frame
	if err := eachFrame(everyFrame(), func(f frame) error { got = append(got, f); return nil }); err != nil {
		t.Fatal(err)
	}
	if len(got) != int(frameChannel)-1 || got[1].timeout != 250*time.Millisecond || string(got[1].body) != "body" ||
		got[1].method != 7 || got[2].size != 100_000 || got[2].id != 300 || string(got[5].body) != "answer" {
		t.Errorf("%+v", got)
	}
}

func TestFramesRefuse(t *testing.T) {
	none := func(frame) error { return nil }
	for name, message := range map[string][]byte{
		"empty":              {},
		"other version":      {2},
		"unknown kind":       {1, 99, 1},
		"kind 0":             {1, 0, 1},
		"no id":              {1, framePing},
		"cut":                everyFrame()[:20],
		"body over limit":    append(wire.AppendUvarint([]byte{1, frameResponse, 1}, dataBytes+1), make([]byte, dataBytes+1)...),
		"length too long":    {1, frameResponse, 1, 5, 'x'},
		"timeout too long":   wire.AppendUvarint([]byte{1, frameRequest, 1, 1}, 1<<63),
		"number not minimal": {1, framePing, 0x80, 0},
	} {
		if err := eachFrame(message, none); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	mine := errors.New("mine")
	if err := eachFrame(everyFrame(), func(frame) error { return mine }); err != mine {
		t.Error(err)
	}
}

func FuzzFrames(f *testing.F) {
	f.Add(everyFrame())
	f.Add([]byte{messageVersion})
	f.Fuzz(func(t *testing.T, message []byte) {
		again := []byte{messageVersion}
		err := eachFrame(message, func(f frame) error { again = f.append(again); return nil })
		switch {
		case err != nil && !errors.Is(err, wire.ErrMalformed):
			t.Fatal(err)
		case err == nil && !bytes.Equal(message, again):
			t.Fatalf("%x -> %x", message, again)
		}
	})
}

func TestAssembly(t *testing.T) {
	r := testkit.Rand(t)
	whole := make([]byte, 1<<20+17)
	for i := range whole {
		whole[i] = byte(r.Uint32())
	}
	a := assembly{size: len(whole)}
	for rest := whole; len(rest) > 0; {
		n := min(1+r.IntN(dataBytes), len(rest))
		complete, err := a.add(rest[:n])
		rest = rest[n:]
		if err != nil || complete != (len(rest) == 0) {
			t.Fatal(complete, err)
		}
		if have := len(whole) - len(rest); cap(a.data) > max(2*have, growBytes)+4096 {
			t.Fatalf("%d bytes allocated for %d", cap(a.data), have)
		}
	}
	if !bytes.Equal(a.data, whole) {
		t.Error("pieces are not the whole")
	}
	for _, piece := range [][]byte{nil, []byte("x")} {
		if _, err := a.add(piece); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%q: %v", piece, err)
		}
	}
	for _, size := range []uint64{0, dataBytes, 1001 << 10, 1 << 63} {
		if _, err := newAssembly(size, 1000<<10); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("size %d: %v", size, err)
		}
	}
}

// TestSendQueue sends random requests through a queue, with some taken back, and
// puts together what comes out.
func TestSendQueue(t *testing.T) {
	r := testkit.Rand(t)
	q := newSendQueue(&sync.Mutex{})
	want, got := map[uint64][]byte{}, map[uint64][]byte{}
	parts := map[uint64]*assembly{}
	take := func() bool {
		message := q.take(nil)
		if len(message) > maxBatchBytes {
			t.Fatalf("message of %d bytes", len(message))
		}
		if len(message) == 0 {
			return false
		}
		if err := eachFrame(message, func(f frame) error { return collect(f, got, parts) }); err != nil {
			t.Fatal(err)
		}
		return true
	}
	for id := uint64(1); id < 3000; id++ {
		size := r.IntN(300)
		switch r.IntN(40) {
		case 0:
			size = dataBytes + 1 + r.IntN(5*dataBytes)
		case 1:
			size = dataBytes - r.IntN(2)
		}
		want[id] = bytes.Repeat([]byte{byte(id)}, size)
		q.pushLocked(frame{kind: frameRequest, id: id, method: 1, body: want[id]})
		if back := 1 + r.Uint64N(id); r.IntN(4) == 0 && want[back] != nil && !q.sentLocked(back) {
			q.withdrawLocked(back)
			delete(want, back)
		}
		for r.IntN(5) == 0 && take() {
		}
	}
	for take() {
	}
	if q.bytes != 0 || len(q.long) != 0 || len(want) != len(got) {
		t.Fatalf("%d bytes, %d long ones left; %d bodies, want %d", q.bytes, len(q.long), len(got), len(want))
	}
	for id, body := range want {
		if !bytes.Equal(got[id], body) {
			t.Errorf("body %d differs", id)
		}
	}
}

func collect(f frame, got map[uint64][]byte, parts map[uint64]*assembly) error {
	switch f.kind {
	case frameRequest:
		got[f.id] = bytes.Clone(f.body)
	case frameLongRequest:
		parts[f.id] = &assembly{size: int(f.size)}
	case frameData:
		complete, err := parts[f.id].add(f.body)
		if complete {
			got[f.id] = parts[f.id].data
		}
		return err
	}
	return nil
}

// TestHelloGolden: a stream of calls begins with these bytes.
func TestHelloGolden(t *testing.T) {
	const want = "0101000000000009" + "a3ca67fa" + "01" + "00000000000000ff"
	if got := hex.EncodeToString(hello(t, byte(roleCalls), appendHello(nil, 255))); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func FuzzHello(f *testing.F) {
	f.Add(appendHello(nil, 1))
	f.Add(make([]byte, helloBytes))
	f.Fuzz(func(t *testing.T, payload []byte) {
		token, err := decodeHello(payload)
		if err == nil && !bytes.Equal(appendHello(nil, token), payload) || err != nil && !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%x: %d, %v", payload, token, err)
		}
	})
}

// recordedNet is a network with a single connection, which records the written bytes.
type recordedNet struct {
	mux.Network
	net.Conn
	written []byte
}

func (n *recordedNet) Dial(context.Context, string, byte) (net.Conn, error) { return n, nil }

func (n *recordedNet) Write(b []byte) (int, error) {
	n.written = append(n.written, b...)
	return len(b), nil
}

func TestClusterTagGolden(t *testing.T) {
	below := new(recordedNet)
	n := ClusterNetwork{Network: below}
	n.SetCluster("cluster-1")
	if _, err := n.Dial(t.Context(), "", Kind); err != nil {
		t.Fatal(err)
	}
	testkit.Golden(t, "tag", below.written)
}

func sampleRelayed() []byte {
	return (&Relayed{From: "a", To: "b", Last: true, Method: 7, Body: []byte("request")}).Append(nil)
}

func TestRelayedGolden(t *testing.T) { testkit.Golden(t, "relayed_v1", sampleRelayed()) }

func FuzzRelayed(f *testing.F) {
	f.Add(sampleRelayed())
	f.Fuzz(func(t *testing.T, buf []byte) {
		q, err := DecodeRelayed(buf)
		if err != nil {
			if !errors.Is(err, base.ErrInvalid) {
				t.Errorf("untyped error %v", err)
			}
			return
		}
		if again, err := DecodeRelayed(q.Append(nil)); err != nil || !reflect.DeepEqual(again, q) {
			t.Errorf("%+v became %+v, %v", q, again, err)
		}
	})
}
