package server

import (
	"cmp"
	"flag"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// tuningConfig holds flags that pass straight to an option. Zero selects the library's default.
type tuningConfig struct {
	requests      cache.RequestOptions
	maxInFlight   int
	diskReserveMB int

	// These take effect in a cluster, but do not make a server a cluster node.
	clusterName    string
	requireNodeID  bool
	tlsServerName  string
	maxClockOffset time.Duration
	snapshotMB     int
}

func (t *tuningConfig) storageFlags(fs *flag.FlagSet) {
	fs.Var(flagvalue.Duration(&t.requests.Retention, 0), "request-id-retention", "`duration` for which a retry with the same request ID or Idempotency-Key is applied only once (default: 24h)")
	fs.IntVar(&t.requests.MaxPerShard, "request-ids-per-shard", 0, "maximum `number` of request IDs that a shard retains (default: no limit)")
	fs.BoolVar(&t.requests.DropOnReshard, "restore-drop-request-ids", false, "let a restore with other --shards drop request IDs from before 0.7.0 that are too many to copy")
	fs.IntVar(&t.maxInFlight, "max-in-flight", 0, "maximum `number` of pending writes; further ones are rejected as overloaded (default: 65536)")
	fs.IntVar(&t.diskReserveMB, "disk-reserve-mb", 0, "`size` in MiB of free disk space below which writes are rejected; -1 disables the reserve (default: 5% of the disk, up to 1024)")
}

func (t *tuningConfig) clusterFlags(fs *flag.FlagSet) {
	fs.StringVar(&t.clusterName, "cluster-name", "", "`name` of the cluster; nodes and node certificates with another one are rejected (default: default)")
	fs.BoolVar(&t.requireNodeID, "require-node-id", false, "accept only node certificates with the URI spiffe://CLUSTER/node/NODE")
	fs.StringVar(&t.tlsServerName, "tls-server-name", "", "host `name` to verify in node certificates instead of the dialed host, so that all nodes can share one certificate")
	fs.Var(flagvalue.Duration(&t.maxClockOffset, 0), "max-clock-offset", "maximum `duration` by which the clocks of nodes may differ (default: 500ms)")
	fs.IntVar(&t.snapshotMB, "snapshot-mb-per-sec", 0, "maximum `rate` of snapshot transfers in MiB per second (default: unlimited)")
}

func (t *tuningConfig) validate(fault func(bad bool, format string, args ...any)) {
	const least = cache.DefaultRequestRetention // clients rely on it for their automatic retries
	bounds(fault, "request-id-retention", cmp.Or(t.requests.Retention, least), least, 7*24*time.Hour)
	bounds(fault, "disk-reserve-mb", t.diskReserveMB, -1, 1<<30)
	bounds(fault, "snapshot-mb-per-sec", t.snapshotMB, 0, 1<<20)
}

func (t *tuningConfig) setCluster(opts *cache.Options) {
	opts.Cluster.Name = t.clusterName
	opts.Cluster.MaxClockOffset = t.maxClockOffset
	opts.Cluster.SnapshotBytesPerSec = int64(t.snapshotMB) << 20
	opts.Security.TLS.RequireNodeID = t.requireNodeID
	opts.Security.TLS.ServerName = t.tlsServerName
}
