package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// The newest and the oldest version of the protocol between nodes that this version speaks.
const (
	Protocol       = 1
	OldestProtocol = 1
)

// Files stores the node's small metadata files. Each file has a redundant second copy.
type Files interface {
	// Load returns the contents of a file, or nil if it does not exist. check must return an error for corrupt contents.
	// Load then falls back to the second copy, and returns the error of check if that copy is corrupt too.
	Load(name string, check func([]byte) error) ([]byte, error)
	// Save durably replaces the contents of a file.
	Save(name string, data []byte) error
}

// Config configures a Cluster. It has been validated, and has no zero values that mean a default.
type Config struct {
	NodeID  string // "" uses the directory's node ID, or generates one
	Address string // the address that other nodes dial
	Zone    string
	Name    string // the name of the cluster
	Peers   []string
	Expect  int // number of new nodes that bootstrap the cluster together; 0 bootstraps alone, or joins
	// Transient means that the node's disk is lost when its process exits, so the cluster may forget the node.
	// It is also set with NoReplicas.
	Transient bool
	// NoReplicas makes the node serve calls and store nothing. It only joins, so Expect is 0.
	NoReplicas bool
	// ExpectInferred means that Expect was derived from the peer list rather than set by a user. See bootstrap.Defaults.
	ExpectInferred bool
	// AwaitListing makes a new node without Peers wait before it bootstraps a cluster: see firststart.go.
	AwaitListing bool
	// MayBootstrap is bootstrap.Config.MayAccept. It may be nil.
	MayBootstrap func(context.Context) error
	// Shards and Replication configure a cluster that this node bootstraps. A joining node uses the cluster's values instead,
	// and fails if Shards is neither 0 nor the cluster's shard count.
	Shards      int
	Replication int
	// Lineage is set if the directory holds a standalone node's data. Such a node can only become the first node of a new
	// cluster, whose ID then starts with Lineage. See replication.Lineage.
	Lineage string
	// MemberOf is the id of the cluster that the data of the directory belong to; empty if there is none.
	MemberOf string
	// HoldFormat makes this node veto every format upgrade. A cluster that it bootstraps gets the previous release's format.
	HoldFormat bool
	// HeldFormat, if not 0, is the newest format that a cluster bootstrapped by this node gets. Tests of older formats set it.
	HeldFormat int

	Network replication.Network
	// Each expands a peer address into one address per node that its name resolves to; see mux.Mux.Each.
	// It is nil if every address leads to a single node.
	Each   func(ctx context.Context, addr string) []string
	Files  Files
	Clock  base.Clock
	Logger *slog.Logger

	DeadNodeGrace  time.Duration
	MaxClockOffset time.Duration
	// Asked holds the cluster settings that this node's user has set. An alert is raised if the cluster's settings differ.
	// Asked.Shards is ignored.
	Asked base.ClusterSettings
	// Protections are compared with the requirements of the cluster.
	Protections Protections
	// Eviction has the eviction rules that this node was opened with, ordered by prefix.
	Eviction []base.EvictionRule
	// Alert raises or clears an alert by its name.
	Alert func(name, message string, active bool)
	// Report answers a question that a node has sent with AskAll.
	Report func(ctx context.Context, question []byte) ([]byte, error)
	// Expired reports whether this node's certificate has expired. It is nil if the node has no certificate.
	Expired func() bool
	// OutOfDescriptors reports whether the process cannot open files. It may be nil.
	OutOfDescriptors func() bool
	// CertifiedSince returns the start of validity of the latest certificate that node has presented. shown is false unless the
	// node has presented a certificate with its own name. It may be nil.
	CertifiedSince func(node string) (since time.Time, shown bool)
	// Calls returns the total number of API calls made on this node. It may be nil.
	Calls func() uint64
	// ShardBytes returns the approximate size of one shard. If it is nil, the size is estimated from this node's replicas.
	ShardBytes func() int64
	// Version is the version of the program, for reports.
	Version string
	// Started is when the node was opened.
	Started time.Time
	// Labels returns the current labels of the node, which must not be modified. It may be nil.
	Labels func() map[string]string
}

// DefaultShards is the shard count of a new cluster if Config.Shards is 0.
const DefaultShards = 30

func (c *Config) check() error {
	if c.Lineage != "" && len(c.Peers) > 0 {
		return fmt.Errorf("%w: the directory contains a standalone node's data and cannot join a cluster; "+
			"open it without peers to bootstrap a new cluster, then join the other nodes to it", base.ErrInvalid)
	}
	if c.Expect > 1 && len(c.Peers) == 0 {
		return fmt.Errorf("%w: %d nodes are expected to bootstrap the cluster; list them as peers", base.ErrInvalid, c.Expect)
	}
	return nil
}
