package server

import "maps"

// optionFlags returns the flag for each field of cache.Options. TestEveryOptionHasAFlag lists the fields without one.
func optionFlags() map[string]string {
	all := map[string]string{
		"Dir":        "data-dir",
		"NodeID":     "node-id",
		"Shards":     "shards",
		"Eviction":   "evict",
		"HoldFormat": "hold-format",

		"Storage.MemTableBytes":    "memtable-mb",
		"Storage.BlockCacheBytes":  "block-cache-mb",
		"Storage.ReadCacheBytes":   "read-cache-mb",
		"Storage.Compression":      "compression",
		"Storage.DiskReserveBytes": "disk-reserve-mb",

		"Cluster.Addr":                "listen-address",
		"Cluster.Advertise":           "advertise",
		"Cluster.Peers":               "seeds",
		"Cluster.Name":                "cluster-name",
		"Cluster.Expect":              "expect",
		"Cluster.ReplicationFactor":   "replication-factor",
		"Cluster.Zone":                "zone",
		"Cluster.Insecure":            "insecure",
		"Cluster.MaxClockOffset":      "max-clock-offset",
		"Cluster.SnapshotBytesPerSec": "snapshot-mb-per-sec",
		"Cluster.ReadLeases":          "read-leases",
		"Cluster.NoReplicas":          "no-replicas",

		"Standby.Bootstrap": "standby",
		"Standby.Source":    "standby-source",
		"Standby.Lineage":   "standby-lineage",
		"Standby.Reads":     "standby-reads",
		"Standby.Delay":     "standby-delay",

		"Security.TLS.CertFile":      "tls-cert",
		"Security.TLS.KeyFile":       "tls-key",
		"Security.TLS.CAFile":        "tls-ca",
		"Security.TLS.RequireNodeID": "require-node-id",
		"Security.TLS.ServerName":    "tls-server-name",
		"Security.Audit.Dir":         "audit-dir",
		"Security.Audit.Data":        "audit-reads",
		"Security.Audit.Strict":      "audit-strict",
		"Security.Audit.KeyHash":     "audit-key-secret",
		"Security.Audit.Retain":      "audit-retain",
		"Security.Encryption.Keys":   "key-file",

		"Limits.MaxValueBytes":   "max-value-mb",
		"Limits.MaxBatchOps":     "max-batch-ops",
		"Limits.MaxInFlight":     "max-in-flight",
		"Requests.Retention":     "request-id-retention",
		"Requests.MaxPerShard":   "request-ids-per-shard",
		"Requests.DropOnReshard": "restore-drop-request-ids",
		"History.Retention":      "history-retention",
		"History.MaxBytes":       "history-mb",

		"Backup.Dir":          "backup-root",
		"Backup.Every":        "backup-every",
		"Backup.Keep":         "backup-keep",
		"Backup.Roles":        "backup-roles",
		"Archive.Store":       "archive",
		"Archive.Interval":    "archive-interval",
		"Archive.BaseEvery":   "archive-base-every",
		"Archive.Retention":   "archive-retention",
		"Archive.MaxLag":      "archive-max-lag",
		"Archive.StartBeside": "archive-start-beside",
	}
	maps.Copy(all, observeOptionFlags())
	return all
}

func observeOptionFlags() map[string]string {
	return map[string]string{
		"Observe.SlowOp":                "slow-op",
		"Observe.OnAlert":               "alert-webhook",
		"Observe.Alerts.For":            "alert-after",
		"Observe.Alerts.ErrorShare":     "alert-errors",
		"Observe.Alerts.SlowReads":      "alert-slow-reads",
		"Observe.Alerts.SlowWrites":     "alert-slow-writes",
		"Observe.Alerts.SlowSyncs":      "alert-slow-syncs",
		"Observe.Alerts.ReplicaLag":     "alert-replica-lag",
		"Observe.Alerts.HotKeyShare":    "alert-hot-key",
		"Observe.Alerts.UnusualLatency": "alert-unusual-latency",
		"Observe.Alerts.UnusualRate":    "alert-unusual-rate",

		"Observe.Alerts.CertificateExpiry": "alert-certificate-expiry",
	}
}
