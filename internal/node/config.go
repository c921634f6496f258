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

// Config is the resolved configuration of a node, validated and with the
// defaults put in.
type Config struct {
	Dir    string // "" = in memory
	NodeID string // "" = what Dir has, or a new one
	Shards int    // 0 = what Dir has, or the default
	Labels map[string]string
	// Storage has the engine's own settings; Open fills in Dir, NodeID, Shards,
	// Logger and OnFence.
	Storage      storage.Config
	SyncInterval time.Duration // with storage.Relaxed
	Limits       base.Limits
	Requests     RequestConfig
	History      HistoryConfig
	Eviction     []base.EvictionRule // see SortedEviction
	// Cluster makes the node one of a cluster, whose raft log takes the place of the
	// log of the storage engine; nil is a node by itself. Dir must be set.
	Cluster *ClusterConfig
	Audit   *AuditConfig // nil = off
	Backup  BackupConfig
	Archive archiver.Options // off if Store is nil
	// StartBeside has the lineages in the archive that do not prevent an empty start.
	StartBeside []string
	Standby     StandbyConfig
	Logger      *slog.Logger          // nil = silent
	Registerer  prometheus.Registerer // may be nil
	SlowOp      time.Duration         // 0 = off
	OnAlert     func(base.Alert)      // may be nil
	Alerts      base.AlertOptions
	OnFatal     func(error) // may be nil
	// CheckRestart returns why the program would not start again; may be nil.
	CheckRestart func(context.Context) error
	Clock        base.Clock // nil = time.Now

	unusedDir  string // the Dir that a node without replicas was given
	emptyStart emptyStart
}

// ClusterConfig says which cluster a node belongs to and how it is reached.
type ClusterConfig struct {
	Addr        string // to listen at
	Advertise   string // what others dial; "" = Addr with a host that can be reached
	Peers       []string
	Name        string
	Expect      int
	Replication int
	Zone        string
	TLS         security.TLS // empty only with Insecure
	Insecure    bool
	// ExpectInferred means that nobody chose Expect.
	ExpectInferred bool
	// AwaitListing is as in cluster.Config.
	AwaitListing bool
	// Transient and NoReplicas are as in cluster.Config. With NoReplicas, Config.Dir is only checked to hold no data.
	Transient, NoReplicas bool
	// RequireNodeID lets in only nodes whose certificate names them.
	RequireNodeID bool
	// ServerName, if set, is what the certificates of all nodes list, instead of their own hosts.
	ServerName string

	DeadNodeGrace time.Duration
	Asked         base.ClusterSettings // the options that were set, see cluster.Config
	// Chosen and LimitsInferred are as in cluster.Protections.
	Chosen         base.Requirements
	LimitsInferred bool

	// Raft has the resolved limits of replication, such as MaxClockOffset and SnapshotBytesPerSecond.
	// The node fills in the directory, the network and the callbacks.
	Raft replication.RaftConfig

	// Network takes the place of a port, in tests; Advertise is the address then.
	Network replication.Network
	// ShardBytes returns how much data a shard has, in tests; nil = as much as there are.
	ShardBytes func() int64
	// HideCalls keeps leadership from moving to this node because of its callers, in tests.
	HideCalls bool
}

// HistoryConfig says how much of the changes is kept for watches.
type HistoryConfig = replication.History

// RequestConfig says how long, and how many, requests each shard remembers.
type RequestConfig struct {
	Retention   time.Duration
	MaxPerShard int
	// BeforeFormat070 replaces both until the cluster uses that format, unless it is zero.
	BeforeFormat070 base.RequestLimits
	DropOnReshard   bool // see reshard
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
		engine.NodeID = "" // that of the directory counts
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
