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

// Files stores small files of the node beside its data.
type Files interface {
	// Load returns a file; nil if there is none. check returns an error for damaged contents, which a second copy
	// replaces if that is sound. If not, Load returns the error of check.
	Load(name string, check func([]byte) error) ([]byte, error)
	// Save makes data durable in place of what the file had.
	Save(name string, data []byte) error
}

// Config configures a Cluster. It has been validated, and has no zero values that mean a default.
type Config struct {
	NodeID  string // "" = what the directory has, or a new one
	Address string // what other nodes dial
	Zone    string
	Name    string // of the cluster
	Peers   []string
	Expect  int // found the cluster with so many new nodes; 0 = alone, or join
	// Transient means that the disk of this node ends with its process, so the cluster may forget the node. It is set with NoReplicas too.
	Transient bool
	// NoReplicas makes the node serve calls and store nothing. It only joins, so Expect is 0.
	NoReplicas bool
	// ExpectInferred means that nobody chose Expect, here or at a peer: see bootstrap.Defaults.
	ExpectInferred bool
	// AwaitListing makes a new node without Peers wait before it bootstraps a cluster: see firststart.go.
	AwaitListing bool
	// MayBootstrap is bootstrap.Config.MayAccept. It may be nil.
	MayBootstrap func(context.Context) error
	// Shards and Replication are those of a cluster that this node founds. A node that joins uses
	// those of the cluster; Shards, if it is not 0, has to agree with them.
	Shards      int
	Replication int
	// Lineage is not empty if the data directory has data of a node without a cluster, which can only become the first
	// node of one. The id of that cluster begins with it: see replication.Lineage.
	Lineage string
	// MemberOf is the id of the cluster that the data of the directory belong to; empty if there is none.
	MemberOf string
	// HoldFormat makes this node veto every raise of the format. A cluster that it founds has the format of the previous release.
	HoldFormat bool
	// HeldFormat, if not 0, replaces the format of the previous release in that case. Tests of older formats set it.
	HeldFormat int

	Network replication.Network
	// Each returns an address for each node that a peer's address may lead to, see mux.Mux.Each; nil if each leads to one.
	Each   func(ctx context.Context, addr string) []string
	Files  Files
	Clock  base.Clock
	Logger *slog.Logger

	DeadNodeGrace  time.Duration
	MaxClockOffset time.Duration
	// Asked are the options that the user of this node has set: other settings of the cluster raise an alert. Shards
	// is not used.
	Asked base.ClusterSettings
	// Protections are compared with the requirements of the cluster.
	Protections Protections
	// Eviction has the eviction rules that this node was opened with, ordered by prefix.
	Eviction []base.EvictionRule
	// Alert raises or clears an alert by its name.
	Alert func(name, message string, active bool)
	// Report answers a question that a node asks all others; see AskAll.
	Report func(ctx context.Context, question []byte) ([]byte, error)
	// Expired reports whether the certificate of this node has expired; nil if it has none.
	Expired func() bool
	// OutOfDescriptors reports whether the process cannot open files. It may be nil.
	OutOfDescriptors func() bool
	// CertifiedSince returns when the certificate became valid that a node has shown last, if it has shown one with its name. It may be nil.
	CertifiedSince func(node string) (since time.Time, shown bool)
	// Calls returns how many calls the callers of this node have made; nil if that is not known.
	Calls func() uint64
	// ShardBytes returns about how much data a shard has; nil: as the copies on this node.
	ShardBytes func() int64
	// Version is the version of the program, for reports.
	Version string
	// Started is when the node was opened.
	Started time.Time
	// Labels returns the current labels of the node, which must not be modified. It may be nil.
	Labels func() map[string]string
}

// DefaultShards is the number of shards of a cluster that is founded without one.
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
