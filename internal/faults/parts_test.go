package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/testkit"
)

// The parts of the directory of a member, as the bits of a set.
const (
	partStore = 1 << iota // with the identity
	partSmallFiles
	partRaft
	partReplicas
	allParts = 1<<iota - 1
)

// partOf returns the part that has a file. The data keys are of no part, as no other file can be read without them.
func partOf(m *machine, path string) int {
	switch first, _, _ := strings.Cut(strings.TrimPrefix(path, m.dir+"/"), "/"); strings.TrimSuffix(first, diskio.CopySuffix) {
	case "KEYS":
		return 0
	case "cluster":
		return partSmallFiles
	case "raft":
		return partRaft
	case "raft-replicas":
		return partReplicas
	}
	return partStore
}

// Two nodes have a write. One of them is down, and the other starts with a part of its files, beside the node that lacks the write.
// These two must not form a majority that has forgotten the write.
func TestMemberWithAPartOfItsFiles(t *testing.T) {
	seed := testkit.Seed(t)
	for lost := 1; lost <= allParts; lost++ {
		for _, founder := range []bool{false, true} {
			t.Run(fmt.Sprintf("lost=%04b/founder=%v", lost, founder), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, new(injector), seed)
					defer w.close()
					w.startWithout(lost, founder)
				})
			})
		}
	}
}

func (w *world) startWithout(lost int, founder bool) {
	w.victim.clustered = true
	w.start()
	behind, partial, down := w.addNode(victimName), w.addNode(victimName), w.victim
	w.replicated()
	if founder {
		partial, down = down, partial
	}
	w.stop(behind)
	w.put("ann", 1)
	end := []func(*machine){w.stop, w.crash}[w.rng.IntN(2)]
	end(partial)
	end(down)
	for path := range maps.Collect(testkit.Files(partial.disk, partial.dir)) {
		if partOf(partial, path)&lost != 0 {
			w.setFile(partial, path, nil)
		}
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	w.must(w.open(ctx, behind))
	partial.peers = []string{behind.name}
	if err := w.open(ctx, partial); !errors.Is(err, base.ErrCorrupt) && ctx.Err() == nil { // an empty node waits
		w.must(err)
		if got, err := collect(behind.RangeScan(ctx, base.All(), base.ReadOptions{})); err == nil {
			w.mustEqual("beside the partial directory", got)
		}
	}
	w.must(w.open(w.t.Context(), down))
	w.insist("a scan with the two sound nodes", func(ctx context.Context) error {
		got, err := collect(behind.RangeScan(ctx, base.All(), base.ReadOptions{}))
		if err == nil {
			w.mustEqual("in the end", got)
		}
		return err
	})
}
