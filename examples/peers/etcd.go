package main

import (
	"context"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"github.com/distributedcache/cache"
)

// etcdNode is etcd as it comes: every write is synced on a majority, reads are
// linearizable. Its client is in the process of the node.
type etcdNode struct {
	cache.Store // nil
	etcd        *embed.Etcd
	client      *clientv3.Client
}

func openEtcd(s spec) (node, error) {
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir = etcdName(s.Index), s.Dir
	cfg.LogLevel, cfg.LogOutputs = "panic", []string{"stderr"}        // closing logs errors
	peer, client := etcdURL(s.Peers[s.Index]), etcdURL("127.0.0.1:0") // nobody uses the latter
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	var members []string
	for i, addr := range s.Peers {
		u := etcdURL(addr)
		members = append(members, etcdName(i)+"="+u.String())
	}
	cfg.InitialCluster = strings.Join(members, ",")
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return nil, err
	}
	return &etcdNode{etcd: e}, nil
}

func etcdName(i int) string { return fmt.Sprint("node-", i) }

func etcdURL(addr string) url.URL { return url.URL{Scheme: "http", Host: addr} }

func (n *etcdNode) ready(ctx context.Context) error {
	select {
	case <-n.etcd.Server.ReadyNotify():
		return nil
	case err := <-n.etcd.Err():
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// store has this node lead: the leader of the cache goes to its callers by itself.
func (n *etcdNode) store(ctx context.Context) (cache.Store, error) {
	server := n.etcd.Server
	for self := server.MemberID(); server.Leader() != self; {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		err := server.MoveLeader(attempt, server.Lead(), uint64(self))
		cancel()
		if err != nil && !pause(ctx) {
			return nil, fmt.Errorf("take the lead: %w", err)
		}
	}
	n.client = v3client.New(n.etcd.Server)
	return n, nil
}

func (n *etcdNode) close() {
	if n.client != nil {
		_ = n.client.Close()
	}
	n.etcd.Close()
}

// Put implements cache.Store.
func (n *etcdNode) Put(ctx context.Context, key cache.Key, value []byte, _ ...cache.WriteOption) (cache.Version, error) {
	_, err := n.client.Put(ctx, key.Primary, string(value))
	return 0, err
}

// Get implements cache.Store.
func (n *etcdNode) Get(ctx context.Context, key cache.Key, _ ...cache.ReadOption) (cache.Item, error) {
	res, err := n.client.Get(ctx, key.Primary)
	if err == nil && len(res.Kvs) == 0 {
		err = cache.ErrNotFound
	}
	return cache.Item{}, err
}

// RangeScan implements cache.Store. It asks for a range that ends where the scan does: of a longer one with a limit etcd
// would count all keys, which takes ten times as long.
func (n *etcdNode) RangeScan(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error] {
	return func(yield func(cache.Item, error) bool) {
		first := 0
		read, err := cache.DescribeRead(opts...)
		if err == nil {
			_, err = fmt.Sscanf(r.Start.Primary, "key/%d", &first)
		}
		var res *clientv3.GetResponse
		if err == nil {
			res, err = n.client.Get(ctx, r.Start.Primary, clientv3.WithRange(fmt.Sprintf("key/%09d", first+read.Limit)))
		}
		if err != nil {
			yield(cache.Item{}, err)
			return
		}
		for _, kv := range res.Kvs {
			if !yield(cache.Item{Key: cache.K(string(kv.Key), ""), Value: kv.Value}, nil) {
				return
			}
		}
	}
}

// MultiPut implements cache.Store. More writes than etcd takes at once become several transactions: only filling the store has so many.
func (n *etcdNode) MultiPut(ctx context.Context, ops []cache.Op, _ ...cache.TxOption) ([]cache.Result, error) {
	writes, err := cache.DescribeOps(ops...)
	for some := range slices.Chunk(writes, int(embed.DefaultMaxTxnOps)) {
		var puts []clientv3.Op
		for _, w := range some {
			puts = append(puts, clientv3.OpPut(w.Key.Primary, string(w.Value)))
		}
		if _, err := n.client.Txn(ctx).Then(puts...).Commit(); err != nil {
			return nil, err
		}
	}
	return nil, err
}
