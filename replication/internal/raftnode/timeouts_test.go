package raftnode

import (
	"testing"
	"time"
)

const ms = time.Millisecond

func TestTimeoutFollowsSaves(t *testing.T) {
	type save struct {
		took   time.Duration
		synced bool
	}
	for _, test := range []struct {
		name  string
		saves []save // one right after the other
		idle  time.Duration
		want  time.Duration
	}{
		{"fast disk", []save{{149 * ms, true}}, 0, 0},
		{"slow disk", []save{{400 * ms, true}}, 0, 2000 * ms},
		{"blocked without a sync", []save{{400 * ms, false}}, 0, 2000 * ms},
		{"heartbeats say nothing", []save{{400 * ms, true}, {0, false}}, 0, 2000 * ms},
		{"a shorter save lowers it slowly", []save{{1600 * ms, true}, {200 * ms, true}}, 0, 7000 * ms},
		{"a fast save lowers it quickly", []save{{1600 * ms, true}, {ms, true}}, 0, 2000 * ms},
		{"two fast saves end it", []save{{1600 * ms, true}, {ms, true}, {ms, true}}, 0, 0},
		{"still remembered", []save{{time.Second, true}}, 4 * time.Second, 5 * time.Second},
		{"a stall is forgotten", []save{{time.Second, true}}, 4*time.Second + 1, 0},
		{"bounded", []save{{9 * time.Second, true}}, 0, 25 * time.Second},
		{"a hang is no slowness", []save{{time.Second, true}, {11 * time.Second, true}}, 0, 0},
	} {
		var all timeouts
		now := time.Unix(1e9, 0)
		for _, s := range test.saves {
			now = now.Add(s.took)
			all.observeSave(now, s.took, s.synced)
		}
		now = now.Add(test.idle)
		if got := all.of(now, ReplicaID{}); got != test.want || all.configuredSuffices(now) != (test.want == 0) {
			t.Errorf("%s: timeout %v, calm %t; want %v", test.name, got, all.configuredSuffices(now), test.want)
		}
	}
}

// A candidate with a fast disk waits for a voter whose saves take 2 s.
func TestFailedElectionsBackOff(t *testing.T) {
	var all timeouts
	candidate, other := ReplicaID{Group: 1, Replica: 1}, ReplicaID{Group: 2, Replica: 1}
	now := time.Unix(1e9, 0)
	campaignAfter := func(pause, want time.Duration) {
		t.Helper()
		now = now.Add(pause)
		all.forgetCampaigns(now)
		all.observeCampaign(now, candidate)
		if got := all.of(now, candidate); got != want || all.of(now, other) != 0 {
			t.Errorf("after %v: timeout %v, want %v; that of another group is %v", pause, got, want, all.of(now, other))
		}
	}
	campaignAfter(0, 0)
	campaignAfter(2*time.Second, 4*time.Second)
	campaignAfter(ms, 4*time.Second) // it stands again at once, to skip terms
	if got := all.of(now.Add(4*time.Second), candidate); got != 0 {
		t.Errorf("its next pre-vote waits for %v", got)
	}
	campaignAfter(6*time.Second, hungSave)
	campaignAfter(time.Minute, 0)
	all.observeLeader(candidate)
	if !all.configuredSuffices(now) {
		t.Error("the campaign outlasts the election of a leader")
	}
	campaignAfter(time.Second, 0)
}

func TestFollowerProbesForAStalledLeader(t *testing.T) {
	const worker = 1
	r, heard := ReplicaID{Group: 1, Replica: 2}, time.Unix(1e9, 0)
	stall := func(all *timeouts) { all.observeStall(heard.Add(100*ms), r) }
	for _, test := range []struct {
		name   string
		events func(*timeouts)
		after  time.Duration
		want   bool
	}{
		{"stalled leader", stall, 201 * ms, true},
		{"not yet overdue", stall, 200 * ms, false},
		{"silent leader", func(*timeouts) {}, 400 * ms, false},
		{"an earlier stall", func(all *timeouts) { all.observeStall(heard.Add(-time.Second), r) }, 400 * ms, false},
		{"the notice overtakes a heartbeat", func(all *timeouts) { stall(all); all.observeContact(heard.Add(110*ms), r, worker) }, 400 * ms, true},
		{"another worker's replica", func(all *timeouts) { stall(all); all.observeContact(heard, r, worker+1) }, 300 * ms, false},
		{"the disk was just fast", func(all *timeouts) { stall(all); all.observeSave(heard.Add(250*ms), ms, true) }, 300 * ms, false},
		{"known to be slow", func(all *timeouts) { stall(all); all.observeSave(heard, time.Second, true) }, 2 * time.Second, false},
		{"slower than known", func(all *timeouts) { stall(all); all.observeSave(heard, time.Second, true) }, 2100 * ms, true},
		{"election has begun", func(all *timeouts) { stall(all); all.forgetLeader(r) }, 300 * ms, false},
	} {
		all, now := timeouts{configured: 500 * ms}, heard.Add(test.after)
		all.observeContact(heard, r, worker)
		test.events(&all)
		if _, due := all.claimProbe(now, worker); due != test.want {
			t.Errorf("%s: probe %t, want %t", test.name, due, test.want)
		}
		if _, again := all.claimProbe(now, worker); again {
			t.Errorf("%s: a second probe", test.name)
		}
	}
}

func TestProbeCountsFromTheLastHeartbeat(t *testing.T) {
	var all timeouts
	heard := time.Unix(1e9, 0)
	all.observeProbe(heard.Add(1300*ms), time.Second, true, heard)
	if got := all.of(heard.Add(5*time.Second), ReplicaID{}); got != 5*time.Second {
		t.Errorf("timeout %v, want five syncs", got)
	}
	if !all.configuredSuffices(heard.Add(5*time.Second + 1)) {
		t.Error("the probe has extended the wait beyond five syncs")
	}
}

func TestProbeOfADiskThatIsKnownToBeSlow(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{2 * time.Second: 5 * time.Second, 3 * time.Second: 15 * time.Second} {
		var all timeouts
		heard := time.Unix(1e9, 0)
		all.observeSave(heard.Add(time.Second), time.Second, true)
		now := heard.Add(2*time.Second + took)
		all.observeProbe(now, took, true, heard)
		if got := all.of(now, ReplicaID{}); got != want {
			t.Errorf("after a probe of %v: timeout %v, want %v", took, got, want)
		}
	}
}
