package cache

import (
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/base"
)

// The defaults of [Options]. A field that is 0 stands for its default.
const (
	// DefaultShards divides evenly over 1, 2, 3, 5, 6, 10 and 15 nodes.
	DefaultShards = 30
	// DefaultSyncInterval is the time whose writes a power failure may cost with Relaxed.
	DefaultSyncInterval = time.Second

	DefaultMemTableBytes   = 64 << 20
	DefaultBlockCacheBytes = 128 << 20
	DefaultReadCacheBytes  = 64 << 20

	DefaultMaxValueBytes = 1 << 20
	DefaultMaxBatchOps   = 1000
	DefaultMaxBatchBytes = 4 << 20
	// DefaultMaxInFlight lets a disk that syncs slowly be kept busy, and tens of thousands
	// of callers wait for their turn instead of being refused and trying again.
	DefaultMaxInFlight = 65536
	// DefaultCallTimeout is longer than a cluster needs to replace a node that leads.
	DefaultCallTimeout = 30 * time.Second

	DefaultClusterName       = "default"
	DefaultReplicationFactor = 3
	// DefaultDeadNodeGrace is longer than a restart or an upgrade takes.
	DefaultDeadNodeGrace  = 5 * time.Minute
	DefaultMaxClockOffset = 500 * time.Millisecond

	DefaultRequestRetention   = 10 * time.Minute
	DefaultRequestMaxPerShard = 100_000

	DefaultHistoryRetention = time.Hour
	DefaultHistoryMaxBytes  = 1 << 30

	DefaultBackupsKept = 7
)

// The hard limits: what the limits in [Options] can be raised to.
const (
	MaxShards         = base.MaxShards
	HardMaxValueBytes = base.HardMaxValueBytes
	HardMaxBatchOps   = base.HardMaxBatchOps
	HardMaxBatchBytes = base.HardMaxBatchBytes
)

// Options say what to open and how. The zero value plus Dir is a working
// single node with safe defaults. A field that is 0 stands for its default.
type Options struct {
	// Dir is the data directory; it is created if it is missing. Only one cache
	// at a time can have the directory open. The empty string keeps everything in memory,
	// for tests: nothing survives Close.
	Dir string
	// NodeID names this node, in at most 128 bytes of printable ASCII without
	// spaces. The name is kept in Dir, where it must not change any more. The empty
	// string takes what Dir has; a new directory gets a random one. A first Open that
	// fails after the node has joined, or has taken part in a founding, has fixed the name
	// too, but there are no data yet: to rename the node, start with an empty directory.
	NodeID string
	// Shards is the number of shards, 1 to 1024, default 30. The number is fixed
	// when Dir is created; 0 takes what Dir has. The default is right unless a cluster
	// will have more nodes than that. See docs/cluster.md.
	Shards int
	// Storage configures the storage engine.
	Storage StorageOptions
	// Cluster makes the node one of a cluster; its zero value is a node by itself.
	Cluster ClusterOptions
	// Security configures how nodes show one another who they are.
	Security SecurityOptions
	// Limits bound what one call may ask for, and how many may wait.
	Limits LimitOptions
	// Requests configures the memory for request ids.
	Requests RequestOptions
	// History bounds the changes that are kept for watches.
	History HistoryOptions
	// Observe configures logging, metrics and alerts.
	Observe ObserveOptions
	// Backup configures automatic backups.
	Backup BackupOptions
	// OnFatal is called once, with the cause, when the node is fenced, that
	// is, can no longer serve because its disk failed, it was removed from its cluster, or a
	// copy of its directory runs. Close does not call OnFatal. It must not call the cache:
	// Close waits 5 s for it, also a Close that it calls itself. Wait for [Cache.Done] to close a fenced cache.
	OnFatal func(error)
}

// Durability says when a write is acknowledged.
type Durability int

const (
	// Synced acknowledges a write when it has been synced to disk: it survives
	// kill -9 and power loss. It is the default. Writers that wait at the same
	// time share one sync.
	Synced Durability = iota
	// Relaxed acknowledges a write when it has been handed to the log, which
	// is synced every SyncInterval: kill -9 or power loss may cost the last
	// writes, never older ones and never one out of the middle.
	Relaxed
)

// String returns "synced" or "relaxed".
func (d Durability) String() string { return enumName("durability", int(d), "synced", "relaxed") }

// Compression says how data files are compressed. The compression may change with
// every Open; files are converted as they are compacted.
type Compression int

const (
	// CompressionFast costs little CPU on every level. It is the default.
	CompressionFast Compression = iota
	// CompressionNone does not compress: for values that are compressed or
	// encrypted already.
	CompressionNone
	// CompressionZstd compresses the lower levels, which hold most of the
	// data, with zstd: smaller files for more CPU.
	CompressionZstd
)

// String returns "fast", "none" or "zstd".
func (c Compression) String() string {
	return enumName("compression", int(c), "fast", "none", "zstd")
}

// StorageOptions configure the storage engine.
type StorageOptions struct {
	// Durability is [Synced] or [Relaxed], default Synced.
	Durability Durability
	// SyncInterval is the interval of [Relaxed], 1 ms to 1 minute, default
	// 1 s: at most this much may be lost on power failure. Synced does not
	// use it.
	SyncInterval time.Duration
	// MemTableBytes is the size at which a table in memory is written to a
	// file, 1 MiB to 2 GiB, default 64 MiB. Two such tables exist at
	// once, three when writes come faster than they can be flushed. Writes that wait take up as much as
	// two more, from 16 to 128 MiB.
	MemTableBytes int64
	// BlockCacheBytes is the memory for blocks of table files, default
	// 128 MiB.
	BlockCacheBytes int64
	// ReadCacheBytes is the memory for single values that are read often,
	// default 64 MiB; below 0 there is no such cache.
	ReadCacheBytes int64
	// Compression is [CompressionFast], [CompressionNone] or
	// [CompressionZstd], default CompressionFast.
	Compression Compression
	// DiskReserveBytes stays free on the disk: when less is free, writes get
	// [ErrNoSpace] and reads go on, until there is room again. 0 is the
	// default, 5 % of the disk but at most 1 GiB; on a small disk more, three
	// times MemTableBytes but at most a quarter; below 0 it is off.
	DiskReserveBytes int64
}

// ClusterOptions describe the cluster that the node is part of.
//
// A directory that has been in a cluster rejoins it. Else, without Peers, the node
// founds a cluster by itself at once, and takes along what its directory has of a
// time without a cluster; with Peers it joins their cluster and never founds one;
// with Peers and Expect it founds one together with them.
type ClusterOptions struct {
	// Addr is the host:port to listen on, the one port of the node. A node
	// with an Addr is clustered. Port 0 takes any that is free.
	Addr string
	// Advertise is what other nodes dial, default Addr. If Addr stands for all addresses,
	// the default is an IP address of the machine, if possible one that the certificate names.
	Advertise string
	// Peers are addresses of any members of the cluster. Peers may name the
	// node itself and may be unreachable for now. A name with several IP addresses,
	// as that of a service, stands for a node at each.
	Peers []string
	// Name is the cluster's name, default "default". Nodes of another name are
	// refused.
	Name string
	// Expect, if positive, founds the cluster together with this many fresh
	// nodes, this one included: once so many with the same Name, Shards,
	// ReplicationFactor and Expect see one another, and all that they list as
	// Peers have been heard. More nodes join what was founded.
	Expect int
	// ReplicationFactor is the number of copies of each shard, default 3. The number is
	// odd where there are nodes enough: 4 stands for 3, and so does 2, since of two copies
	// neither could be spared. The option counts when a cluster is founded; later
	// [Admin.ChangeSettings] changes the factor.
	ReplicationFactor int
	// Zone is the failure domain of the node; replicas are spread over zones.
	Zone string
	// Insecure allows plaintext between nodes, on loopback addresses only.
	Insecure bool
	// DeadNodeGrace is the time after which the replicas of a silent node are rebuilt
	// elsewhere, default 5 minutes. The option of the node that leads the cluster counts, until
	// [Admin.ChangeSettings] decides.
	DeadNodeGrace time.Duration
	// MaxClockOffset is the greatest difference between the clocks of two nodes, default 500 ms.
	MaxClockOffset time.Duration
	// SnapshotBytesPerSec bounds the bandwidth for copying shards; 0 is no
	// bound, and less than 64 KiB stands for that.
	SnapshotBytesPerSec int64
}

// SecurityOptions say how nodes show who they are, and what protects the disk. The
// rights of callers depend on their roles: see [Session].
type SecurityOptions struct {
	// TLS are the certificates with which the nodes of a cluster know one
	// another. A node without Cluster.Addr does not use them.
	TLS TLSOptions
	// Audit records who did what.
	Audit AuditOptions
	// Encryption keeps what is on the disk from whoever gets hold of it.
	Encryption EncryptionOptions
}

// TLSOptions say where the certificates of a node come from: from three files,
// or from a Provider. Nodes speak TLS 1.3 and nothing older, and each verifies
// the certificate of the other.
type TLSOptions struct {
	// CertFile has the certificate of the node in PEM, followed by those
	// between it and the CA if there are any. The certificate must be good for servers and
	// for clients (extended key usages serverAuth and clientAuth), and name the
	// host or IP address that other nodes dial.
	CertFile string
	// KeyFile has the private key of the certificate in PEM, not encrypted.
	// Only the user that runs the node should be able to read it.
	KeyFile string
	// CAFile has the CAs in PEM that sign the certificates of nodes: whoever
	// has a certificate of one of them is let in, unless it names another cluster
	// or the NodeID of a node that was removed. Take a CA that signs nothing else. All three files
	// may be replaced while the node runs: it reads them again within 30 s.
	CAFile string
	// Provider returns the certificates instead of the files, for those that
	// are kept elsewhere. The provider is called for each connection, from any goroutine; connections that begin
	// together share a call. If a call takes more than 100 ms, the answer before it counts. An error refuses new connections: to outlast
	// the outage of a vault, return the last certificate. The result is not changed, and must not be
	// changed by the provider either. The result needs Certificates, or both
	// GetCertificate and GetClientCertificate; and RootCAs, ClientCAs or both.
	// InsecureSkipVerify is refused, VerifyPeerCertificate and VerifyConnection
	// are heeded, versions and session resumption are overruled. VerifyConnection is also asked about each open
	// connection every 30 s, and its error ends that connection.
	Provider func() (*tls.Config, error)
	// RequireNodeID lets in only nodes whose certificate names them, with the URI
	// spiffe://<cluster>/node/<NodeID>. The certificate of this node has to name it as well; without
	// Options.NodeID a new node is called as it says.
	RequireNodeID bool
}

// LimitOptions bound what one call may ask for. A call over a limit gets
// [ErrTooLarge] before anything is done; too many at once get [ErrOverloaded].
type LimitOptions struct {
	// MaxValueBytes is the largest value, default 1 MiB, at most 4 MiB.
	MaxValueBytes int
	// MaxBatchOps is the largest number of operations in a batch or transaction, and
	// of keys in a [Cache.MultiGet], default 1,000, at most 100,000.
	MaxBatchOps int
	// MaxBatchBytes bounds the keys and values of a batch or transaction
	// together, default 4 MiB, at most 16 MiB. A batch with a single operation
	// takes every value that a Put takes.
	MaxBatchBytes int
	// MaxInFlight is the number of writes that may wait at once, default 65,536, at
	// most 1,000,000. The keys and values of all waiting writes take
	// at most 128 MiB.
	MaxInFlight int
	// CallTimeout bounds each wait of a call for a majority or a disk if its
	// context has no deadline, default 30 s, at least 1 ms and at most 24 h. If the context has
	// a deadline, only that counts, except for Watch.
	CallTimeout time.Duration
}

// RequestOptions configure the memory for request ids, see
// [WithRequestID]. Give all nodes the same: the node that leads a shard drops ids for all
// of its copies, so only the least values of any node can be relied on.
type RequestOptions struct {
	// Retention is the time for which an id is remembered, default 10 minutes, at least
	// 1 s and at most 7 days.
	Retention time.Duration
	// MaxPerShard is the number of ids that each shard remembers, default 100,000, at
	// most 10,000,000. A shard forgets the oldest ids first. A cluster keeps each
	// id for a minute in any case, because the write of a caller that has given up
	// may still be on its way for so long, or for as long as its machine is suspended.
	MaxPerShard int
}

// ObserveOptions configure logging, metrics and alerts.
type ObserveOptions struct {
	// Logger gets starts, stops, failures, alerts and slow operations. nil is
	// silent. The cache waits 250 ms for the handler. Behind a handler that blocks for longer, such as on a pipe that nobody reads,
	// 4,096 lines wait, and later lines are dropped and counted. The handler must not call the cache, whose locks may be held.
	Logger *slog.Logger
	// Registerer, if not nil, gets the cache's Prometheus metrics, which are
	// unregistered by Close. Caches in one process may share one if their NodeIDs differ. If it adds a
	// label that the cache has too, such as node or version, that of the cache is cache_node or cache_version.
	Registerer prometheus.Registerer
	// SlowOp is the duration from which an operation is logged and listed by
	// Admin.SlowOps; 0 is off. Backups and compactions do not count.
	SlowOp time.Duration
	// OnAlert is called when an alert begins and when it ends, for one alert at a time. The cache waits for it as for the Logger.
	// It must not call the cache. Close waits 5 s for both, and does not call them again if that was in vain.
	OnAlert func(Alert)
	// Alerts has the limits from which latencies, errors, slow disks and the like raise alerts.
	Alerts AlertOptions
}

// AlertOptions are the limits from which a cache raises alerts about its own state. Zero stands for the default, a negative
// number for never, except in For:
//
//	type AlertOptions struct {
//		// For is the time for which a limit has to be exceeded before there is an alert; 0 = 5 minutes.
//		For time.Duration
//		// ErrorShare is the part of all operations that may fail through no fault of the caller: since
//		// shards are unavailable, overloaded, out of space or damaged; 0 = 0.01.
//		ErrorShare float64
//		// SlowReads and SlowWrites are how long 99 of 100 operations of one kind may take; 0 = 100 ms.
//		// Transactions that run functions of the caller, and scans, do not count.
//		SlowReads, SlowWrites time.Duration
//		// SlowSyncs is how long 99 of 100 syncs of files may take; 0 = 100 ms.
//		SlowSyncs time.Duration
//		// ReplicaLag is the number of log entries that a copy of a shard may be behind; 0 = 10,000.
//		ReplicaLag int64
//		// HotKeyShare is the part of all operations that one key may take, if that is 500 a second or
//		// more; 0 = 0.3.
//		HotKeyShare float64
//		// UnusualLatency is how many times as long as in the last hours 99 of 100 puts and gets may
//		// take; 0 = 10. Latencies below 10 ms are never unusual, nor is anything within the first hour after
//		// the start.
//		UnusualLatency float64
//		// UnusualRate is by which factor reads or writes a second may differ from those of the last
//		// hours; 0 = never, as nights and batches differ from days.
//		UnusualRate float64
//	}
//
//	func (o AlertOptions) Faults(tell func(field string, value any, why string))
//	func (o AlertOptions) WithDefaults() AlertOptions
type AlertOptions = base.AlertOptions
