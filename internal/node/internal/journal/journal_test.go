package journal

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/cryptfs"
)

func TestEventsAreBounded(t *testing.T) {
	var e Journal
	for i := range 2*MaxEvents + 7 {
		e.Add(base.ClusterEvent{Message: fmt.Sprint(i)})
	}
	got := e.Last(2 * MaxEvents)
	if len(got) != MaxEvents || got[0].Message != fmt.Sprint(2*MaxEvents+6) || len(e.Last(3)) != 3 || len(e.Last(-1)) != 0 {
		t.Errorf("%d events, the newest %v", len(got), got[0])
	}
	e.Add(base.ClusterEvent{Message: strings.Repeat("é", maxEventBytes)})
	if m := e.Last(1)[0].Message; len(m) > maxEventBytes+4 || !strings.HasSuffix(m, "é ...") {
		t.Errorf("%d bytes of text", len(m))
	}
}

// TestOriginIsTheEventBeforeTheFirstStart holds for any text, so it holds for the directories of every version.
func TestOriginIsTheEventBeforeTheFirstStart(t *testing.T) {
	var e Journal
	e.Add(base.ClusterEvent{Kind: KindNode, Message: "restored from nothing"})
	if got := e.Origin(); got != "" {
		t.Errorf("a new directory has the origin %q", got)
	}
	e.list = nil
	for i := range MaxEvents + 1 {
		e.Add(base.ClusterEvent{Kind: KindCall, Message: fmt.Sprint("call ", i)})
		if got := e.Origin(); got != "call 0" && (got != "" || i < MaxEvents-1) {
			t.Fatalf("after %d events, the origin is %q", i+1, got)
		}
	}
}

func FuzzEvents(f *testing.F) {
	f.Add(contents{Events: []base.ClusterEvent{{At: time.Unix(1, 0).UTC(), Node: "node", Kind: KindCall, By: "ann", Message: "drain b"}}}.encode())
	f.Fuzz(func(t *testing.T, buf []byte) {
		list, err := decode(buf)
		if err != nil {
			return
		}
		if again, err := decode(list.encode()); err != nil || len(again.Events) != len(list.Events) {
			t.Errorf("%d events of %d: %v", len(again.Events), len(list.Events), err)
		}
	})
}

// TestEventsFormat: what is on disks stays readable.
func TestEventsFormat(t *testing.T) {
	const golden = `{"version":1,"events":[{"at":"1970-01-01T00:00:01Z","node":"node","kind":"call","by":"ann","message":"drain b"}]}`
	event := base.ClusterEvent{At: time.Unix(1, 0).UTC(), Node: "node", Kind: KindCall, By: "ann", Message: "drain b"}
	if got := (contents{Events: []base.ClusterEvent{event}}).encode(); !strings.HasPrefix(string(got), golden+"\n") {
		t.Errorf("%s", got)
	}
	if list, err := decode(wire.AppendChecksum([]byte(golden))); err != nil || !slices.Equal(list.Events, []base.ClusterEvent{event}) {
		t.Errorf("%v, %v", list, err)
	}
}

func TestRangeDeletionsKeepOtherEvents(t *testing.T) {
	var e Journal
	e.Add(base.ClusterEvent{Kind: KindCall})
	for i := range 2 * MaxEvents {
		e.Add(base.ClusterEvent{Kind: KindDeleteRange, Message: fmt.Sprint(i)})
	}
	if got := e.Last(MaxEvents); len(got) != maxRangeEvents+1 || got[maxRangeEvents].Kind != KindCall || got[0].Message != fmt.Sprint(2*MaxEvents-1) {
		t.Errorf("%d events, the newest %v, the oldest %v", len(got), got[0], got[len(got)-1])
	}
}

func TestPeerKeysGolden(t *testing.T) {
	const golden = `{"version":1,"events":null,"peer_keys":{"last":{"b":{"public":"AQ==","wrapped":"Ag=="},"c":null},` +
		`"awaiting":[{"dir":"/monday","nodes":["b"]}]}}`
	want := PeerKeys{
		Last:     map[string]*cryptfs.Recipient{"b": {Public: []byte{1}, Wrapped: []byte{2}}, "c": nil},
		Awaiting: []AwaitingBackup{{Dir: "/monday", Nodes: []string{"b"}}},
	}
	file := contents{PeerKeys: want}.encode()
	if got, err := decode(file); err != nil || !strings.HasPrefix(string(file), golden) || !reflect.DeepEqual(got.PeerKeys, want) {
		t.Errorf("%s: %+v, %v", file, got, err)
	}
}

// memoryFiles implements Files.
type memoryFiles map[string][]byte

func (m memoryFiles) Load(name string, _ func([]byte) error) ([]byte, error) { return m[name], nil }

func (m memoryFiles) Save(name string, data []byte) error {
	m[name] = data
	return nil
}

// soundData implements Data.
type soundData struct{}

func (soundData) DamagedFile() string                   { return "" }
func (soundData) UnreadableFile() string                { return "" }
func (soundData) Recheck(context.Context, string) error { return nil }

func TestAlertsFromBeforeARestartAreResolved(t *testing.T) {
	var ended []string
	cfg := Config{Clock: time.Now, Files: memoryFiles{}, CanSave: func() bool { return true }, Data: soundData{}}
	before := New(cfg)
	before.NoteAlert(base.Alert{Name: "gone", Active: true})
	before.NoteAlert(base.Alert{Name: "again", Active: true})
	before.Save()

	cfg.OnAlert = func(a base.Alert) { ended = append(ended, fmt.Sprint(a.Name, " ", a.Active)) }
	after := New(cfg)
	if _, err := after.Load(); err != nil {
		t.Fatal(err)
	}
	after.ResolveEarlierAlerts(func() []base.Alert { return []base.Alert{{Name: "again", Active: true}} })
	if events := after.Last(MaxEvents); !slices.Equal(ended, []string{"gone false"}) || len(events) != 3 {
		t.Errorf("reported %q, with the events %v", ended, events)
	}
}
