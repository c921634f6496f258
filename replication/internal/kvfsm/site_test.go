package kvfsm

import (
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

func sampleSite() *Site {
	return &Site{Sequence: 1, Fenced: true, Replayed: 2, Lineage: 3, State: []byte("state"), Clears: []logentry.Clear{{Shard: 4, Range: base.Primary("a")}}}
}

func sampleSiteCommand() *logentry.Command {
	result := &logentry.Remembered{Digest: 5, At: 6, Result: logentry.Result{Version: 6, Versions: []base.Version{6}}}
	return &logentry.Command{
		Concurrent: true,
		Writes:     []base.Write{{Key: base.K("a", "b"), Value: []byte("c"), ExpiresAt: 9, Original: 6}},
		Site: &logentry.Site{
			Op: logentry.SiteReplay, Sequence: 1, Version: 7, Lineage: 3, FeedUntil: 8, State: []byte("state"), Clears: sampleSite().Clears,
			Records: []logentry.SiteRecord{{Request: base.RequestID{1}, Result: result}, {ForgetTo: 4}},
		},
	}
}

func TestGoldenSite(t *testing.T) {
	site, cmd := sampleSite(), sampleSiteCommand()
	testkit.Golden(t, "site_v1", site.Append(nil))
	testkit.Golden(t, "site_command_v5", cmd.Append(nil))
	if got, err := DecodeSite(site.Append(nil)); err != nil || !reflect.DeepEqual(got, site) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := logentry.DecodeCommand(cmd.Append(nil)); err != nil || !reflect.DeepEqual(got, cmd) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzDecodeSite(f *testing.F) {
	f.Add(sampleSite().Append(nil))
	f.Add(sampleSiteCommand().Append(nil))
	f.Fuzz(func(t *testing.T, buf []byte) {
		if site, err := DecodeSite(buf); err == nil {
			if again, err := DecodeSite(site.Append(nil)); err != nil || !reflect.DeepEqual(again, site) {
				t.Errorf("%+v became %+v, %v", site, again, err)
			}
		}
		if cmd, err := logentry.DecodeCommand(buf); err == nil {
			if again, err := logentry.DecodeCommand(cmd.Append(nil)); err != nil || !reflect.DeepEqual(again.Site, cmd.Site) {
				t.Errorf("%+v became %+v, %v", cmd.Site, again.Site, err)
			}
		}
	})
}

// TestSiteRefusesLateCommands delivers the commands of deposed nodes, and of applications, at the wrong times.
func TestSiteRefusesLateCommands(t *testing.T) {
	store, err := storage.Open(storage.Config{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	m, err := Open(store, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	key := base.K("a", "")
	command := func(step logentry.StepKind, site *logentry.Site, writes ...base.Write) *logentry.Command {
		owner := logentry.Owner{Txn: base.RequestID{1}, Deadline: 1000}
		return &logentry.Command{Stamp: 100, Concurrent: true, Site: site, Writes: writes, Range: base.All(), Step: logentry.Step{Kind: step, Owner: owner, At: 500}}
	}
	site := func(op logentry.SiteOp, sequence uint64) *logentry.Site {
		return &logentry.Site{Op: op, Sequence: sequence}
	}
	fence := command(logentry.StepNone, site(logentry.SiteFence, 1))
	clearAll := command(logentry.StepClear, site(logentry.SiteReplay, 2))
	for i, step := range []struct {
		cmd     *logentry.Command
		want    logentry.Status
		version base.Version
	}{
		{fence, logentry.StatusApplied, 0},
		{command(logentry.StepNone, nil, base.Write{Key: key}), logentry.StatusFenced, 0},
		{command(logentry.StepDecide, nil), logentry.StatusFenced, 0},
		{clearAll, logentry.StatusApplied, 0},
		{command(logentry.StepPrepare, site(logentry.SiteReplay, 3), base.Write{Key: key, Original: 7}), logentry.StatusApplied, 0},
		{command(logentry.StepNone, site(logentry.SiteOpen, 4)), logentry.StatusLocked, 0},
		{command(logentry.StepCommit, nil), logentry.StatusApplied, 7},
		{clearAll, logentry.StatusConflict, 7},
		{command(logentry.StepClear, nil), logentry.StatusFenced, 7},
		{&logentry.Command{Sweep: logentry.Sweep{Expired: []logentry.Expired{{Key: key, Version: 7}}}}, logentry.StatusFenced, 7},
		{command(logentry.StepNone, &logentry.Site{Sequence: 3, State: []byte("x")}), logentry.StatusConflict, 7},
		{command(logentry.StepNone, site(logentry.SiteOpen, 4)), logentry.StatusApplied, 7},
		{fence, logentry.StatusConflict, 7},
		{command(logentry.StepNone, site(logentry.SiteReplay, 4), base.Write{Key: key, Original: 8}), logentry.StatusConflict, 7},
	} {
		var res logentry.Result
		b := store.NewBatch()
		failure := errors.Join(m.Apply(b, step.cmd, &res), Save(b))
		b.Release()
		head, err := store.Space(0).Head(key)
		if failure != nil || err != nil || res.Status != step.want || head.Version != step.version {
			t.Fatalf("step %d: status %d, version %d, %v, %v", i, res.Status, head.Version, failure, err)
		}
	}
}
