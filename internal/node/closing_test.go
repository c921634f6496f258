package node

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A transaction that is under way at Close ends with ErrClosed, also if other nodes have its keys. ErrUnavailable would ask for a retry.
func TestCloseUnderTransactionsOnOtherNodes(t *testing.T) {
	if testkit.Simulate(t, TestCloseUnderTransactionsOnOtherNodes) {
		return
	}
	net, ctx := newNet(t), t.Context()
	cfg := memberConfig(t, net, testdisk.NewCrashFS(), "a:1")
	cfg.Cluster.Replication = 1
	openTest(t, cfg)
	n := openTest(t, memberConfig(t, net, testdisk.NewCrashFS(), "b:1", "a:1"))
	time.Sleep(10 * time.Second) // the shards have their leaders
	key := base.K("0", "")
	for i := 1; slices.Contains(n.NodesOf(key), n.id); i++ {
		key.Primary = strconv.Itoa(i)
	}
	get := func(tx *Tx) error { _, err := tx.Get(key); return err }
	scan := func(tx *Tx) (err error) {
		for _, err = range tx.RangeScan(base.Primary(key.Primary), base.ReadOptions{}) {
		}
		return err
	}
	var calls sync.WaitGroup
	closed := make(chan struct{})
	for name, read := range map[string]func(*Tx) error{"get": get, "scan": scan} {
		calls.Go(func() {
			err := n.View(ctx, func(tx *Tx) error { <-closed; return read(tx) }, base.TxOptions{})
			if !errors.Is(err, base.ErrClosed) || base.Retryable(err) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	time.Sleep(time.Second)
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	close(closed)
	calls.Wait()
}
