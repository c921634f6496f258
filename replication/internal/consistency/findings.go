package consistency

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// verdictsKey is the key in the node's metadata that stores Checker.differs, so that a restart does not put an outvoted replica back
// into service.
const verdictsKey = "verdicts"

// Findings are the verdicts on those replicas of a data directory that were found to differ from others. The zero value has none.
type Findings struct{ differs verdicts }

// FindingsIn reads the findings from a snapshot of a store.
func FindingsIn(sn *storage.Snapshot) (f Findings, err error) {
	buf, found, err := sn.Value(storage.NodeShard, storage.KindMeta, []byte(verdictsKey))
	if found {
		f.differs, err = decodeVerdicts(buf)
	}
	return f, err
}

// Differs reports whether the replica of a shard differs from another replica.
func (f Findings) Differs(shard base.ShardID) bool { return f.differs[shard] != same }

// Doubt ranks how little the directory's replica of some shards can be trusted; 0 is the most trustworthy. The worst verdict on these
// shards decides, and the worst verdict on any shard of the directory breaks ties.
func (f Findings) Doubt(shards []base.ShardID) int {
	var own, worst verdict
	for shard, v := range f.differs {
		if worst = max(worst, v); slices.Contains(shards, shard) {
			own = max(own, v)
		}
	}
	return int(own*(outvoted+1) + worst)
}

// Problem describes the findings; "" if there are none.
func (f Findings) Problem() string {
	var parts []string
	for _, kind := range []struct {
		verdict verdict
		text    string
	}{{outvoted, "is outvoted: it differs from the majority"}, {disputed, "differs from another replica"}} {
		shards := slices.DeleteFunc(slices.Sorted(maps.Keys(f.differs)), func(shard base.ShardID) bool { return f.differs[shard] != kind.verdict })
		if len(shards) > 0 {
			parts = append(parts, fmt.Sprintf("the replica of %s %s", describe(shards), kind.text))
		}
	}
	return strings.Join(parts, "; ")
}
