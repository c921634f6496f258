package cache

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/base"
)

// Default values, used for fields of [Options] that are zero.
const (
	// DefaultShards divides evenly among 1, 2, 3, 5, 6, 10 or 15 nodes.
	DefaultShards = 30
	// DefaultSyncInterval is the window of writes that a power failure can lose
	// with Relaxed durability.
	DefaultSyncInterval = time.Second

	DefaultMemTableBytes   = 64 << 20
	DefaultBlockCacheBytes = 128 << 20 // with up to 2 GiB of memory
	DefaultReadCacheBytes  = 64 << 20

	DefaultMaxValueBytes = 1 << 20
	DefaultMaxBatchOps   = 1000
	DefaultMaxBatchBytes = 4 << 20
	// DefaultMaxInFlight is high enough to keep a slow disk busy and to queue tens
	// of thousands of callers instead of rejecting them.
	DefaultMaxInFlight = 65536
	// DefaultCallTimeout is longer than a leader failover takes.
	DefaultCallTimeout = 30 * time.Second

	DefaultClusterName       = "default"
	DefaultReplicationFactor = 3
	// DefaultDeadNodeGrace is longer than a restart or upgrade takes.
	DefaultDeadNodeGrace  = 5 * time.Minute
	DefaultMaxClockOffset = 500 * time.Millisecond

	DefaultRequestRetention = 24 * time.Hour
	// DefaultRequestMaxPerShard limits only the IDs that clients and locks generate. See [RequestOptions].
	DefaultRequestMaxPerShard = base.GeneratedRequestsPerShard // 100_000

	DefaultHistoryRetention = time.Hour
	DefaultHistoryMaxBytes  = 1 << 30

	DefaultBackupsKept = 7
)

// Hard limits: the highest values allowed for the corresponding [Options].
const (
	MaxShards         = base.MaxShards         // 1024
	HardMaxValueBytes = base.HardMaxValueBytes // 4 << 20
	HardMaxBatchOps   = base.HardMaxBatchOps   // 100_000
	HardMaxBatchBytes = base.HardMaxBatchBytes // 16 << 20
)

// Options configures a cache. Zero fields take their default values, so setting
// only Dir gives a standalone node with safe defaults.
type Options struct {
	// Dir is the data directory. It is created if necessary, and only one cache can
	// have it open at a time. If Dir is empty, data is kept in memory and lost on
	// Close, which is useful for tests.
	Dir string
	// InMemory confirms that Dir is empty on purpose. An empty Dir requires it together
	// with scheduled backups, an archive, a standby source, encryption, or a cluster
	// address that is not loopback. A node with Cluster.NoReplicas never needs it.
	InMemory bool
	// NodeID identifies this node: up to 128 printable ASCII characters, without
	// spaces. It is stored in Dir and cannot change afterward. If empty, the stored
	// ID is used, or a random one for a new directory.
	//
	// The ID is also stored if the first Open fails after the node has joined a
	// cluster or taken part in a bootstrap. Such a node has no data yet, so you can
	// rename it by starting with an empty directory.
	NodeID string
	// Labels are published to the other nodes, which read them with [Cache.Members].
	// Use them for the addresses of your own services, for example. A node has at
	// most 16 labels, with names of 1 to 64 bytes and values of up to 512 bytes of
	// printable text.
	Labels map[string]string
	// Shards is the number of shards, from 1 to 1024. It is fixed once it is
	// chosen. 0 means the directory's existing count. A new cluster then gets 30,
	// which suits up to 30 nodes. A new standalone node gets one, which is split
	// when the node becomes a cluster or gets a count. See docs/clustering.md.
	Shards int
	// Storage configures the storage engine.
	Storage StorageOptions
	// Cluster configures clustering. The zero value runs a standalone node.
	Cluster ClusterOptions
	// Security configures TLS between nodes, the audit log and encryption at rest.
	Security SecurityOptions
	// Limits bounds the size and number of concurrent calls.
	Limits LimitOptions
	// Requests configures how long request IDs are retained.
	Requests RequestOptions
	// History configures the change history retained for watches.
	History HistoryOptions
	// Eviction bounds the size of the keys under some primary prefixes. Keys outside
	// these rules are never evicted. See [EvictionRule].
	//
	// In a cluster the rules are a shared setting. A cluster that never had rules
	// adopts these once all of its nodes were opened with the same ones. After that,
	// change them with [Admin.SetEviction].
	Eviction []EvictionRule
	// Observe configures logging, metrics and alerts.
	Observe ObserveOptions
	// Backup configures scheduled backups.
	Backup BackupOptions
	// Archive configures continuous backup, for point-in-time restore.
	Archive ArchiveOptions
	// Standby configures replication to or from another site.
	Standby StandbyOptions
	// HoldFormat keeps a rollback possible. The node vetoes every change of format,
	// including [Admin.FinalizeUpgrade], and a directory or cluster that it creates
	// can be opened by the previous release. Calls that need a newer format return
	// [ErrUnavailable]. It has no effect once the upgrade to this release has been
	// finalized, or on a node that joins such a cluster.
	HoldFormat bool
	// OnFatal is called once, with the cause, when the node is fenced. A node is
	// fenced, and stops serving, if its disk fails, it is removed from the cluster,
	// or another node is running on a copy of its directory. Close does not trigger
	// OnFatal.
	//
	// OnFatal must not call the cache. Close waits up to 5 seconds for it to
	// return, even when called from OnFatal itself. To close a fenced cache, wait
	// on [Cache.Done].
	OnFatal func(error)
}

// EvictionRule bounds the size of the keys whose primaries start with a prefix. When
// they exceed MaxBytes, the least recently used are removed, and watches report
// [EventExpire] for them. A primary that fits one batch (see [LimitOptions]) is removed
// as a whole. Larger primaries lose single items, unless a node has [EvictWholeLabel].
//
// The bound is soft: the size can exceed it by a quarter during writes, and returns to
// between 80% and 100% of it afterward. Locks and the leases of a [Loader] are never
// evicted. There can be up to 64 rules, which must not overlap.
//
//	type EvictionRule struct {
//		// Prefix selects the primaries. It must not be empty, unless All is set.
//		Prefix string
//		// MaxBytes bounds their keys and values in the whole cluster. Replicas count once.
//		MaxBytes int64
//		// All selects every primary. Prefix must then be empty.
//		All bool
//	}
type EvictionRule = base.EvictionRule

// EvictionStatus is an eviction rule with its current usage.
//
//	type EvictionStatus struct {
//		EvictionRule
//		// Bytes is the size of the rule's keys and values in the whole cluster, as last measured.
//		Bytes int64
//		// Evicted is the number of keys that this node has evicted under the rule since it was opened.
//		Evicted int64
//	}
type EvictionStatus = base.EvictionStatus

// Durability determines when a write is acknowledged.
type Durability int

const (
	// Synced acknowledges a write after it is synced to disk, so it survives a
	// process crash or power loss. Concurrent writes share one sync. This is the
	// default.
	Synced Durability = iota
	// Relaxed acknowledges a write once it is in the write-ahead log, which is
	// synced every SyncInterval. A process crash or power loss can lose the most
	// recent writes, but never leaves a gap among earlier ones.
	Relaxed
)

// String returns "synced" or "relaxed".
func (d Durability) String() string { return enumName("durability", int(d), "synced", "relaxed") }

// Compression selects how data files are compressed. It can be changed on any Open;
// existing files are converted as they are compacted.
type Compression int

const (
	// CompressionFast uses a fast algorithm on all levels. This is the default.
	CompressionFast Compression = iota
	// CompressionNone disables compression. Use it for values that are already
	// compressed or encrypted.
	CompressionNone
	// CompressionZstd uses zstd for the lower levels, which hold most of the data.
	// It trades CPU time for smaller files.
	CompressionZstd
)

// String returns "fast", "none" or "zstd".
func (c Compression) String() string {
	return enumName("compression", int(c), "fast", "none", "zstd")
}

// StorageOptions configures the storage engine.
type StorageOptions struct {
	// Durability is [Synced] (the default) or [Relaxed].
	Durability Durability
	// SyncInterval is how often the log is synced with [Relaxed], and so the most
	// that a power failure can lose. It ranges from 1 ms to 1 minute; the default
	// is 1 second. It is ignored with Synced.
	SyncInterval time.Duration
	// MemTableBytes is the size at which a memtable is flushed to disk, from 1 MiB
	// to 2 GiB. The default is 64 MiB. There are normally two memtables, or three
	// when writes outpace flushing. Queued writes use up to twice this size in
	// addition (at least 16 MiB, at most 128 MiB).
	MemTableBytes int64
	// BlockCacheBytes is the size of the cache for table file blocks. The default
	// is a sixteenth of the memory of the machine or container, from 128 to 512 MiB.
	BlockCacheBytes int64
	// ReadCacheBytes is the size of the caches for frequently read values and for scans
	// over many primaries, together. The default is 64 MiB. A negative value disables both.
	ReadCacheBytes int64
	// Compression is [CompressionFast] (the default), [CompressionNone] or
	// [CompressionZstd].
	Compression Compression
	// DiskReserveBytes is the disk space to keep free. While less is free, writes
	// fail with [ErrNoSpace] and reads continue. A negative value disables the
	// reserve.
	//
	// The default is 5% of the disk, up to 1 GiB. On a small disk it is raised to
	// three times MemTableBytes, up to a quarter of the disk. With Cluster.Transient,
	// another 15% of the disk is added, below which Kubernetes would evict the pod.
	DiskReserveBytes int64
}

// ClusterOptions configures a node's cluster membership.
//
// A directory that already belongs to a cluster always rejoins it. Otherwise:
//
//   - Without Peers, the node immediately bootstraps a single-node cluster, keeping
//     any data it stored as a standalone node.
//   - With Peers, it joins their cluster and never bootstraps one.
//   - With Peers and Expect, it bootstraps a cluster together with them.
type ClusterOptions struct {
	// Addr is the host:port to listen on for all node-to-node traffic. Setting it
	// enables clustering. Port 0 picks a free port.
	Addr string
	// Advertise is the host:port that other nodes dial. It defaults to Addr. If
	// Addr is a wildcard address, it defaults to one of the machine's IP addresses,
	// preferring one listed in the certificate.
	Advertise string
	// Peers lists the addresses of any cluster members. It may include this node
	// and nodes that are currently unreachable. A DNS name that resolves to several
	// IP addresses counts as one peer per address.
	//
	// Without Peers, a node with an empty directory bootstraps a cluster. Unless its
	// address is loopback, Open first waits for 10 seconds, and returns [ErrInUse]
	// if an existing cluster has this node or its address as a member.
	Peers []string
	// Name is the cluster name. Nodes with a different name are rejected. The
	// default is "default".
	Name string
	// Expect, if positive, is the number of new nodes, including this one, that
	// bootstrap the cluster together. Bootstrap begins when that many nodes with
	// the same Name, Shards, ReplicationFactor and Expect can reach each other, and
	// all the Peers they list have responded. Additional nodes join afterward.
	Expect int
	// ExpectInferred means that a program derived Expect, here or on a peer, and the user
	// did not choose it. A node whose Peers all have a different Expect then waits for their
	// cluster and joins it. Without ExpectInferred, Open returns [ErrInvalid] in that case.
	ExpectInferred bool
	// ReplicationFactor is the number of replicas of each shard. The default is 3.
	// Given enough nodes, the effective number is odd: 4 acts as 3, and so does 2,
	// because two replicas tolerate no failure. It is used only at bootstrap;
	// change it later with [Admin.ChangeSettings].
	ReplicationFactor int
	// Zone is the node's failure domain. Replicas are spread across zones.
	Zone string
	// Insecure disables TLS between nodes. It is allowed only on loopback
	// addresses.
	Insecure bool
	// DeadNodeGrace is how long a node may be unreachable before its replicas are
	// rebuilt elsewhere. The default is 5 minutes. The cluster leader's value
	// applies until one is set with [Admin.ChangeSettings].
	DeadNodeGrace time.Duration
	// MaxClockOffset is the maximum tolerated clock skew between nodes. The default
	// is 500 ms.
	MaxClockOffset time.Duration
	// SnapshotBytesPerSec limits the bandwidth of snapshot transfers. 0 means
	// unlimited. Values below 64 KiB are raised to 64 KiB.
	SnapshotBytesPerSec int64
	// ReadLeases lets this node serve frequent linearizable reads without asking
	// another node, for the shards that it leads and for those that have three
	// replicas. Set it on all nodes. It takes effect once the upgrade from 0.2.0
	// is finalized. Writes pause for about 100 ms when a node fails.
	//
	// Leases rely on clocks whose rates differ by less than 10 %. A virtual machine
	// that is paused together with its clocks can serve stale reads for up to 90 ms
	// after it resumes. Writes and their conditions never depend on a lease.
	ReadLeases bool
	// Transient says that the node's disk ends with its process or pod, so the cluster
	// may forget the node. [Cache.Leave] then waits for a successor, and [Cache.Ready] for
	// replicas that are being moved. If the node is down for 10 seconds, its replicas are
	// rebuilt on other nodes and it is forgotten. It joins again if it restarts, under the
	// NodeID that its directory has.
	//
	// The data is lost if all such nodes stop together. See docs/embedding-in-kubernetes.md.
	Transient bool
	// NoReplicas makes the node serve all calls and store nothing. It implies Transient.
	// The node needs Peers that hold the data, and no Dir. It never bootstraps a cluster,
	// so it ignores Expect. It leaves the cluster when it is closed.
	//
	// If the cluster is restored or recreated, the node stops with [ErrRemoved], and joins
	// the new cluster when it is opened again. See [Cache.Done].
	//
	// Until the upgrade from 0.5.0 is finalized, Open fails without joining.
	NoReplicas bool
}

// SecurityOptions configures node authentication, audit logging and encryption at
// rest. For access control, see [Session].
type SecurityOptions struct {
	// TLS configures mutual TLS between nodes. It is unused without Cluster.Addr.
	TLS TLSOptions
	// Audit configures the audit log.
	Audit AuditOptions
	// Encryption configures encryption at rest.
	Encryption EncryptionOptions
}

// TLSOptions supplies a node's certificates, either from three files or from a
// Provider. Nodes require TLS 1.3 and verify each other's certificates.
type TLSOptions struct {
	// CertFile is the path of the node's PEM certificate, followed by any
	// intermediates. The certificate must have the serverAuth and clientAuth
	// extended key usages, and must list the host name or IP address that other
	// nodes dial, or else ServerName.
	CertFile string
	// KeyFile is the path of the unencrypted PEM private key. It should be readable
	// only by the user running the node.
	KeyFile string
	// CAFile is the path of the PEM bundle of CAs that sign node certificates. Any
	// certificate they issue is accepted, unless it names another cluster or a
	// removed node, so use a dedicated CA.
	//
	// All three files can be replaced at run time and are reloaded within 30
	// seconds.
	CAFile string
	// Provider supplies the certificates instead of the files. It is called for
	// each new connection, from any goroutine; simultaneous connections share one
	// call. If a call takes longer than 100 ms, the previous result is used. An
	// error rejects new connections, so return the last good certificate to ride
	// out an outage of your secret store.
	//
	// The returned config must set Certificates (or both GetCertificate and
	// GetClientCertificate), and RootCAs, ClientCAs or both. The cache does not
	// modify it, and the provider must not modify it after returning it.
	//
	// InsecureSkipVerify is rejected. Protocol version and session resumption
	// settings are overridden. VerifyPeerCertificate and VerifyConnection are
	// honored. VerifyConnection is also called every 30 seconds for each open
	// connection, and an error closes that connection.
	Provider func() (*tls.Config, error)
	// RequireNodeID accepts only nodes whose certificate contains the URI
	// spiffe://<cluster>/node/<NodeID>. This applies to the local certificate too.
	// If Options.NodeID is empty, a new node takes its ID from the certificate.
	RequireNodeID bool
	// ServerName is the host name that this node expects in the certificates of all
	// nodes, instead of the host that it dials. With it, nodes whose addresses are not
	// known in advance can share one certificate. The name need not resolve. Open
	// fails unless this node's own certificate lists it. It replaces the ServerName
	// of a Provider's config.
	//
	// A shared certificate identifies no node, so it cannot be combined with
	// RequireNodeID, and it stays valid when a node is removed.
	ServerName string
}

// LimitOptions bounds the size and number of calls. An oversized call fails with
// [ErrTooLarge] before doing any work. Too many concurrent writes fail with
// [ErrOverloaded].
type LimitOptions struct {
	// MaxValueBytes is the maximum size of a value. The default is 1 MiB and the
	// maximum is 4 MiB.
	MaxValueBytes int
	// MaxBatchOps is the maximum number of operations in a batch or transaction,
	// and of keys in a [Cache.MultiGet]. The default is 1,000 and the maximum is
	// 100,000.
	MaxBatchOps int
	// MaxBatchBytes is the maximum total size of the keys and values in a batch or
	// transaction. The default is 4 MiB and the maximum is 16 MiB. It does not
	// apply to a batch with a single operation.
	MaxBatchBytes int
	// MaxInFlight is the maximum number of pending writes. The default is 65,536
	// and the maximum is 1,000,000. Pending keys and values are also limited to 128
	// MiB in total.
	MaxInFlight int
	// CallTimeout limits each wait for a quorum or the disk when the context has no
	// deadline. It ranges from 1 ms to 24 hours; the default is 30 seconds. A
	// context deadline overrides it, except in Watch.
	CallTimeout time.Duration
	// Inferred means that a program derived the limits for values and batches, and the user
	// did not choose them. A node without replicas then keeps each limit for which the cluster
	// has the default. Otherwise the cluster's [Requirements] cap them.
	Inferred bool
}

// RequestOptions configures the retention of request IDs (see [WithRequestID]). A
// cluster uses the highest values of its nodes: see [Requirements].
//
// The IDs that clients and locks generate for their own retries are retained for at
// most 10 minutes, and at most 100,000 per shard. Until an upgrade from 0.6.0 is
// finalized, those are the defaults for all IDs.
type RequestOptions struct {
	// Retention is how long an ID is retained, from 1 second to 7 days. The default
	// is 24 hours.
	Retention time.Duration
	// MaxPerShard is the number of IDs each shard retains; the oldest are dropped
	// first. The maximum is 10,000,000. By default the number is not limited, and
	// writes with a new ID return [ErrNoSpace] while IDs take half of the disk, or
	// 256 MiB without a Dir.
	//
	// A cluster always retains an ID for at least a minute, because an abandoned
	// write can remain in flight that long (or longer, if its machine is
	// suspended).
	MaxPerShard int
	// DropOnReshard lets a restore into another number of shards leave out the oldest
	// IDs from before the finalization of 0.7.0, if they are too many to copy. A retry
	// of their writes is then applied again. Without it, such a restore fails.
	DropOnReshard bool
}

// ObserveOptions configures logging, metrics and alerts.
type ObserveOptions struct {
	// Logger receives startup, shutdown, failure, alert and slow-operation
	// messages. If nil, nothing is logged. The handler must not call the cache,
	// which may be holding locks.
	//
	// The cache waits up to 250 ms for the handler. If it blocks longer, for
	// example on a full pipe, up to 4,096 records are queued and further ones are
	// dropped and counted.
	Logger *slog.Logger
	// Registerer, if not nil, is where the cache registers its Prometheus metrics.
	// Close unregisters them. Caches with different NodeIDs can share a Registerer.
	// If it adds a label that the cache also uses, such as node or version, the
	// cache's label is renamed to cache_node or cache_version.
	Registerer prometheus.Registerer
	// SlowOp is the latency at which an operation is logged and listed by
	// [Admin.SlowOps]. 0 disables this. Backups and compactions are excluded.
	// The Logger's handler gets the values of the call's context, such as a trace ID.
	SlowOp time.Duration
	// OnAlert is called when an alert fires or resolves. Calls are serialized, and
	// a slow callback is handled like a slow Logger. It must not call the cache.
	// Close waits up to 5 seconds for OnAlert and the Logger, and does not call
	// them again if that wait times out. Close resolves no alert: the next start
	// does, if it has not fired again within five minutes.
	OnAlert func(Alert)
	// Alerts sets the thresholds for alerts on latency, errors, slow disks and
	// similar conditions.
	Alerts AlertOptions
	// CheckRestart, if not nil, returns an error if your program would not start
	// again, for example because one of its own files is gone. [Admin.CanStop] calls
	// it on the node that is to stop, besides [Preflight]. It should take a few
	// seconds at most, and must not call the cache.
	CheckRestart func(context.Context) error
}

// AlertOptions sets alert thresholds. A zero field selects the default. A negative
// threshold disables the alert. For must not be negative.
//
//	type AlertOptions struct {
//		// For is how long a threshold must be exceeded before its alert fires. The
//		// default is 5 minutes.
//		For time.Duration
//		// ErrorShare is the fraction of operations that may fail because shards are
//		// unavailable, overloaded, out of space or corrupt. The default is 0.01.
//		ErrorShare float64
//		// SlowReads and SlowWrites are p99 latency thresholds for each type of
//		// operation, excluding scans, View and Update. The default is 100 ms.
//		SlowReads, SlowWrites time.Duration
//		// SlowSyncs is the p99 latency threshold for fsync. The default is 100 ms.
//		SlowSyncs time.Duration
//		// ReplicaLag is the number of log entries by which a replica may lag. The
//		// default is 10,000.
//		ReplicaLag int64
//		// HotKeyShare is the fraction of all operations that one key may receive, once
//		// it receives at least 500 per second. The default is 0.3.
//		HotKeyShare float64
//		// UnusualLatency is the factor by which the p99 latency of puts and gets may
//		// exceed that of recent hours. The default is 10. It is ignored below 10 ms and
//		// in the first hour after startup.
//		UnusualLatency float64
//		// UnusualRate is the factor by which the read or write rate may differ from
//		// that of recent hours. It is disabled by default, because nights and batch
//		// jobs normally differ from daytime load.
//		UnusualRate float64
//		// CertificateExpiry is how long before the node's certificate expires its alert
//		// fires. The default is 14 days, but at most a quarter of the certificate's
//		// lifetime, or 4% of a lifetime of up to 35 days. A CA is reported 30 days
//		// ahead, or earlier if this is longer. If it is negative, the node's own
//		// certificate is reported only once it has expired.
//		CertificateExpiry time.Duration
//	}
//
//	// Faults validates the options. It calls tell for each invalid field, with its value and a description of the allowed values.
//	func (o AlertOptions) Faults(tell func(field string, value any, why string))
//
//	// WithDefaults returns the options with zero values replaced by their defaults, and negative thresholds by infinite ones.
//	func (o AlertOptions) WithDefaults() AlertOptions
type AlertOptions = base.AlertOptions
