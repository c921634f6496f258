package kvfsm

import (
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Of two transactions that each wait for a key that the other reads, only the younger gives way: else neither could go on.
func TestOlderReaderDoesNotGiveWay(t *testing.T) {
	key := base.K("a", "")
	w := waiter{wanted: wanted{keys: base.OneKey(key), access: toWrite}, deadline: 10}
	for deadline, want := range map[base.Version]bool{9: false, 10: false, 11: true} {
		step := logentry.Step{Kind: logentry.StepPrepare, Owner: logentry.Owner{Deadline: deadline}}
		if got := w.hinderedBy(&logentry.Command{Step: step, Reads: []logentry.Read{{Key: key}}}); got != want {
			t.Errorf("deadline %d: gives way is %v", deadline, got)
		}
	}
}
