package kvfsm

import (
	"reflect"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

func TestGoldenRequestClasses(t *testing.T) {
	outcome := logentry.Result{Version: 7, Versions: []base.Version{7}}
	remembered := &logentry.Remembered{Sequence: 2, Digest: 3, At: 7, Result: outcome, Home: 9}
	testkit.Golden(t, "remembered_v3", remembered.Append(nil))
	for name, cmd := range map[string]*logentry.Command{
		"home_command_v7":  {Stamp: 5, Request: base.RequestID{1}, Digest: 3, Home: 9},
		"sweep_command_v7": {Stamp: 5, Sweep: logentry.Sweep{GeneratedTo: 4, SparesWriters: true}},
	} {
		testkit.Golden(t, name, cmd.Append(nil))
		if got, err := logentry.DecodeCommand(cmd.Append(nil)); err != nil || !reflect.DeepEqual(got, cmd) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
	id, err := base.ParseRequestID("00000000000000000001d15ca70e9b42") // as the C++ clients send it
	if err != nil || remembered.Class(id) != logentry.GeneratedRequests {
		t.Errorf("the ID %v is not a generated one: %v", id, err)
	}
}

func TestGeneratedRequestsHaveTheirOwnLimits(t *testing.T) {
	b, now := newBench(t), base.Version(time.Hour.Microseconds())
	caller, generated, early := base.NewRequestID(), base.GenerateRequestID(), base.GenerateRequestID()
	b.apply(
		&logentry.Command{Stamp: 1, Request: early},
		&logentry.Command{Stamp: 2, Request: generated, Home: 1},
		&logentry.Command{Stamp: 3, Request: caller, Home: 1},
		&logentry.Command{Stamp: now, Request: base.GenerateRequestID(), Home: 1},
	)
	b.reopen()
	var finder ExpiredFinder
	sweep, _, err := finder.Find(b.space(), b.m, uint64(now), now, Retention{Requests: base.NoRequestLimit, Retention: 24 * time.Hour, Limit: 10})
	if err != nil || sweep.RequestsTo != 0 || sweep.GeneratedTo != 1 {
		t.Fatalf("got %+v, %v", sweep, err)
	}
	b.apply(&logentry.Command{Stamp: now, Sweep: sweep})
	b.reopen()
	for id, want := range map[base.RequestID]bool{caller: true, early: true, generated: false} {
		if _, found, err := Lookup(b.space(), id); found != want || err != nil {
			t.Errorf("%v is remembered: %t, %v", id, found, err)
		}
	}
	if b.m.Requests() != 3 || b.m.CallerRequests() != 2 {
		t.Errorf("%d requests, %d of callers", b.m.Requests(), b.m.CallerRequests())
	}
}

func TestCopyWithoutClassesForgetsNothingEarly(t *testing.T) {
	week := base.Version(base.MaxRequestRetention.Microseconds())
	forget := FeedRecord{Kind: FeedForgetGenerated, ForgetTo: week + 5}
	if got := forget.SiteRecord(false); got != (logentry.SiteRecord{ForgetTo: 5}) {
		t.Errorf("got %+v", got)
	}
	request := FeedRecord{Kind: FeedRequest, Result: &logentry.Remembered{Home: 9}}
	if request.SiteRecord(false).Result.Home != 0 || request.SiteRecord(true).Result.Home != 9 {
		t.Error("only a copy with classes may get the home of a request")
	}
}
