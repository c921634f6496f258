package gossip

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// TestMembersPreferLivingStart: of several starts of a node the latest that lives counts, also
// if an earlier one had a clock that was ahead.
func TestMembersPreferLivingStart(t *testing.T) {
	node := func(id string, boot uint64, addr string, state memberlist.NodeStateType) nodeState {
		a := announcement{id: id}
		return nodeState{Name: name{id, boot, addr}.String(), Meta: a.append(nil), State: state}
	}
	const alive, suspect, dead, left = memberlist.StateAlive, memberlist.StateSuspect, memberlist.StateDead, memberlist.StateLeft
	a := node("a", 1, "x", alive)
	for _, c := range []struct {
		want  string
		nodes []nodeState
	}{
		{"a-1@x", []nodeState{a, {Name: "nonsense"}, {Name: "b-1@y"}}},
		{"a-1@x b-1@y", []nodeState{node("b", 1, "y", alive), a}},
		{"a-1@x b-1@y?", []nodeState{a, node("b", 1, "y", suspect)}},
		{"a-1@x", []nodeState{a, node("b", 1, "y", dead), node("c", 1, "y", left)}},
		{"a-1@x b-2@z", []nodeState{a, node("b", 1, "y", alive), node("b", 2, "z", alive)}},
		{"a-1@x b-1@y", []nodeState{a, node("b", 1, "y", alive), node("b", 2, "z", suspect)}},
		{"a-1@x b-50@y", []nodeState{a, node("b", 100, "y", dead), node("b", 50, "y", alive)}},
		{"a-1@x b-1@z", []nodeState{a, node("b", 1, "z", alive), node("b", 1, "y", alive)}},
	} {
		for range 2 {
			var got []string
			for _, m := range membersOf(c.nodes) {
				s := fmt.Sprintf("%s-%d@%s", m.ID, m.boot, m.Addr)
				if m.Suspect {
					s += "?"
				}
				got = append(got, s)
			}
			if s := strings.Join(got, " "); s != c.want {
				t.Errorf("got %s, want %s", s, c.want)
			}
			slices.Reverse(c.nodes)
		}
	}
}

func TestLog(t *testing.T) {
	var out bytes.Buffer
	w := logWriter{logger: slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))}
	write := func(line string) {
		if n, err := w.Write([]byte(line)); n != len(line) || err != nil {
			t.Error(n, err)
		}
	}
	write("2026/01/02 03:04:05 [ERR] memberlist: one\n")
	write("2026/01/02 03:04:05 [DEBUG] memberlist: two\n")
	w.closed.Store(true)
	write("2026/01/02 03:04:05 [WARN] memberlist: three\n")
	if s := out.String(); !strings.Contains(s, `level=DEBUG msg="memberlist: one"`) || strings.Contains(s, "two") || strings.Contains(s, "three") {
		t.Error(s)
	}
}

func TestClocks(t *testing.T) {
	now := time.Unix(1000, 0)
	o := measure(now.Add(3*time.Second), now.Add(50*time.Millisecond), 100*time.Millisecond)
	if o.Offset != 3*time.Second || o.Uncertainty != 50*time.Millisecond {
		t.Errorf("%+v", o)
	}
	at := func(seconds, offset, uncertainty int) Offset {
		return Offset{Offset: time.Duration(offset) * time.Millisecond, Uncertainty: time.Duration(uncertainty) * time.Millisecond, At: now.Add(time.Duration(seconds) * time.Second)}
	}
	for name, c := range map[string]struct {
		older, newer Offset
		keep         bool
	}{
		"more certain":         {at(0, 10, 5), at(1, 12, 3), false},
		"less certain":         {at(0, 10, 5), at(1, 12, 30), true},
		"less certain, later":  {at(0, 10, 5), at(60, 12, 30), false},
		"the clock has jumped": {at(0, 10, 5), at(1, 5000, 30), false},
		"our clock went back":  {at(9, 10, 5), at(1, 12, 30), false},
	} {
		if got := better(c.older, c.newer); (got == c.older) != c.keep {
			t.Errorf("%s: %+v", name, got)
		}
	}
	c := &clocks{now: func() time.Time { return now }, offsets: map[string]Offset{}}
	c.add("a", time.Millisecond, nil)
	c.add("a", time.Millisecond, []byte{2, 0, 0, 0, 0, 0, 0, 0, 0})
	if len(c.all()) != 0 {
		t.Error("an answer that says nothing was measured")
	}
	c.add("a", time.Millisecond, appendClock(nil, now))
	now = now.Add(2 * offsetMaxAge)
	c.add("b", time.Millisecond, appendClock(nil, now))
	if all := c.all(); len(all) != 1 || all["b"].At != now {
		t.Errorf("%v", all)
	}
	now = now.Add(time.Minute)
	c.add("b", 50*time.Millisecond, appendClock(nil, now))
	if fastest := c.all()["b"].Fastest; fastest != time.Millisecond {
		t.Errorf("a slow ping changed the distance to %v", fastest)
	}
}
