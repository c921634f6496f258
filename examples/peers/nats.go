package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
)

// natsNode is a NATS server with JetStream, which syncs every write. Its client is in
// the process of the node, without a socket between the two.
type natsNode struct {
	cache.Store // nil
	server      *server.Server
	conn        *nats.Conn
	bucket      jetstream.KeyValue
}

func openNATS(s spec) (node, error) {
	opts := &server.Options{
		ServerName: fmt.Sprint("node-", s.Index), Host: "127.0.0.1", Port: server.RANDOM_PORT, // which nobody uses
		Cluster:   server.ClusterOpts{Name: "peers", Host: "127.0.0.1", Port: portOf(s.Peers[s.Index])},
		JetStream: true, StoreDir: s.Dir, SyncAlways: true, NoLog: true, NoSigs: true,
	}
	for i, addr := range s.Peers {
		if i != s.Index {
			opts.Routes = append(opts.Routes, server.RoutesFromStr("nats://"+addr)...)
		}
	}
	srv, err := server.NewServer(opts)
	if err != nil {
		return nil, err
	}
	srv.Start()
	return &natsNode{server: srv}, nil
}

func portOf(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }

func (n *natsNode) ready(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	if !n.server.ReadyForConnections(time.Until(deadline)) {
		return errors.New("the server does not start")
	}
	return nil
}

// store makes the bucket, once there is a leader to make it, and has this node lead it.
func (n *natsNode) store(ctx context.Context) (cache.Store, error) {
	conn, err := nats.Connect("", nats.InProcessServer(n.server))
	if err != nil {
		return nil, err
	}
	n.conn = conn
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		n.bucket, err = js.CreateOrUpdateKeyValue(attempt, jetstream.KeyValueConfig{Bucket: "peers", Replicas: nodes, Storage: jetstream.FileStorage})
		if err == nil {
			err = n.lead(attempt)
		}
		cancel()
		if err == nil {
			return n, nil
		}
		if !pause(ctx) {
			return nil, err
		}
	}
}

// lead returns nil if this node leads the bucket, and else asks the leader to step down for it.
func (n *natsNode) lead(ctx context.Context) error {
	const stream = "KV_peers"
	if n.server.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream) {
		return nil
	}
	request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, n.server.Name())
	_, err := n.conn.RequestWithContext(ctx, fmt.Sprintf(server.JSApiStreamLeaderStepDownT, stream), request)
	return errors.Join(errors.New("another node leads the bucket"), err)
}

func (n *natsNode) close() {
	if n.conn != nil {
		n.conn.Close()
	}
	n.server.Shutdown()
	n.server.WaitForShutdown()
}

// Put implements cache.Store.
func (n *natsNode) Put(ctx context.Context, key cache.Key, value []byte, _ ...cache.WriteOption) (cache.Version, error) {
	_, err := n.bucket.Put(ctx, key.Primary, value)
	return 0, err
}

// Get implements cache.Store.
func (n *natsNode) Get(ctx context.Context, key cache.Key, _ ...cache.ReadOption) (cache.Item, error) {
	_, err := n.bucket.Get(ctx, key.Primary)
	return cache.Item{}, err
}

// MultiPut implements cache.Store, for filling only: NATS has no batches, so these are single puts.
func (n *natsNode) MultiPut(ctx context.Context, ops []cache.Op, _ ...cache.TxOption) ([]cache.Result, error) {
	writes, err := cache.DescribeOps(ops...)
	if err != nil {
		return nil, err
	}
	putting, ctx := errgroup.WithContext(ctx)
	for _, w := range writes {
		putting.Go(func() error {
			_, err := n.Put(ctx, w.Key, w.Value)
			return err
		})
	}
	return nil, putting.Wait()
}
