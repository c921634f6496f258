package replication

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// paymentsInto returns a node of a cluster in which each payment adds a short-lived key of its own to a primary on shard 0. No two
// payments conflict, the primary has far fewer than maxPointDeletes live keys, and some of them are always locked.
func paymentsInto(t *testing.T) (h *Host, primary string) {
	const latency = 2 * time.Millisecond
	c := onThree(t, 3)
	h = c.hostOf(1)
	primary = keyOn(h, 0, 1).Primary
	mustWrite(t, t.Context(), h, base.Write{Key: base.K(primary, "old")})
	c.delay(latency)
	repeatedly(t, 64, func(ctx context.Context, i, n int) error {
		time.Sleep(time.Duration((7*i+3*n)%16) * latency / 4) // out of step with the others
		_, err := c.hostOf(i%3).MultiWrite(ctx, []base.Write{
			{Key: keyOn(h, base.ShardID(1+i%2), 10+i)}, // the anchor
			{Key: base.K(primary, fmt.Sprint(i, "/", n)), TTL: 10 * latency},
		}, base.RequestID{})
		return err
	})
	time.Sleep(100 * latency)
	return h, primary
}

// A View gets its locks although payments always have some in the range that it has scanned.
func TestViewGoesBeforeLaterWriters(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestViewGoesBeforeLaterWriters) {
		return
	}
	h, primary := paymentsInto(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // simulated: over a thousand round trips
	defer cancel()
	tx, err := h.newTx(ctx, base.DefaultLimits(), true, false)
	if err != nil {
		t.Fatal(err)
	}
	_, err = tx.MultiGet([]base.Key{keyOn(h, 3, 1)}) // without writers
	for _, failed := range tx.RangeScan(base.Primary(primary), base.ReadOptions{}) {
		if failed != nil {
			err = failed
		}
	}
	tx.close()
	if err != nil {
		t.Fatal(err)
	}
	run := h.lockReads(ctx, tx) // what View does after its third run
	if run == nil {
		t.Fatal("the View has not got its locks")
	}
	run.release(ctx)
}

// A small range is deleted although payments always have locks on new keys in it. The case with an id is the control.
func TestDeleteRangeGoesBeforeLaterWriters(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	for name, id := range map[string]base.RequestID{"with an id": base.NewRequestID(), "without": {}} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			h, primary := paymentsInto(t)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // simulated
			defer cancel()
			if err := h.DeleteRange(ctx, base.Primary(primary), id); err != nil {
				t.Error(err)
			}
		}))
	}
}

// A batch of many busy keys goes first also if it has a key in another group.
func TestBatchOnTwoGroupsGoesBeforeLaterWriters(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBatchOnTwoGroupsGoesBeforeLaterWriters) {
		return
	}
	c, h := settled(t)
	batch := []base.Write{{Key: keyOn(h, 0, 100)}}
	for i := range 32 {
		batch = append(batch, base.Write{Key: keyOn(h, 1, i)})
	}
	repeatedly(t, len(batch)-1, func(ctx context.Context, i, _ int) error {
		return readAndWrite(ctx, c.hostOf(i%3), batch[1+i].Key, batch[1+i].Key)
	})
	time.Sleep(100 * netLatency)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second) // simulated
	defer cancel()
	if _, err := h.MultiWrite(ctx, batch, base.RequestID{}); err != nil {
		t.Error(err)
	}
}
