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
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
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
	testkit.CITier(t)
	for lost := 1; lost <= allParts; lost++ {
		eachPartial(t, fmt.Sprintf("lost=%04b", lost), func(c *partialCluster) {
			c.writeAndEnd(c.rng.IntN(2) == 0)
			c.replaceParts(lost, nil)
			c.mustKeepTheWrite()
		})
	}
	eachPartial(t, "only the record of the catalog's replica is left", func(c *partialCluster) {
		c.writeAndEnd(c.rng.IntN(2) == 0)
		left := c.files()
		maps.DeleteFunc(left, func(path string, _ []byte) bool {
			return !strings.Contains(path, fmt.Sprintf("started/shard-%d-", base.CatalogGroup))
		})
		c.replaceParts(partRaft|partReplicas, left)
		c.mustKeepTheWrite()
	})
}

// The same with parts from before the write, as the second pass of a copy leaves them if it is interrupted.
func TestMemberWithOlderParts(t *testing.T) {
	testkit.CITier(t)
	for _, older := range []int{partRaft, partRaft | partStore, allParts &^ partSmallFiles, partStore, partSmallFiles, allParts &^ partRaft} {
		for _, end := range []string{"close", "crash after a start", "crash after a minute"} {
			eachPartial(t, fmt.Sprintf("older=%04b/%s", older, end), func(c *partialCluster) {
				before := c.files()
				switch end {
				case "crash after a start":
					c.crash(c.partial)
					c.must(c.open(c.t.Context(), c.partial))
				case "crash after a minute":
					time.Sleep(time.Minute + time.Second)
				}
				c.writeAndEnd(end != "close")
				c.replaceParts(older, before)
				c.mustKeepTheWrite()
			})
		}
	}
}

// Check and Recover must not vouch for an older raft log, nor must a refused start make it look current. Beside a majority the node heals.
func TestOlderLogIsReported(t *testing.T) {
	testkit.CITier(t)
	eachPartial(t, "older", func(c *partialCluster) {
		ctx, before := c.t.Context(), c.files()
		c.writeAndEnd(false)
		c.mustRecover("", c.partial, c.behind)
		c.replaceParts(allParts&^partSmallFiles, before)
		for range 2 {
			c.mustRecover("raft log is missing or older", c.partial, c.behind)
			report, err := node.Check(ctx, storage.Config{Dir: c.partial.dir, FS: c.partial.disk, Keys: c.keys})
			if err != nil || !strings.Contains(fmt.Sprint(report.Problems), "raft log is missing or older") {
				c.t.Errorf("Check finds %q, %v", report.Problems, err)
			}
			if err := c.open(ctx, c.partial); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), "raft log is missing or older") {
				c.t.Fatalf("without a majority: %v", err)
			}
		}
		for _, m := range []*machine{c.behind, c.down, c.partial} {
			c.must(c.open(ctx, m))
		}
		time.Sleep(time.Minute) // for the new replicas
		c.stop(c.down)
		c.mustReadAll(c.partial)
	})
}

// A whole copy shows its age if another directory knows a later start of its node.
func TestRecoverFromAnOlderCopy(t *testing.T) {
	testkit.CITier(t)
	eachPartial(t, "older", func(c *partialCluster) {
		before := c.files()
		c.must(c.open(c.t.Context(), c.behind))
		time.Sleep(2 * time.Minute)
		c.stop(c.behind)
		c.writeAndEnd(true)
		c.replaceParts(allParts, before)
		c.mustRecover("outdated copy", c.partial, c.behind)
		if _, report, err := c.recoverDisks([]*machine{c.partial, c.behind, c.down}); err != nil || !report.Complete {
			c.t.Errorf("beside a majority: %+v, %v", report, err)
		}
	})
}

// partialCluster has three nodes. The node behind misses a write, partial loses files, and down has the only sound copy then.
type partialCluster struct {
	*world
	behind, partial, down *machine
}

// eachPartial runs a test in which the founder loses files, and another in which a node does that has joined. The node behind is stopped.
func eachPartial(t *testing.T, name string, test func(*partialCluster)) {
	seed := testkit.Seed(t)
	for _, founder := range []bool{false, true} {
		t.Run(fmt.Sprintf("%s/founder=%v", name, founder), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, new(injector), seed)
				defer w.close()
				w.victim.clustered = true
				w.start()
				c := &partialCluster{w, w.addNode(victimName), w.addNode(victimName), w.victim}
				w.replicated()
				if founder {
					c.partial, c.down = c.down, c.partial
				}
				c.partial.peers = []string{c.behind.name}
				w.stop(c.behind)
				test(c)
			})
		})
	}
}

// files returns the files of the node partial, all of one moment.
func (c *partialCluster) files() map[string][]byte {
	synctest.Wait()
	files := map[string][]byte{}
	for path, size := range testdisk.Files(c.partial.disk, c.partial.dir) {
		data, err := diskio.ReadFile(c.partial.disk, path, size)
		c.must(err)
		files[path] = data
	}
	return files
}

// writeAndEnd ends both running nodes after a write.
func (c *partialCluster) writeAndEnd(crash bool) {
	c.put("ann", 1)
	for _, m := range []*machine{c.partial, c.down} {
		if crash {
			c.crash(m)
		}
		c.stop(m)
	}
}

// replaceParts gives some parts of the node partial other files.
func (c *partialCluster) replaceParts(parts int, files map[string][]byte) {
	m := c.partial
	for path := range c.files() {
		if partOf(m, path)&parts != 0 {
			c.setFile(m, path, nil)
		}
	}
	for path, data := range files {
		if partOf(m, path)&parts != 0 {
			c.must(diskio.MakeDir(m.disk, m.disk.PathDir(path)))
			c.setFile(m, path, append([]byte{}, data...))
		}
	}
}

// mustKeepTheWrite starts the three nodes, the sound copy last.
func (c *partialCluster) mustKeepTheWrite() {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	c.must(c.open(ctx, c.behind))
	if err := c.open(ctx, c.partial); !errors.Is(err, base.ErrCorrupt) && ctx.Err() == nil { // an empty node waits
		c.must(err)
		if got, err := collect(c.behind.RangeScan(ctx, base.All(), base.ReadOptions{})); err == nil {
			c.mustEqual("beside the partial directory", got)
		}
	}
	c.must(c.open(c.t.Context(), c.down))
	c.mustReadAll(c.behind)
}

func (w *world) mustReadAll(m *machine) {
	w.insist("a scan with two sound nodes", func(ctx context.Context) error {
		got, err := collect(m.RangeScan(ctx, base.All(), base.ReadOptions{}))
		if err == nil {
			w.mustEqual("in the end", got)
		}
		return err
	})
}

// mustRecover wants a report with a problem of the node partial, or else a complete one.
func (c *partialCluster) mustRecover(problem string, from ...*machine) {
	_, report, err := c.recoverDisks(from)
	if c.must(err); report.Complete != (problem == "") {
		c.t.Errorf("complete is %v: %+v", report.Complete, report.Sources)
	}
	for _, s := range report.Sources {
		if s.Node == c.partial.name && !strings.Contains(s.Problem, problem) || s.Node != c.partial.name && s.Problem != "" {
			c.t.Errorf("wrong problem of %s: %q", s.Node, s.Problem)
		}
	}
}
