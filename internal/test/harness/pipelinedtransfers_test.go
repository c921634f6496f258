package harness

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// transferRate returns how many transfers among ten accounts 24 callers make per simulated second.
func transferRate(t *testing.T, c *Cluster, nodes int, opts ...cache.TxOption) float64 {
	const callers, each = 24, 8
	var accounts []cache.Key
	for i := range 10 {
		accounts = append(accounts, cache.K(fmt.Sprint("account/", i), fmt.Sprint(nodes, len(opts))))
	}
	want := make([]int, len(accounts))
	var all sync.WaitGroup
	rng, began := testkit.NewRand(1), time.Now()
	for caller := range callers {
		var pairs [][]cache.Key
		for range each {
			order := rng.Perm(len(accounts))
			want[order[0]]--
			want[order[1]]++
			pairs = append(pairs, []cache.Key{accounts[order[0]], accounts[order[1]]})
		}
		all.Go(func() {
			for _, keys := range pairs {
				if _, err := publicAPI(c.node(caller%nodes)).Update(t.Context(), moveOne(keys), opts...); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	rate := callers * each / time.Since(began).Seconds()
	for i, key := range accounts {
		wantDrawn(t, publicAPI(c.node(0)), key, want[i], 0)
	}
	return rate
}

func moveOne(keys []cache.Key) txFunc {
	return func(tx *cache.Tx) error {
		items, err := tx.MultiGet(keys)
		if err != nil {
			return err
		}
		from, to := strconv.Itoa(number(items[0])-1), strconv.Itoa(number(items[1])+1)
		return errors.Join(tx.Put(keys[0], []byte(from)), tx.Put(keys[1], []byte(to)))
	}
}

// Chains over several hot keys break often. The option must not make such a load much slower.
func TestPipelinedTransfers(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestPipelinedTransfers) {
		return
	}
	compare := func(c *Cluster) {
		defer c.close()
		for _, nodes := range []int{1, c.Nodes()} {
			gain := transferRate(t, c, nodes, cache.Pipelined()) / transferRate(t, c, nodes)
			t.Logf("callers on %d of %d nodes: %.2f times plain", nodes, c.Nodes(), gain)
			if gain < 0.5 {
				t.Error("want at least 0.5")
			}
		}
	}
	compare(slowCluster(t, ClusterConfig{Nodes: 3, Shards: 4, Seed: 2}))
	compare(newShapeBench(t).c)
}
