package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/internal/node/internal/credentials"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// member holds the additional state of a node that is part of a cluster.
type member struct {
	port    *mux.Mux // nil if a test supplied ClusterConfig.Network
	peers   *credentials.Peers
	cluster *cluster.Cluster

	archiveDuty archiver.Duty
}

func (m *member) close() {
	if m.port != nil {
		_ = m.port.Close()
	}
}

// openMember opens a cluster node. The node must learn the cluster's ID and shard count before it can open its store. The exception
// is the existing store of a standalone node that becomes a cluster, which is opened first.
func (n *Node) openMember(ctx context.Context, dir *storage.Directory, engine storage.Config) error {
	id, found, err := dir.Identity()
	if err == nil && found && n.cfg.Cluster.Transient {
		n.cfg.NodeID = id.NodeID
	}
	if err == nil && found {
		err = id.Fits(n.cfg.NodeID, n.cfg.Shards)
	}
	if err != nil {
		dir.Release()
		return err
	}
	m, release, lineage := &member{}, dir.Release, ""
	wasStandalone := found && id.ClusterID == ""
	if wasStandalone {
		if _, err := cluster.LoadPolicy(dir); err != nil && !errors.Is(err, base.ErrCorrupt) { // checked now, because becoming a cluster cannot be undone
			dir.Release()
			return fmt.Errorf("cannot bootstrap a cluster because this node's roles and tokens are unreadable: %w", err)
		}
		if n.store, err = dir.Open(engine); err != nil {
			return err
		}
		release = func() { _ = n.store.Close() }
		id = n.store.Identity() // opening may have split the store into more shards
		lineage, err = replication.Lineage(n.store)
	}
	if err == nil {
		err = n.findCluster(ctx, dir, id, lineage, m)
	}
	if err != nil {
		release()
		m.close()
		return err
	}
	if !wasStandalone {
		engine.NodeID, engine.Shards, engine.ClusterID = m.cluster.NodeID(), m.cluster.Shards(), m.cluster.ID()
		n.store, err = dir.Open(engine)
	}
	if err == nil {
		err = n.openReplicas(dir, m, wasStandalone)
	}
	if err != nil {
		m.cluster.Close()
		m.close()
		return err
	}
	n.member, n.rules = m, m.cluster
	return nil
}

// findCluster opens the node's port, and finds or bootstraps its cluster. id is the directory's identity, which is zero for a new
// directory. lineage is empty unless the directory holds the data of a standalone node.
func (n *Node) findCluster(ctx context.Context, dir *storage.Directory, id storage.Identity, lineage string, m *member) (err error) {
	cc := n.cfg.Cluster
	cfg := cluster.Config{
		NodeID: cmp.Or(id.NodeID, n.cfg.NodeID), Address: cc.Advertise, Zone: cc.Zone, Name: cc.Name, Peers: cc.Peers, Expect: cc.Expect,
		Shards: cmp.Or(id.Shards, n.cfg.Shards), Replication: cc.Replication, Lineage: lineage, MemberOf: id.ClusterID, Network: cc.Network, Files: dir,
		Clock: n.cfg.Clock, Logger: n.cfg.Logger, DeadNodeGrace: cc.DeadNodeGrace, Asked: cc.Asked, MaxClockOffset: cc.Raft.MaxClockOffset,
		Alert: n.alert, Report: n.answerReport, Calls: n.calls, Expired: n.certificate.Expired, ShardBytes: cc.ShardBytes, Version: base.ReadBuildInfo().Version,
	}
	if m.peers, err = credentials.NewPeers(cc.credentialConfig(), n.credentials, &cfg.NodeID); err != nil {
		return err
	}
	cfg.Eviction, cfg.OutOfDescriptors = n.cfg.Eviction, n.outOfDescriptors.Load
	cfg.ExpectInferred, cfg.Transient, cfg.NoReplicas = cc.ExpectInferred, cc.Transient, cc.NoReplicas
	cfg.AwaitListing = cc.AwaitListing
	cfg.HoldFormat, cfg.HeldFormat = n.cfg.Storage.HoldFormat, n.cfg.Storage.HeldFormat
	cfg.CertifiedSince, cfg.Started, cfg.Labels = m.peers.CertifiedSince, n.startTime(), n.currentLabels
	cfg.Protections, cfg.MayBootstrap = n.cfg.protections(ctx), n.mayStartEmpty
	if cfg.Network == nil {
		port := mux.Config{Listen: cc.Addr, VerifyPeer: m.peers.Verify, ServerName: cc.ServerName, Insecure: cc.Insecure, Logger: n.cfg.Logger}
		if n.credentials != nil {
			port.TLS = n.credentials.Current
		}
		if m.port, err = mux.Listen(port); err != nil {
			return err
		}
		cfg.Network, cfg.Each = m.port, m.port.Each
		if cfg.Address == "" {
			cfg.Address = m.port.Reachable()
		}
		n.credentials.SetAddress(cfg.Address)
	}
	if m.cluster, err = cluster.Open(ctx, cfg); err != nil {
		return err
	}
	m.peers.Joined(m.cluster, n.cfg.Logger)
	if cc.NoReplicas {
		n.cfg.Limits = m.cluster.TakeLimits(n.cfg.Limits)
	}
	return nil
}

// openReplicas opens the shards of a cluster node, with the replicas that its directory has, if any. If wasStandalone is set, the directory
// holds the data of a standalone node, which becomes the first replica of each shard.
func (n *Node) openReplicas(dir *storage.Directory, m *member, wasStandalone bool) (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, n.store.Close())
		}
	}()
	if err := n.openInstruments(); err != nil {
		return err
	}
	if wasStandalone {
		if err := replication.Adopt(n.store); err != nil {
			return err
		}
		if err := n.store.SetCluster(m.cluster.ID()); err != nil {
			return err
		}
	}
	raft := n.cfg.Cluster.Raft
	raft.Dir, raft.FS = dir.FS().PathJoin(dir.Path(), raftDir), dir.FS()
	raft.Node, raft.Address, raft.Network = m.cluster.NodeID(), m.cluster.Address(), m.cluster.Network()
	raft.Router, raft.Format, raft.Holders, raft.OnFail = m.cluster.Remote(), m.cluster, m.cluster.Holders, n.life.fence
	raft.ViewSnapshot, raft.Replicaless = m.cluster.ViewSnapshot, m.cluster.Replicaless
	n.host, err = replication.OpenRaft(n.hostConfig(), raft)
	return err
}

// raftDir is where raft keeps its log and files, in the data directory.
const raftDir = "raft"

// alert raises or clears an alert. A node that has stopped or failed can check nothing, so it clears none.
func (n *Node) alert(name, message string, active bool) {
	switch {
	case n.metrics == nil: // the metrics, which hold the alerts, do not exist until the store is open
	case active:
		n.metrics.Raise(name, message)
	case !n.life.Down():
		n.metrics.Clear(name)
	}
}

// calls returns the number of API calls that this node has received.
func (n *Node) calls() uint64 {
	if n.metrics == nil || n.cfg.Cluster.HideCalls {
		return 0
	}
	return n.metrics.Calls()
}

// foundersTimeout bounds how long Open waits for the other founders (the nodes that bootstrap the cluster together) to agree on the
// cluster format. It is short, because they all start at the same time.
const foundersTimeout = 2 * time.Second

// startMember starts the node's participation in its cluster.
func (n *Node) startMember(ctx context.Context) error {
	c := n.member.cluster
	if n.audit != nil {
		c.SetAudit(n.audit)
	}
	if err := c.MarkFounder(n.host); err != nil {
		return err
	}
	ctx, release := n.life.Until(ctx) // otherwise a node whose disk has failed would keep waiting for its replicas
	defer release()
	if err := c.Start(ctx, n.host); err != nil {
		return cmp.Or(n.life.Err(), err)
	}
	ctx, cancel := context.WithTimeout(ctx, foundersTimeout)
	defer cancel()
	c.FinishRaise(ctx)
	c.DeclareAsFounder(ctx)
	return nil
}
