// Package catalogtest builds catalog states for use in tests.
package catalogtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// OnAll returns a catalog with count nodes, and one shard that has a replica on each of them.
func OnAll(t *testing.T, count, replication int) *catalog.State {
	t.Helper()
	s, _ := Founded(t, count, replication)
	return s
}

// Founded is like OnAll, but also returns the writes that created the catalog.
func Founded(t *testing.T, count, replication int) (*catalog.State, []base.Write) {
	t.Helper()
	return FoundedOn(t, count, 1, replication, func(nodes []string) map[base.GroupID][]string {
		return map[base.GroupID][]string{0: nodes, base.CatalogGroup: nodes}
	})
}

// FoundedOn returns a new catalog with count nodes, and the writes that created it. place chooses the nodes of each group.
func FoundedOn(t *testing.T, count, shards, replication int, place func(nodes []string) map[base.GroupID][]string) (*catalog.State, []base.Write) {
	t.Helper()
	s, err := catalog.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	now := time.UnixMicro(1_700_000_000_000_000)
	var nodes []catalog.NodeRecord
	var all []string
	for i := range count {
		all = append(all, fmt.Sprint("n", i))
		nodes = append(nodes, catalog.NodeRecord{
			ID: all[i], Directory: fmt.Sprintf("%032x", i+1), Addr: fmt.Sprintf("a%d:1", i), State: catalog.Active, Joined: now, Changed: now,
		})
	}
	writes, err := s.Found(catalog.Settings{ClusterID: strings.Repeat("a", 32), Shards: shards, Replication: replication, Format: 1, Founded: now}, nodes, place(all))
	if err != nil {
		t.Fatal(err)
	}
	return Applied(t, s, writes), writes
}

// Applied returns a State that consists only of the puts among writes, at the epoch after s. The last put of a key wins.
func Applied(t *testing.T, s *catalog.State, writes []base.Write) *catalog.State {
	t.Helper()
	var items []base.Item
	for _, w := range writes {
		if w.Kind == base.WritePut {
			items = slices.DeleteFunc(items, func(it base.Item) bool { return it.Key == w.Key })
			items = append(items, base.Item{Key: w.Key, Value: w.Value, Version: s.Epoch() + 1})
		}
	}
	next, err := catalog.Build(items)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

// On returns the Raft member with the given replica ID on node.
func On(node string, replica uint64) replication.Member {
	return replication.Member{Replica: replica, Node: node}
}
