package slowness

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// watched is a judge that gets a round each second.
type watched struct {
	judge
	now time.Time
}

func newWatched() *watched { return &watched{now: time.Unix(0, 0)} }

func (w *watched) repeat(times int, r round) {
	r.probes[0].peer, r.probes[1].peer = "a", "b"
	for range times {
		w.now = w.now.Add(time.Second)
		r.at = w.now
		w.observe(r)
	}
}

func roundOf(a, b probe, sync time.Duration) round {
	return round{probes: [2]probe{a, b}, sync: sync}
}

func prompt(s score) probe { return probe{answered: true, echoed: true, score: s} }
func late(s score) probe   { return probe{answered: true, took: lateAnswer, score: s} }
func lossy(s score) probe  { return probe{answered: true, lost: true, score: s} }

func TestVerdicts(t *testing.T) {
	good, bad, silent := score{network: seldomLate, disk: seldomLate}, score{network: 3, disk: 3, pauses: 3, lost: 1}, probe{}
	for _, c := range []struct {
		name  string
		round round
		after int
		cause cause // "" = never slow
	}{
		{"its network", roundOf(late(good), late(good), 0), oftenLate, causeNetwork},
		{"its disk", roundOf(prompt(good), prompt(good), lateSync), oftenLate, causeDisk},
		{"its MTU", roundOf(lossy(good), lossy(good), 0), oftenLost, causeMTU},
		{"its MTU, beside long requests", roundOf(silent, lossy(good), 0), oftenLost, causeMTU},
		{"its pauses, also in syncs", round{probes: [2]probe{prompt(good), prompt(good)}, sync: lateSync, overdue: lateStart}, oftenLate, causePauses},
		{"a machine for all", round{probes: [2]probe{prompt(bad), prompt(bad)}, overdue: lateStart}, 100, ""},
		{"one link", roundOf(late(good), prompt(good), 0), 100, ""},
		{"the MTU of one link", roundOf(prompt(good), lossy(good), 0), 100, ""},
		{"the MTU of a peer, and the other dies", roundOf(lossy(bad), silent, 0), 100, ""},
		{"the whole network", roundOf(late(bad), late(good), 0), 100, ""},
		{"most disks", roundOf(prompt(good), prompt(bad), lateSync), 100, ""},
		{"cut off", roundOf(silent, silent, lateSync), 100, ""},
	} {
		w := newWatched()
		if w.repeat(c.after-1, c.round); w.cause != "" {
			t.Errorf("%s: slow too early: %s", c.name, w.cause)
		}
		if w.repeat(1, c.round); w.cause != c.cause {
			t.Errorf("%s: the cause is %q, want %q", c.name, w.cause, c.cause)
		}
	}
}

func TestLostMessagesRaiseOneKindOfAlert(t *testing.T) {
	good, bad := score{}, score{lost: alwaysLost}
	for want, r := range map[string]round{
		"slow_node:mtu":         roundOf(lossy(good), lossy(good), 0),
		"":                      roundOf(lossy(bad), prompt(good), 0),
		"link_mtu:a":            roundOf(lossy(good), prompt(good), 0),
		"link_mtu:a link_mtu:b": roundOf(lossy(bad), lossy(bad), 0),
	} {
		w := newWatched()
		w.repeat(300, r)
		if got := strings.Join(slices.Sorted(maps.Keys(w.alerts())), " "); got != want {
			t.Errorf("the alerts are %q, want %q", got, want)
		}
	}
}

func TestHoldGrowsWithRelapses(t *testing.T) {
	w, sound := newWatched(), roundOf(prompt(score{}), prompt(score{}), 0)
	var minutes []float64
	for _, calmSeconds := range []int{0, 10, 10, 10, 3600} {
		w.repeat(calmSeconds, sound)
		w.repeat(oftenLost, roundOf(lossy(score{}), lossy(score{}), 0))
		repaired := w.now
		for !w.isCalm() {
			w.repeat(1, sound)
		}
		minutes = append(minutes, w.now.Sub(repaired).Minutes())
	}
	if want := []float64{1, 4, 16, 16, 1}; !slices.Equal(minutes, want) {
		t.Errorf("slow for %v minutes after the repairs, want %v", minutes, want)
	}
}

func FuzzScore(f *testing.F) {
	golden := []byte{1, 10, 20, 30, 3}
	if s, ok := decodeScore(golden); !ok || s != (score{network: 10, disk: 20, pauses: 30, lost: 3}) {
		f.Errorf("the golden bytes are %+v, %v", s, ok)
	}
	f.Add(golden)
	f.Add([]byte{2, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, buf []byte) {
		if s, ok := decodeScore(buf); ok && !bytes.Equal(s.encode(), buf) {
			t.Errorf("%x is decoded as %+v", buf, s)
		}
	})
}
