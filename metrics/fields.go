package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/base"
)

// field maps one number of base.Stats to a Prometheus metric.
type field struct {
	name, help string
	kind       prometheus.ValueType
	value      func(*base.Stats) float64
}

// shown reports whether the metric is currently exported. The metrics of the scan cache appear once it has been used, and
// requests_remembered_bytes only while request IDs are retained.
func (f field) shown(s *base.Stats) bool {
	if f.name == "requests_remembered_bytes" {
		return s.RequestBytes > 0
	}
	return s.Storage.ScanCacheHits+s.Storage.ScanCacheMisses > 0 || !strings.HasPrefix(f.name, "storage_scan_cache_")
}

// fields lists the metrics that come from base.Stats. A test compares the list with the struct, so that a new field is not forgotten.
func fields() []field { return append(nodeFields(), storageFields()...) }

func nodeFields() []field {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	type stats = base.Stats
	return []field{
		{"uptime_seconds", "Time since the cache was opened.", gauge,
			func(s *stats) float64 { return s.Uptime.Seconds() }},
		{"shards", "Number of shards in the data directory.", gauge,
			func(s *stats) float64 { return float64(s.Shards) }},
		{"in_flight_writes", "Number of pending writes.", gauge,
			func(s *stats) float64 { return float64(s.InFlight) }},
		{"refused_writes_total", "Writes rejected because too many were pending.", counter,
			func(s *stats) float64 { return float64(s.Refused) }},
		{"transaction_reruns_total", "Times that the function of a View or Update was run again.", counter,
			func(s *stats) float64 { return float64(s.Reruns) }},
		{"requests_remembered", "Number of request IDs whose results are retained.", gauge,
			func(s *stats) float64 { return float64(s.Requests) }},
		{"requests_remembered_bytes", "Estimated space that the retained request IDs take.", gauge,
			func(s *stats) float64 { return float64(s.RequestBytes) }},
		{"backup_last_success_timestamp_seconds", "Unix time of this node's last backup, or 0 if there is none.", gauge,
			func(s *stats) float64 { return float64(s.Backup.LastUnix) }},
		{"backup_duration_seconds", "Duration of the last backup.", gauge,
			func(s *stats) float64 { return s.Backup.Duration.Seconds() }},
		{"backup_bytes", "Size of the last backup.", gauge,
			func(s *stats) float64 { return float64(s.Backup.Bytes) }},
	}
}

func storageFields() []field {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	type stats = base.Stats
	return []field{
		{"storage_disk_bytes", "Disk space used by the data directory.", gauge,
			func(s *stats) float64 { return float64(s.Storage.DiskBytes) }},
		{"storage_raft_log_bytes", "Disk space used by the Raft log, which is part of the data directory.", gauge,
			func(s *stats) float64 { return float64(s.Storage.RaftLogBytes) }},
		{"storage_disk_free_bytes", "Free space on the file system.", gauge,
			func(s *stats) float64 { return float64(s.Storage.DiskFreeBytes) }},
		{"storage_disk_size_bytes", "Total size of the file system, or 0 if unknown.", gauge,
			func(s *stats) float64 { return float64(s.Storage.DiskSizeBytes) }},
		{"storage_disk_reserve_bytes", "Free space below which writes are rejected.", gauge,
			func(s *stats) float64 { return float64(s.Storage.ReserveBytes) }},
		{"storage_memtable_bytes", "Memory used by memtables.", gauge,
			func(s *stats) float64 { return float64(s.Storage.MemTableBytes) }},
		{"storage_block_cache_bytes", "Memory used by the block cache.", gauge,
			func(s *stats) float64 { return float64(s.Storage.BlockCacheBytes) }},
		{"storage_block_cache_hits_total", "Block cache hits.", counter,
			func(s *stats) float64 { return float64(s.Storage.BlockCacheHits) }},
		{"storage_block_cache_misses_total", "Block cache misses.", counter,
			func(s *stats) float64 { return float64(s.Storage.BlockCacheMisses) }},
		{"storage_read_cache_bytes", "Memory used by the read cache.", gauge,
			func(s *stats) float64 { return float64(s.Storage.ReadCacheBytes) }},
		{"storage_read_cache_items", "Items in the read cache.", gauge,
			func(s *stats) float64 { return float64(s.Storage.ReadCacheItems) }},
		{"storage_read_cache_hits_total", "Read cache hits.", counter,
			func(s *stats) float64 { return float64(s.Storage.ReadCacheHits) }},
		{"storage_read_cache_misses_total", "Read cache misses.", counter,
			func(s *stats) float64 { return float64(s.Storage.ReadCacheMisses) }},
		{"storage_scan_cache_bytes", "Memory used by the scan cache.", gauge,
			func(s *stats) float64 { return float64(s.Storage.ScanCacheBytes) }},
		{"storage_scan_cache_hits_total", "Pages of scans that the scan cache served.", counter,
			func(s *stats) float64 { return float64(s.Storage.ScanCacheHits) }},
		{"storage_scan_cache_misses_total", "Scans that had to seek in every shard.", counter,
			func(s *stats) float64 { return float64(s.Storage.ScanCacheMisses) }},
		{"storage_wal_bytes", "Size of the write-ahead log.", gauge,
			func(s *stats) float64 { return float64(s.Storage.WALBytes) }},
		{"storage_flushes_total", "Memtable flushes.", counter,
			func(s *stats) float64 { return float64(s.Storage.Flushes) }},
		{"storage_compactions_total", "Completed compactions.", counter,
			func(s *stats) float64 { return float64(s.Storage.Compactions) }},
		{"storage_compaction_seconds_total", "Time spent in compactions.", counter,
			func(s *stats) float64 { return s.Storage.CompactionTime.Seconds() }},
		{"storage_compaction_bytes_total", "Bytes written by compactions.", counter,
			func(s *stats) float64 { return float64(s.Storage.CompactionBytes) }},
		{"storage_compaction_debt_bytes", "Estimated bytes still to be compacted.", gauge,
			func(s *stats) float64 { return float64(s.Storage.CompactionDebt) }},
		{"storage_read_amplification", "Read amplification: the number of sorted runs a read may have to search.", gauge,
			func(s *stats) float64 { return float64(s.Storage.ReadAmp) }},
		{"storage_write_stalls_total", "Write stalls caused by pending flushes or compactions.", counter,
			func(s *stats) float64 { return float64(s.Storage.WriteStalls) }},
		{"storage_sync_p99_seconds", "99th percentile fsync latency over the last one to two minutes.", gauge,
			func(s *stats) float64 { return s.Storage.SyncP99.Seconds() }},
	}
}
