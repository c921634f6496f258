package metrics

import (
	"maps"
	"strings"
)

// Rules returns the Prometheus rule that stands for the same condition as an alert, by the name of
// the alert. What follows a colon in a name is not part of it: that says what the alert is about.
func Rules() map[string]string {
	rules := map[string]string{
		"apply_busy":          "ApplyBusy",
		"audit_failed":        "AuditFailed",
		"backup_keys":         "BackupKeys",
		"backup_old":          "BackupOld",
		"callback_hangs":      "CallbackHangs",
		"certificate_expires": "CertificateExpires",
		"certificate_unused":  "CertificateUnused",
		"clock_offset":        "ClockOffset",
		"copies_slow":         "CopiesSlow",
		"data_damaged":        "DataDamaged",
		"disk_filling":        "DiskFullIn4h",
		"disk_hangs":          "DiskHangs",
		"disk_space":          "DiskFull",
		"errors":              "Errors",
		"file_repaired":       "FileRepaired",
		"hot_key":             "HotKey",
		"leaders_move":        "LeadersMove",
		"link_down":           "LinkDown",
		"link_mtu":            "LinkMTU",
		"master_key":          "MasterKey",
		"no_leader":           "ShardWithoutLeader",
		"no_majority":         "NoMajority",
		"node_isolated":       "NodeIsolated",
		"node_silent":         "NodeDown",
		"not_a_member":        "NotAMember",
		"options_ignored":     "OptionsIgnored",
		"other_cluster":       "OtherCluster",
		"out_of_descriptors":  "OutOfDescriptors",
		"reads_slow":          "ReadsSlow",
		"replica_behind":      "ReplicaBehind",
		"replica_damaged":     "ReplicaDamaged",
		"replica_outvoted":    "ReplicaOutvoted",
		"replica_unchecked":   "ReplicaUnchecked",
		"replicas_differ":     "ReplicasDiffer",
		"slow_disk":           "FsyncSlow",
		"slow_node":           "NodeSlow",
		"storage_failed":      "StorageFailed",
		"request_ids_dropped": "RequestIDsDropped",
		"token_ends":          "TokenEnds",
		"under_replicated":    "UnderReplicated",
		"unusual_latency":     "UnusualLatency",
		"unusual_rate":        "UnusualRate",
		"upgrade_pending":     "UpgradePending",
		"versions_ahead":      "VersionsAhead",
		"watch_behind":        "WatchBehind",
		"writes_slow":         "WritesSlow",

		// The server raises these.
		"api_certificate_expires": "APICertificateExpires",
		"api_certificate_unused":  "APICertificateUnused",
		"client_ca_shared":        "ClientCAShared",
		"connections_refused":     "ConnectionsRefused",
		"crl_missing":             "CRLMissing",
		"crl_outdated":            "CRLOutdated",
		"redis_refusals":          "RedisRefusals",
		"seed_outside":            "SeedOutside",
		"identities_invalid":      "IdentitiesInvalid",
		"issuer_unreachable":      "IssuerUnreachable",
	}
	maps.Copy(rules, archiveRules())
	return rules
}

// archiveRules is the part of Rules about archives and standbys.
func archiveRules() map[string]string {
	return map[string]string{
		"archive_behind":        "ArchiveBehind",
		"archive_conflict":      "ArchiveConflict",
		"archive_damaged":       "ArchiveDamaged",
		"archive_gap":           "ArchiveGap",
		"archive_lag_bound":     "ArchiveLagBound",
		"archive_lag_unbounded": "ArchiveLagUnbounded",
		"archive_pruning":       "ArchivePruning",
		"site_conflict":         "SiteConflict",
		"site_lost_writes":      "SiteLostWrites",
		"site_superseded":       "SiteSuperseded",
		"standby_behind":        "StandbyBehind",
		"standby_silent":        "StandbySilent",
		"standby_unready":       "StandbyUnready",
	}
}

// ruleOf returns the rule of an alert by its whole name.
func ruleOf(name string) string {
	kind, _, _ := strings.Cut(name, ":")
	return Rules()[kind]
}
