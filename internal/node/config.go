package node

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/credentials"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/security"
	"github.com/distributedcache/cache/storage"
)

// Config is the validated configuration of a node, with defaults applied.
type Config struct {
	Dir    string // "" = in memory
	NodeID string // "" = the ID stored in Dir, or a new one
	Shards int    // 0 = the count stored in Dir, or the default
	Labels map[string]string
	// Storage has the engine's own settings; Open fills in Dir, NodeID, Shards,
	// Logger and OnFence.
	Storage      storage.Config
	SyncInterval time.Duration // applies only with storage.Relaxed
	Limits       base.Limits
	Requests     RequestConfig
	History      HistoryConfig
	Eviction     []base.EvictionRule // see SortedEviction
	// Cluster makes the node part of a cluster, whose Raft log replaces the storage engine's write-ahead log. Dir must then be set.
	// It is nil for a standalone node.
	Cluster *ClusterConfig
	Audit   *AuditConfig // nil = off
	Backup  BackupConfig
	Archive archiver.Options // off if Store is nil
	// StartBeside lists the lineages in the archive that do not prevent the node from starting with an empty cache (see mayStartEmpty).
	StartBeside []string
	Standby     StandbyConfig
	Logger      *slog.Logger          // nil = silent
	Registerer  prometheus.Registerer // may be nil
	SlowOp      time.Duration         // 0 = off
	OnAlert     func(base.Alert)      // may be nil
	Alerts      base.AlertOptions
	OnFatal     func(error) // may be nil
	// CheckRestart returns an error if the application would fail to start again. It may be nil.
	CheckRestart func(context.Context) error
	Clock        base.Clock // nil = time.Now

	unusedDir  string // the Dir that was configured for a node without replicas, which does not use it
	emptyStart emptyStart
}

// ClusterConfig says which cluster a node belongs to and how it is reached.
type ClusterConfig struct {
	Addr        string // the address to listen on
	Advertise   string // the address that other nodes dial; "" = Addr with a reachable host
	Peers       []string
	Name        string
	Expect      int
	Replication int
	Zone        string
	TLS         security.TLS // empty only with Insecure
	Insecure    bool
	// ExpectInferred means that Expect is a default, which the user did not set.
	ExpectInferred bool
	// AwaitListing makes a new node without Peers wait before it bootstraps a cluster. See cluster.Config.
	AwaitListing bool
	// Transient and NoReplicas are as in cluster.Config. With NoReplicas, Config.Dir is only checked to hold no data.
	Transient, NoReplicas bool
	// RequireNodeID admits only nodes whose certificate contains their node ID.
	RequireNodeID bool
	// ServerName, if set, is the name that the certificates of all nodes contain, instead of each node's host name.
	ServerName string

	DeadNodeGrace time.Duration
	Asked         base.ClusterSettings // the cluster-wide settings that the user set explicitly; see cluster.Config
	// Chosen holds the limits and request ID options that the user set explicitly. LimitsInferred means that a program derived those
	// limits. See cluster.Protections.
	Chosen         base.Requirements
	LimitsInferred bool

	// Raft has the resolved limits of replication, such as MaxClockOffset and SnapshotBytesPerSecond.
	// The node fills in the directory, the network and the callbacks.
	Raft replication.RaftConfig

	// Network, if set, replaces the TCP port in tests. Advertise is then the node's address.
	Network replication.Network
	// ShardBytes lets tests override the size of a shard. If it is nil, the real size is used.
	ShardBytes func() int64
	// HideCalls reports a call count of zero in tests, so that leadership does not move to this node because of its load.
	HideCalls bool
}

// HistoryConfig specifies how much change history is retained for watches.
type HistoryConfig = replication.History

// RequestConfig specifies how many request IDs each shard remembers, and for how long.
type RequestConfig struct {
	Retention   time.Duration
	MaxPerShard int
	// BeforeFormat070, unless it is zero, replaces Retention and MaxPerShard until the cluster uses base.Format070.
	BeforeFormat070 base.RequestLimits
	DropOnReshard   bool // allows a change of the shard count to drop request IDs; see reshard
}

func (cfg Config) withDefaults() Config {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.noReplicas() {
		return cfg.withoutReplicas()
	}
	return cfg
}

// engine returns the settings of the storage engine.
func (cfg Config) engine() storage.Config {
	engine := cfg.Storage
	engine.Dir, engine.NodeID, engine.Shards, engine.Logger = cfg.Dir, cfg.NodeID, cfg.Shards, cfg.Logger
	if cfg.Cluster != nil || cfg.Archive.Store != nil || cfg.Standby.Paired() {
		engine.StartUnsplit = false
	}
	if cfg.Cluster != nil {
		engine.Durability = storage.Volatile
	}
	if cfg.Cluster != nil && cfg.Cluster.Transient {
		engine.NodeID = "" // accept whichever node ID the directory has
		engine.Transient = true
	}
	if cfg.noReplicas() {
		engine.MemTableBytes, engine.BlockCacheBytes, engine.ReadCacheBytes = emptyStoreBytes, emptyStoreBytes, -1
	}
	return engine
}

func (c *ClusterConfig) credentialConfig() credentials.Config {
	return credentials.Config{TLS: c.TLS, Cluster: c.Name, Address: cmp.Or(c.Advertise, c.Addr), RequireNodeID: c.RequireNodeID, ServerName: c.ServerName}
}
