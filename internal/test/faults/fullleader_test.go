package faults

import (
	"context"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// A leader whose disk fills up needs a moment to hand over its groups. Writes on other nodes wait for that instead of failing.
func TestOneFullDiskFailsNoWriteElsewhere(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	onACluster(t, testkit.Seed(t), func(w *world) {
		putRole := putRoleCall(w)
		for _, m := range w.others {
			m.full.Store(true)
			for began := time.Now(); time.Since(began) < 3*time.Second; time.Sleep(100 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(w.t.Context(), patience)
				data, catalog := batchCall(w).run(ctx, w.victim.Node), putRole.run(ctx, w.victim.Node)
				cancel()
				if data != nil || catalog != nil {
					w.t.Fatalf("%v after the disk of %s filled up: batch: %v; role: %v", time.Since(began), m.name, data, catalog)
				}
			}
			w.heal()
			time.Sleep(15 * time.Second) // until gossip has spread that the disk has space again; otherwise two count as full
		}
	})
}
