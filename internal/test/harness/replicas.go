package harness

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// replica is what a node has of a shard.
type replica struct {
	found   bool
	index   uint64 // of the newest entry of the raft log that is in it
	info    storage.StreamInfo
	stream  []byte
	records []byte // of the group, if it has several shards
}

const (
	// compareAttempts is how often the nodes are stopped to be compared. One time is
	// enough unless something was still being written.
	compareAttempts = 10
	// levelTimeout is how long the replicas may take to come to the same place.
	levelTimeout = time.Minute
)

// MustAgree stops the nodes in good order, all of which that count must be up, and fails the test if
// two replicas of a shard differ that are at the same place in its log. It leaves them stopped, and
// returns on which nodes each shard was. All stop at once: if one after the other did, those that are
// left might begin to replace the first.
func (c *Cluster) MustAgree(ctx context.Context) (where [][]int) {
	c.t.Helper()
	nodes := c.running()
	var apart string
	defer func() {
		if c.t.Failed() && apart != "" {
			c.t.Log(apart)
		}
	}()
	for range compareAttempts {
		if err := c.Ready(ctx); err != nil {
			c.t.Errorf("not ready to be compared: %v", err)
			return nil
		}
		if c.settled != nil { // starting again may have moved something
			c.settled()
		}
		c.mustWrite(ctx, nodes)
		// A node may be ready by what others have, while its own replicas catch up.
		testkit.Eventually(c.t, levelTimeout, "the replicas to come to the same place", func() bool {
			apart = c.level(nodes)
			return apart == ""
		})
		var stopping sync.WaitGroup
		for _, i := range nodes {
			stopping.Go(func() { c.Stop(i) })
		}
		stopping.Wait()
		var err error
		if where, apart, err = c.compare(ctx, nodes); err != nil {
			c.t.Error(err)
			return nil
		}
		if apart == "" {
			return where
		}
		var starting sync.WaitGroup
		for _, i := range nodes {
			starting.Go(func() { c.Start(i) })
		}
		starting.Wait()
	}
	c.t.Errorf("the replicas did not come to the same place in %d attempts", compareAttempts)
	return nil
}

// keepComparing has any running nodes compare the replicas, until end is called. Faults may fail a comparison, but cause no difference.
func (c *Cluster) keepComparing(ctx context.Context, rng *rand.Rand) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var comparer sync.WaitGroup
	var items int64
	comparer.Go(func() {
		for rest := time.Second; backoff.Sleep(ctx, rest+upTo(rng, 10*time.Second)); {
			if n := c.members[rng.IntN(len(c.members))].instance.Load(); n != nil {
				found, _ := n.CompareReplicas(ctx)
				rest = max(rest, time.Duration(found.Items)*time.Millisecond) // the cost does not grow with the data
				if items += found.Items; len(found.Differences) > 0 {
					c.t.Errorf("running replicas differ: %+v", found)
				}
			}
		}
	})
	return func() {
		cancel()
		comparer.Wait()
		c.t.Logf("%d items were compared between running replicas", items)
	}
}

// level returns which replicas of running nodes are not at the same place in the log
// of their shard.
func (c *Cluster) level(nodes []int) (apart string) {
	type place struct {
		node  int
		index uint64
	}
	first, copies := map[int]place{}, map[int]int{}
	for _, i := range nodes {
		for id, index := range c.members[i].instance.Load().Applied() {
			copies[id]++
			a, found := first[id]
			switch {
			case !found:
				first[id] = place{i, index}
			case a.index != index:
				return fmt.Sprintf("shard %d is at entry %d on node %d, at %d on node %d", id, a.index, a.node, index, i)
			}
		}
	}
	for id := range c.cfg.Shards {
		if got, want := copies[id], min(3, len(nodes)); got < want {
			return fmt.Sprintf("shard %d has %d replicas, want %d", id, got, want)
		}
	}
	return ""
}

// mustWrite writes to all shards, by the nodes in turn: a cluster may answer reads, and
// nothing that was written before show that it takes no more. Nodes may take a moment to learn
// that disks which were full have room.
func (c *Cluster) mustWrite(ctx context.Context, nodes []int) {
	c.t.Helper()
	for i := range 4 * c.cfg.Shards {
		w := base.Write{Key: base.K(fmt.Sprint("afterwards/", i), ""), Value: []byte("v")}
		var err error
		testkit.Eventually(c.t, levelTimeout, "room on the disks", func() bool {
			_, err = c.Client(nodes[i%len(nodes)]).Put(ctx, w)
			return !errors.Is(err, base.ErrNoSpace)
		})
		if err != nil {
			c.t.Errorf("a write without faults: %v", err)
			return
		}
	}
}

// compare compares the replicas on the disks of stopped nodes. It returns on which
// of them each shard is and which replicas of a shard were not at the same place in
// its log, and if all were an error if they differ.
func (c *Cluster) compare(ctx context.Context, nodes []int) (where [][]int, apart string, _ error) {
	where = make([][]int, c.cfg.Shards)
	first := make([]replica, c.cfg.Shards)
	var faults []error
	for _, i := range nodes {
		replicas, err := replicasOn(ctx, c.members[i].disk, c.keys, c.cfg.Shards)
		if err != nil {
			return nil, "", fmt.Errorf("replicas of node %d: %w", i, err)
		}
		for shard := range replicas {
			a, b := &first[shard], &replicas[shard]
			if !b.found {
				continue
			}
			where[shard] = append(where[shard], i)
			if !a.found {
				first[shard] = replicas[shard]
				continue
			}
			if a.index != b.index {
				return nil, fmt.Sprintf("shard %d is at entry %d on node %d, at %d on node %d", shard, a.index, where[shard][0], b.index, i), nil
			}
			if !bytes.Equal(a.records, b.records) {
				faults = append(faults, fmt.Errorf("shard %d at entry %d: the records of its group differ on nodes %d", shard, a.index, where[shard]))
			}
			if a.info.Digest != b.info.Digest {
				faults = append(faults, fmt.Errorf("shard %d at entry %d: nodes %d differ: %d and %d entries; see %s",
					shard, a.index, where[shard], a.info.Entries, b.info.Entries, keep(c.t, shard, i, a, b)))
			}
		}
	}
	return where, "", errors.Join(faults...)
}

// openStopped opens the store of a node that is stopped.
func openStopped(disk storage.FS, keys cryptfs.Provider, shards int) (*storage.Store, error) {
	cfg := storage.Config{
		Dir: "/data", FS: disk, Keys: keys, Shards: shards, Durability: storage.Volatile, DiskReserveBytes: -1,
		MemTableBytes: 2 << 20, BlockCacheBytes: 4 << 20, ReadCacheBytes: -1,
	}
	dir, err := storage.Claim(cfg)
	if err != nil {
		return nil, err
	}
	id, _, err := dir.Identity()
	if err != nil {
		dir.Release()
		return nil, err
	}
	cfg.ClusterID = id.ClusterID
	return dir.Open(cfg)
}

// replicasOn reads all shards of a data directory.
func replicasOn(ctx context.Context, disk storage.FS, keys cryptfs.Provider, shards int) (replicas []replica, err error) {
	store, err := openStopped(disk, keys, shards)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	snap, err := store.NewSnapshot()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, snap.Close()) }()
	for i := range shards {
		id := base.ShardID(i)
		var r replica
		if r.index, r.found, r.records, err = newestEntry(snap, id); err != nil {
			return nil, fmt.Errorf("shard %d: %w", i, err)
		}
		var stream bytes.Buffer
		if r.info, err = snap.ExportReplica(ctx, id, &stream); err != nil {
			return nil, err
		}
		r.stream = stream.Bytes()
		replicas = append(replicas, r)
	}
	return replicas, nil
}

// newestEntry returns the newest entry that the group of a shard has applied: that of its head, or of what
// it remembers of its entries. A group of several shards has these records among the entries of the node;
// they are returned, as they have to be the same everywhere.
func newestEntry(snap *storage.Snapshot, id base.ShardID) (index uint64, found bool, records []byte, _ error) {
	from, prefix := id, ""
	owner, several, err := snap.Value(id, storage.KindMeta, []byte("owner"))
	if err != nil {
		return 0, false, nil, err
	}
	if several {
		from, prefix = storage.NodeShard, "g"+string(owner[1:])
	}
	for kv, err := range snap.Values(from, storage.KindMeta, []byte(prefix), 0) {
		if err != nil {
			return 0, false, nil, err
		}
		key, ours := strings.CutPrefix(string(kv.Key), prefix)
		if !ours {
			break
		}
		if several {
			records = append(append(records, kv.Key...), kv.Value...)
		}
		at := 0
		switch {
		case key == "head":
			at = 1
		case key[0] == 'e':
			at = 17
		default:
			continue
		}
		if len(kv.Value) < at+8 {
			return 0, false, nil, fmt.Errorf("record %x: %x", kv.Key, kv.Value)
		}
		index, found = max(index, binary.BigEndian.Uint64(kv.Value[at:])), true
	}
	return index, found, records, nil
}

// keep writes two streams to where artifacts of the test are kept.
func keep(t testing.TB, shard, other int, a, b *replica) string {
	dir := t.ArtifactDir()
	for node, r := range map[int]*replica{0: a, other: b} {
		name := filepath.Join(dir, fmt.Sprintf("shard-%d-of-node-%d", shard, node))
		if err := os.WriteFile(name, r.stream, 0o644); err != nil {
			return err.Error()
		}
	}
	return dir
}
