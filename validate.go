package cache

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/memorylimit"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/security"
	"github.com/distributedcache/cache/storage"
)

// The allowed ranges of options, in addition to the exported hard limits.
const (
	maxNodeIDBytes     = 128
	minSyncInterval    = time.Millisecond // with less, the disk would do nothing but sync
	maxSyncInterval    = time.Minute      // with more, syncing protects almost nothing
	minMemTableBytes   = 1 << 20          // with less, table files would be too small to be efficient
	maxCacheBytes      = 1 << 50          // more than any machine has; sums with it fit in 64 bits
	maxMemTableBytes   = 2 << 30          // the engine's offsets into a memtable have 32 bits
	maxInFlight        = 1_000_000        // each waiting write costs about a kilobyte and a goroutine
	minCallTimeout     = time.Millisecond // with less, no write could complete
	maxCallTimeout     = 24 * time.Hour
	minRequestRetain   = time.Second // with less, IDs would expire before a retry arrives
	maxRequestRetain   = base.MaxRequestRetention
	maxRequestPerShard = 10_000_000 // about a gigabyte on disk for each shard

	minHistoryRetention = time.Minute // with less, a watcher could not resume after a restart
	maxHistoryRetention = 7 * 24 * time.Hour

	minBackupEvery = time.Minute // with less, a node would do nothing but take backups
	maxBackupEvery = 365 * 24 * time.Hour
	maxBackupsKept = 10_000

	minArchiveInterval  = 10 * time.Millisecond // a single upload takes longer than this
	maxArchiveRetention = 100 * 365 * 24 * time.Hour

	maxPeers             = 128
	maxExpect            = 128
	maxReplicationFactor = 7 // more replicas slow every write, for little added safety
	maxClusterNameBytes  = 128
	maxZoneBytes         = 64
	maxAddressBytes      = 260 // a DNS name and a port
	minDeadNodeGrace     = time.Second
	maxDeadNodeGrace     = 30 * 24 * time.Hour
	minClockOffset       = 10 * time.Millisecond // the measurement of clock offsets is no more precise than this
	maxClockOffset       = time.Hour
	minSnapshotRate      = 64 << 10 // with less, the receiver of a snapshot transfer times out
)

// Validate checks the options without accessing Dir. It returns nil if they are
// valid. Otherwise it returns all problems joined into one error. Each names the
// field, its value and the allowed values, and wraps [ErrInvalid].
func (o *Options) Validate() error {
	if o == nil {
		return invalidf("the options are nil")
	}
	var f faults
	if why := badNodeID(o.NodeID); why != "" {
		f.add("NodeID", o.NodeID, why)
	}
	f.within("Shards", int64(o.Shards), 1, MaxShards)
	if strings.IndexByte(o.Dir, 0) >= 0 {
		f.add("Dir", o.Dir, "the path must not contain NUL bytes")
	}
	if err := base.CheckLabels(o.Labels); err != nil {
		f = append(f, err)
	}
	if err := base.CheckEviction(o.Eviction); err != nil {
		f = append(f, err)
	}
	f.inMemory(o)
	f.localPaths(o)
	f.storage(&o.Storage)
	f.cluster(o)
	f.tls(&o.Security.TLS)
	f.audit(&o.Security.Audit, o.Dir)
	f.within("Limits.MaxValueBytes", int64(o.Limits.MaxValueBytes), 1, HardMaxValueBytes)
	f.within("Limits.MaxBatchOps", int64(o.Limits.MaxBatchOps), 1, HardMaxBatchOps)
	f.within("Limits.MaxBatchBytes", int64(o.Limits.MaxBatchBytes), 1, HardMaxBatchBytes)
	f.within("Limits.MaxInFlight", int64(o.Limits.MaxInFlight), 1, maxInFlight)
	f.durationWithin("Limits.CallTimeout", o.Limits.CallTimeout, minCallTimeout, maxCallTimeout)
	f.durationWithin("Requests.Retention", o.Requests.Retention, minRequestRetain, maxRequestRetain)
	f.within("Requests.MaxPerShard", int64(o.Requests.MaxPerShard), 1, maxRequestPerShard)
	f.durationWithin("History.Retention", o.History.Retention, minHistoryRetention, maxHistoryRetention)
	f.durationWithin("Backup.Every", o.Backup.Every, minBackupEvery, maxBackupEvery)
	f.within("Backup.Keep", int64(o.Backup.Keep), 1, maxBackupsKept)
	if o.Backup.Every > 0 && o.Backup.Dir == "" {
		f.add("Backup.Dir", o.Backup.Dir, "Backup.Every requires a backup directory")
	}
	f.archive(&o.Archive, &o.History)
	f.standby(o)
	if o.Observe.SlowOp < 0 {
		f.add("Observe.SlowOp", o.Observe.SlowOp, "the value must not be negative; 0 disables it")
	}
	o.Observe.Alerts.Faults(func(field string, value any, why string) { f.add("Observe.Alerts."+field, value, why) })
	return errors.Join(f...)
}

// faults collects the validation errors of options. Each of its methods validates a field or a group of fields, and appends any errors.
type faults []error

func (f *faults) add(field string, value any, why string) {
	if s, ok := value.(string); ok {
		value = fmt.Sprintf("%q", s)
	}
	*f = append(*f, invalidf("%s is %v: %s", field, value, why))
}

// within requires value to be 0, for the default, or in [low, high].
func (f *faults) within(field string, value, low, high int64) {
	if value != 0 && (value < low || value > high) {
		f.add(field, value, fmt.Sprintf("the value must be from %d to %d, or 0 for the default", low, high))
	}
}

func (f *faults) durationWithin(field string, value, low, high time.Duration) {
	if value != 0 && (value < low || value > high) {
		f.add(field, value, fmt.Sprintf("the value must be from %v to %v, or 0 for the default", low, high))
	}
}

// inMemory rejects an empty Dir, which often comes from an unset variable, if other options show that the data is meant to persist.
func (f *faults) inMemory(o *Options) {
	if o.InMemory && o.Dir != "" {
		f.add("InMemory", true, "Dir is also set; use only one of them")
	}
	if o.Dir != "" || o.InMemory || o.Cluster.NoReplicas {
		return
	}
	var despite string
	switch {
	case o.Backup.Every > 0:
		despite = "Backup.Every is set"
	case o.Archive.Store != nil:
		despite = "Archive.Store is set"
	case o.Standby.Source != nil:
		despite = "Standby.Source is set"
	case o.Security.Encryption.Keys != nil:
		despite = "Security.Encryption.Keys is set"
	case o.Cluster.reachesOtherMachines():
		despite = "the cluster address is not loopback"
	default:
		return
	}
	f.add("Dir", "", "the data would be lost on Close, although "+despite+"; set Dir, or set InMemory if you intend that")
}

// reachesOtherMachines reports whether the node listens on, or advertises, an address that is not loopback. It is false with Insecure,
// which allows only loopback addresses.
func (c *ClusterOptions) reachesOtherMachines() bool {
	return !c.Insecure && slices.ContainsFunc([]string{c.Addr, c.Advertise}, func(addr string) bool {
		host, _, err := net.SplitHostPort(addr)
		return err == nil && host != "localhost" && !net.ParseIP(host).IsLoopback()
	})
}

// localPaths rejects URLs in the options that specify files and directories.
func (f *faults) localPaths(o *Options) {
	tls := &o.Security.TLS
	for _, p := range [][2]string{
		{"Dir", o.Dir}, {"Backup.Dir", o.Backup.Dir}, {"Security.Audit.Dir", o.Security.Audit.Dir},
		{"Security.TLS.CertFile", tls.CertFile}, {"Security.TLS.KeyFile", tls.KeyFile}, {"Security.TLS.CAFile", tls.CAFile},
	} {
		if base.URLScheme(p[1]) != "" {
			f.add(p[0], p[1], base.NotLocal)
		}
	}
}

// archive validates the archive options. The history must last for several upload intervals, so that the alert fires before changes
// are lost.
func (f *faults) archive(a *ArchiveOptions, h *HistoryOptions) {
	f.durationWithin("Archive.Interval", a.Interval, minArchiveInterval, max(cmp.Or(h.Retention, DefaultHistoryRetention), minHistoryRetention)/8)
	f.durationWithin("Archive.BaseEvery", a.BaseEvery, minBackupEvery, maxBackupEvery)
	f.durationWithin("Archive.Retention", a.Retention, minBackupEvery, maxArchiveRetention)
	f.durationWithin("Archive.MaxLag", a.MaxLag, base.MinArchiveLag, base.MaxArchiveLag)
	for _, lineage := range a.StartBeside {
		if id := archiver.ParseLineage(lineage); id == 0 || archiver.LineageName(id) != lineage {
			f.add("Archive.StartBeside", lineage, "each value must be the ID of a lineage, as cachectl archive status shows it")
		}
	}
	if a.MaxLag != 0 && a.Store == nil {
		f.add("Archive.MaxLag", a.MaxLag, "it requires Archive.Store")
	}
	if a.Store != nil && h.MaxBytes < 0 {
		f.add("History.MaxBytes", h.MaxBytes, "Archive.Store requires the history")
	}
}

func (f *faults) storage(s *StorageOptions) {
	if s.Durability < Synced || s.Durability > Relaxed {
		f.add("Storage.Durability", int(s.Durability), "the value must be Synced or Relaxed")
	}
	if s.Compression < CompressionFast || s.Compression > CompressionZstd {
		f.add("Storage.Compression", int(s.Compression), "the value must be CompressionFast, CompressionNone or CompressionZstd")
	}
	f.durationWithin("Storage.SyncInterval", s.SyncInterval, minSyncInterval, maxSyncInterval)
	f.within("Storage.MemTableBytes", s.MemTableBytes, minMemTableBytes, maxMemTableBytes)
	f.within("Storage.BlockCacheBytes", s.BlockCacheBytes, 0, maxCacheBytes)
}

// cluster validates the cluster options. Without Addr, all of them must be unset. With Addr, they must let the node find and
// authenticate its peers.
func (f *faults) cluster(o *Options) {
	c := &o.Cluster
	if c.Addr == "" {
		f.notClustered(c)
		return
	}
	f.address("Cluster.Addr", c.Addr, false)
	if c.Advertise != "" {
		f.address("Cluster.Advertise", c.Advertise, true)
		if strings.ContainsAny(c.Advertise, "/@ ") {
			f.add("Cluster.Advertise", c.Advertise, "the value must be host:port, without a space, a slash or @")
		}
	}
	for i, p := range c.Peers {
		f.address(fmt.Sprintf("Cluster.Peers[%d]", i), p, true)
	}
	if len(c.Peers) > maxPeers {
		f.add("Cluster.Peers", len(c.Peers), fmt.Sprintf("at most %d are allowed; a few reliable peers are enough", maxPeers))
	}
	f.label("Cluster.Name", c.Name, maxClusterNameBytes)
	f.label("Cluster.Zone", c.Zone, maxZoneBytes)
	f.within("Cluster.Expect", int64(c.Expect), 1, maxExpect)
	f.within("Cluster.ReplicationFactor", int64(c.ReplicationFactor), 1, maxReplicationFactor)
	f.durationWithin("Cluster.DeadNodeGrace", c.DeadNodeGrace, minDeadNodeGrace, maxDeadNodeGrace)
	f.durationWithin("Cluster.MaxClockOffset", c.MaxClockOffset, minClockOffset, maxClockOffset)
	if c.SnapshotBytesPerSec < 0 {
		f.add("Cluster.SnapshotBytesPerSec", c.SnapshotBytesPerSec, "the value must not be negative; 0 means unlimited")
	}
	if c.Expect > 1 && len(c.Peers) == 0 {
		f.add("Cluster.Expect", c.Expect, "list the nodes that bootstrap the cluster together in Cluster.Peers")
	}
	if c.NoReplicas && len(c.Peers) == 0 {
		f.add("Cluster.NoReplicas", true, "list nodes that hold the data in Cluster.Peers")
	}
	if host, _, err := net.SplitHostPort(c.Addr); c.Insecure && err == nil && !maybeLoopback(host) {
		f.add("Cluster.Addr", c.Addr, "Cluster.Insecure allows only loopback addresses, such as 127.0.0.1 or [::1]; set Security.TLS to use others")
	}
	t := &o.Security.TLS
	certified := t.Provider != nil || t.CertFile != "" || t.KeyFile != "" || t.CAFile != ""
	switch {
	case c.Insecure && certified:
		f.add("Cluster.Insecure", true, "Security.TLS is also set; use only one of them")
	case !c.Insecure && !certified:
		f.add("Cluster.Insecure", false, "set Security.TLS to this node's certificates, or set Insecure to disable TLS on loopback addresses")
	}
	if o.Storage.Durability == Relaxed {
		f.add("Storage.Durability", o.Storage.Durability, "Relaxed is only for standalone nodes; a cluster acknowledges a write once a quorum has it on disk")
	}
}

// maybeLoopback reports whether host may be a loopback address. Any host name may, because it is not resolved here.
func maybeLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host != "" && (ip == nil || ip.IsLoopback())
}

// notClustered rejects every cluster option that is set on a standalone node.
func (f *faults) notClustered(c *ClusterOptions) {
	v := reflect.ValueOf(*c)
	for i := range v.NumField() {
		field := v.Field(i)
		if field.IsZero() || (field.Kind() == reflect.Slice && field.Len() == 0) {
			continue
		}
		f.add("Cluster."+v.Type().Field(i).Name, field.Interface(), "the option requires Cluster.Addr; omit it to run a standalone node")
	}
}

// address requires the form host:port. If other nodes dial the address, it also requires a specific host and a nonzero port.
func (f *faults) address(field, addr string, dialled bool) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || len(addr) > maxAddressBytes {
		f.add(field, addr, "the value must be host:port, such as 10.0.0.1:7000 or [::1]:7000")
		return
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		f.add(field, addr, "the port must be a number from 1 to 65535")
		return
	}
	ip := net.ParseIP(host)
	if dialled && (n == 0 || host == "" || (ip != nil && ip.IsUnspecified())) {
		f.add(field, addr, "other nodes must be able to dial it; specify a host and a port")
	}
}

// label requires text to be printable and no longer than most bytes.
func (f *faults) label(field, text string, most int) {
	if len(text) > most {
		f.add(field, text, fmt.Sprintf("the value has %d bytes, at most %d are allowed", len(text), most))
		return
	}
	for _, c := range text {
		if !unicode.IsPrint(c) {
			f.add(field, text, "the value must contain only printable characters")
			return
		}
	}
}

// tls requires all three certificate files, or a provider, or neither.
func (f *faults) tls(t *TLSOptions) {
	files := []struct{ field, value string }{
		{"Security.TLS.CertFile", t.CertFile}, {"Security.TLS.KeyFile", t.KeyFile}, {"Security.TLS.CAFile", t.CAFile},
	}
	some := t.CertFile != "" || t.KeyFile != "" || t.CAFile != ""
	for _, file := range files {
		switch {
		case strings.IndexByte(file.value, 0) >= 0:
			f.add(file.field, file.value, "the path must not contain NUL bytes")
		case file.value != "" && t.Provider != nil:
			f.add(file.field, file.value, "certificate files and Security.TLS.Provider are mutually exclusive; set only one")
		case file.value == "" && some && t.Provider == nil:
			f.add(file.field, file.value, "the certificate, key and CA file must be set together")
		}
	}
	if t.RequireNodeID && !some && t.Provider == nil {
		f.add("Security.TLS.RequireNodeID", true, "the option requires TLS certificates")
	}
	switch {
	case t.ServerName == "":
	case !isHost(t.ServerName):
		f.add("Security.TLS.ServerName", t.ServerName, "the value must be a host name that the certificates list, without a port, a scheme or a wildcard")
	case !some && t.Provider == nil:
		f.add("Security.TLS.ServerName", t.ServerName, "the option requires TLS certificates")
	case t.RequireNodeID:
		f.add("Security.TLS.ServerName", t.ServerName, "a shared certificate identifies no node, so it cannot be combined with Security.TLS.RequireNodeID")
	}
}

// isHost reports whether a certificate can list text as a DNS name or an IP address.
func isHost(text string) bool {
	if net.ParseIP(text) != nil {
		return true
	}
	const hostCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._"
	return len(text) <= maxAddressBytes && strings.Trim(text, hostCharacters) == ""
}

// badNodeID returns why id is not a valid node ID, or "" if it is valid.
func badNodeID(id string) string {
	if len(id) > maxNodeIDBytes {
		return fmt.Sprintf("the value has %d bytes, at most %d are allowed", len(id), maxNodeIDBytes)
	}
	for _, c := range []byte(id) {
		if c <= ' ' || c > '~' {
			return "the value must contain only printable ASCII characters, without spaces"
		}
	}
	return ""
}

// resolve returns the configuration of a standalone node, with all defaults filled in. resolveCluster adds the cluster's part. The
// options must be valid.
func (o *Options) resolve() node.Config {
	return node.Config{
		Dir:    absolute(o.Dir),
		NodeID: o.NodeID,
		Labels: maps.Clone(o.Labels),
		Shards: o.Shards, // package storage resolves 0, because it knows the directory's shard count
		Storage: storage.Config{ // its Durability and Compression constants have the same values as ours
			Durability:       storage.Durability(o.Storage.Durability),
			MemTableBytes:    cmp.Or(o.Storage.MemTableBytes, DefaultMemTableBytes),
			BlockCacheBytes:  cmp.Or(o.Storage.BlockCacheBytes, memorylimit.BlockCacheBytes(memorylimit.Bytes(os.DirFS("/")))),
			ReadCacheBytes:   cmp.Or(o.Storage.ReadCacheBytes, DefaultReadCacheBytes),
			Compression:      storage.Compression(o.Storage.Compression),
			DiskReserveBytes: o.Storage.DiskReserveBytes,
			HoldFormat:       o.HoldFormat,
			StartUnsplit:     true,
			Keys:             o.Security.Encryption.Keys,
		},
		SyncInterval: cmp.Or(o.Storage.SyncInterval, DefaultSyncInterval),
		Limits: base.Limits{
			MaxValueBytes: cmp.Or(o.Limits.MaxValueBytes, DefaultMaxValueBytes),
			MaxBatchOps:   cmp.Or(o.Limits.MaxBatchOps, DefaultMaxBatchOps),
			MaxBatchBytes: cmp.Or(o.Limits.MaxBatchBytes, DefaultMaxBatchBytes),
			MaxInFlight:   cmp.Or(o.Limits.MaxInFlight, DefaultMaxInFlight),
			CallTimeout:   base.CallTimeout(cmp.Or(o.Limits.CallTimeout, DefaultCallTimeout)),
		},
		History: node.HistoryConfig{
			Retention: cmp.Or(o.History.Retention, DefaultHistoryRetention), MaxBytes: cmp.Or(o.History.MaxBytes, DefaultHistoryMaxBytes),
			Archived: o.Archive.Store != nil,
		},
		Requests: node.RequestConfig{
			Retention:   cmp.Or(o.Requests.Retention, DefaultRequestRetention),
			MaxPerShard: cmp.Or(o.Requests.MaxPerShard, NoRequestLimit),
			BeforeFormat070: base.RequestLimits{
				Retention: cmp.Or(o.Requests.Retention, base.GeneratedRequestRetention),
				PerShard:  cmp.Or(o.Requests.MaxPerShard, base.GeneratedRequestsPerShard),
			},
			DropOnReshard: o.Requests.DropOnReshard,
		},
		Archive: archiver.Options{
			Store: o.Archive.Store, Interval: cmp.Or(o.Archive.Interval, DefaultArchiveInterval),
			BaseEvery: cmp.Or(o.Archive.BaseEvery, DefaultArchiveBaseEvery), Retention: cmp.Or(o.Archive.Retention, DefaultArchiveRetention),
		},
		StartBeside: slices.Clone(o.Archive.StartBeside),
		Standby:     o.standbyConfig(),
		Eviction:    node.SortedEviction(o.Eviction),
		Audit:       o.Security.Audit.resolve(),
		Backup:      node.BackupConfig{Dir: absolute(o.Backup.Dir), Every: o.Backup.Every, Keep: cmp.Or(o.Backup.Keep, DefaultBackupsKept), Roles: o.Backup.Roles},
		Logger:      cmp.Or(o.Observe.Logger, slog.New(slog.DiscardHandler)),
		Registerer:  o.Observe.Registerer,
		SlowOp:      o.Observe.SlowOp,
		OnAlert:     o.Observe.OnAlert,
		Alerts:      o.Observe.Alerts,
		OnFatal:     o.OnFatal,

		CheckRestart: o.Observe.CheckRestart,
	}
}

// resolveCluster returns the node's cluster configuration, or nil for a standalone node.
func (o *Options) resolveCluster() *node.ClusterConfig {
	c := &o.Cluster
	if c.Addr == "" {
		return nil
	}
	grace := c.DeadNodeGrace.Truncate(time.Microsecond) // the catalog stores microseconds
	cfg := &node.ClusterConfig{
		Addr: c.Addr, Advertise: c.Advertise, Peers: slices.Clone(c.Peers), Expect: c.Expect, Zone: c.Zone, Insecure: c.Insecure,
		Name:          cmp.Or(c.Name, DefaultClusterName),
		Replication:   cmp.Or(c.ReplicationFactor, DefaultReplicationFactor),
		DeadNodeGrace: cmp.Or(grace, DefaultDeadNodeGrace),
		Asked:         ClusterSettings{ReplicationFactor: c.ReplicationFactor, DeadNodeGrace: grace},
	}
	cfg.ExpectInferred = c.ExpectInferred
	cfg.AwaitListing = c.reachesOtherMachines()
	cfg.Chosen = Requirements{
		RequestRetention: o.Requests.Retention, RequestsPerShard: o.Requests.MaxPerShard,
		MaxValueBytes: o.Limits.MaxValueBytes, MaxBatchOps: o.Limits.MaxBatchOps, MaxBatchBytes: o.Limits.MaxBatchBytes,
	}
	cfg.LimitsInferred = o.Limits.Inferred
	cfg.Transient, cfg.NoReplicas = c.Transient || c.NoReplicas, c.NoReplicas
	cfg.Raft.MaxClockOffset = cmp.Or(c.MaxClockOffset, DefaultMaxClockOffset)
	cfg.Raft.ReadLeases = c.ReadLeases
	if c.SnapshotBytesPerSec > 0 {
		cfg.Raft.SnapshotBytesPerSecond = max(c.SnapshotBytesPerSec, minSnapshotRate)
	}
	t := &o.Security.TLS
	cfg.TLS = security.TLS{CertFile: absolute(t.CertFile), KeyFile: absolute(t.KeyFile), CAFile: absolute(t.CAFile), Provider: t.Provider}
	cfg.RequireNodeID = t.RequireNodeID
	cfg.ServerName = t.ServerName
	return cfg
}

// absolute makes a path absolute, so that it stays valid if the process changes its working directory. An empty path stays empty.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}

// enumName returns the name of value, or kind(value) if it has none.
func enumName(kind string, value int, names ...string) string {
	if value >= 0 && value < len(names) {
		return names[value]
	}
	return fmt.Sprintf("%s(%d)", kind, value)
}
