package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// While a cluster has members of 7ec2b156, an update is remembered as they expect it. Afterwards its retry is still
// recognized, and new requests are told apart by their subject.
func TestSubjectWaitsForTheUpgrade(t *testing.T) {
	if testkit.Simulate(t, TestSubjectWaitsForTheUpgrade) {
		return
	}
	format, c := new(upgrading), newCluster(t, 1)
	c.format = format
	c.startAll()
	h, ctx := c.leader(0).host, testkit.Context(t)
	a, b := keyOn(h, 0, 1), keyOn(h, 0, 2)
	update := func(id base.RequestID, subject base.Key, meanwhile func()) (base.Version, error) {
		return h.Update(ctx, base.DefaultLimits(), base.TxOptions{RequestID: id, Subject: subject}, func(tx *Tx) error {
			meanwhile()
			return tx.Write(base.Write{Key: a})
		})
	}
	must := func(version base.Version, err error) base.Version {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return version
	}
	nothing := func() {}
	for _, subject := range []base.Key{a, {}} {
		format.upgraded.Store(false)
		format.raised.Store(false)
		old, racing, first := base.NewRequestID(), base.NewRequestID(), base.Version(0)
		want := must(update(old, subject, nothing))
		if r, found, err := kvfsm.Lookup(h.Shards[h.requestShard(old)].Space, old); !found || r.Digest != logentry.Digest(nil) {
			t.Fatalf("before the upgrade the request is stored as %+v, %v", r, err)
		}
		retry := must(update(racing, subject, func() { // the first call and the upgrade overtake the retry
			first = must(update(racing, subject, nothing))
			format.upgraded.Store(true)
			format.raised.Store(true)
		}))
		if got := must(update(old, subject, nothing)); got != want || retry != first {
			t.Errorf("subject %v: retries have the versions %d and %d, want %d and %d", subject, got, retry, want, first)
		}
	}

	format.raised.Store(false)
	time.Sleep(raiseInterval)
	must(update(base.NewRequestID(), a, nothing))
	testkit.Eventually(t, time.Minute, "the new format", format.raised.Load)
	id := base.NewRequestID()
	must(update(id, a, nothing))
	if _, err := update(id, b, nothing); !errors.Is(err, base.ErrRequestReused) {
		t.Errorf("another subject after the upgrade: %v", err)
	}
}
