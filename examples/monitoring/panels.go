package main

import (
	"fmt"
	"strings"
)

// failures is a label matcher for the outcomes that are the server's fault, and not the caller's.
const failures = `outcome=~"unavailable|indeterminate|overloaded|no_space|corrupt|other"`

// one returns a stat panel, which shows a single value and turns yellow and red at the given thresholds. It uses an instant
// query, because a range query would keep showing the last healthy value after the nodes have died. Missing data is shown in red.
func one(title, unit, expr string, yellow, red float64) *panel {
	steps := []options{{"color": "green", "value": nil}, {"color": "yellow", "value": yellow}, {"color": "red", "value": red}}
	if red < yellow { // lower values are worse
		steps = []options{{"color": "red", "value": nil}, {"color": "yellow", "value": red}, {"color": "green", "value": yellow}}
	}
	noData := options{"type": "special", "options": options{"match": "null+nan", "result": options{"text": "No data", "color": "red"}}}
	return &panel{
		Type: "stat", Title: title, Targets: []target{{RefID: "A", Expr: expr, Instant: true}},
		FieldConfig: &fields{options{
			"unit": unit, "noValue": "No data", "mappings": []options{noData}, "thresholds": options{"mode": "absolute", "steps": steps},
		}, []string{}},
		Options: options{"colorMode": "background", "graphMode": "none", "reduceOptions": options{"calcs": []string{"last"}}},
	}
}

// whileUp adapts a ratio of rates for a stat panel. It is 0 instead of NaN in an idle cluster, and has
// no data as soon as all nodes are down, although the rate window still has samples.
func whileUp(expr string) string {
	return of(`((` + expr + `) >= 0 or vector(0)) and on () cache_uptime_seconds{JOB}`)
}

// ofNodes restricts a Go or process metric to cache nodes, in case the job also scrapes other programs.
func ofNodes(expr string) string {
	return of(expr + ` and on (instance) cache_uptime_seconds{JOB}`)
}

// lines returns a time series panel. queries has pairs of a legend and an expression.
func lines(title, unit string, queries ...string) *panel {
	p := &panel{
		Type: "timeseries", Title: title,
		FieldConfig: &fields{options{"unit": unit, "min": 0, "custom": options{"fillOpacity": 5, "showPoints": "never"}}, []string{}},
		Options:     options{"legend": options{"displayMode": "list", "placement": "bottom"}, "tooltip": options{"mode": "multi", "sort": "desc"}},
	}
	for i := 0; i+1 < len(queries); i += 2 {
		p.Targets = append(p.Targets, target{RefID: string(rune('A' + i/2)), LegendFormat: queries[i], Expr: queries[i+1]})
	}
	return p
}

func (p *panel) stacked() *panel {
	p.FieldConfig.Defaults["custom"] = options{"fillOpacity": 40, "showPoints": "never", "stacking": options{"mode": "normal"}}
	return p
}

// signed lets the axis of a time series panel extend below zero.
func (p *panel) signed() *panel {
	delete(p.FieldConfig.Defaults, "min")
	return p
}

func (p *panel) says(text string) *panel {
	p.Description = text
	return p
}

func heat(title, expr string) *panel {
	return &panel{
		Type: "heatmap", Title: title, Targets: []target{{RefID: "A", Expr: expr, LegendFormat: "{{le}}", Format: "heatmap"}},
		Options: options{"calculate": false, "yAxis": options{"unit": "s"}, "color": options{"scheme": "Oranges", "mode": "scheme"}, "cellGap": 0},
	}
}

// of replaces two placeholders in a PromQL expression. JOB becomes a label matcher for the cluster that is selected in the
// dashboard, and [RATE] becomes the rate window that Grafana derives from the width of the graph.
func of(expr string) string {
	return strings.NewReplacer("JOB", `job="$job"`, "[RATE]", "[$__rate_interval]").Replace(expr)
}

// quantile returns the query for the q-quantile of the latency of the operation op, by node.
func quantile(q float64, op string) string {
	return of(fmt.Sprintf(`histogram_quantile(%g, sum by (node, le) (rate(cache_operation_duration_seconds_bucket{JOB, op=%q}[RATE])))`, q, op))
}

func latency(op string) *panel {
	return lines(strings.ToUpper(op[:1])+op[1:]+" latency by node", "s", "{{node}} p50", quantile(0.5, op), "{{node}} p99", quantile(0.99, op), "{{node}} p99.9", quantile(0.999, op))
}

func archiveRow() row {
	return row{"Continuous backup", []*panel{
		lines("Archive lag", "s", "lag", of(`max(cache_archive_lag_seconds{JOB})`)).
			says("Writes of this period would be lost with all nodes. Shows no data without an archive."),
		lines("Archive uploads", "Bps", "{{node}}", of(`rate(cache_archive_uploaded_bytes_total{JOB}[RATE])`)),
		lines("Archive errors and gaps", "short", "errors", of(`sum(increase(cache_archive_errors_total{JOB}[RATE]))`),
			"gaps", of(`sum(increase(cache_archive_gaps_total{JOB}[RATE]))`)),
		lines("Standby lag", "s", "lag", of(`max(cache_standby_lag_seconds{JOB})`)).
			says("How far a standby is behind its primary, including its delay. It is 0 on a primary."),
	}}
}

func watchRow() row {
	return row{"Watches", []*panel{
		lines("Active watches and events", "short", "{{node}} watches", of(`cache_watches{JOB}`), "{{node}} events/s", of(`rate(cache_watch_events_total{JOB}[RATE])`)),
		lines("Watches that fell behind the history", "short", "{{node}}", of(`increase(cache_watch_too_old_total{JOB}[RATE])`)).
			says("These watchers were disconnected or lagging for longer than the history retention."),
		lines("Lag of the slowest watch", "s", "{{node}}", of(`cache_watch_behind_seconds{JOB}`)),
		lines("Change history size", "bytes", "{{node}}", of(`cache_history_bytes{JOB}`)),
	}}
}

func httpRow() row {
	return row{"HTTP API", []*panel{
		lines("HTTP requests by route", "reqps", "{{method}} {{route}}", of(`sum by (method, route) (rate(cache_http_requests_total{JOB}[RATE])) > 0`)).
			says("Shows no data for an embedded cache."),
		lines("HTTP responses by status", "reqps", "{{code}}", of(`sum by (code) (rate(cache_http_requests_total{JOB}[RATE]))`)),
		lines("HTTP latency (p99)", "s", "{{route}}",
			of(`histogram_quantile(0.99, sum by (route, le) (rate(cache_http_request_duration_seconds_bucket{JOB, route!="/api/watch"}[RATE])))`)),
	}}
}

func redisRow() row {
	return row{"Redis protocol", []*panel{
		lines("Redis commands", "ops", "{{command}}", of(`sum by (command) (rate(cache_redis_commands_total{JOB}[RATE])) > 0`)).
			says("Shows no data without --redis-port."),
		lines("Redis errors", "ops", "{{code}}", of(`sum by (code) (rate(cache_redis_errors_total{JOB}[RATE])) > 0`)),
		lines("Redis connections", "short", "{{instance}} {{port}}", of(`cache_redis_connections{JOB}`),
			"{{instance}} rejected/s", of(`rate(cache_redis_rejected_connections_total{JOB}[RATE])`)),
	}}
}

func evictionRow() row {
	return row{"Eviction", []*panel{
		lines("Size by eviction rule", "bytes", "{{prefix}} size", of(`max by (prefix) (cache_eviction_bytes{JOB})`),
			"{{prefix}} bound", of(`max by (prefix) (cache_eviction_max_bytes{JOB})`)).
			says("Shows no data without eviction rules."),
		lines("Evicted keys", "ops", "{{prefix}} evicted", of(`sum by (prefix) (rate(cache_evicted_keys_total{JOB}[RATE]))`)),
	}}
}

func rows() []row {
	const disk = `max by (node) (cache_storage_disk_free_bytes{JOB})`
	return []row{
		{"Health", []*panel{
			one("Nodes up", "none", of(`count(cache_uptime_seconds{JOB} unless on (node) cache_node_kind{JOB, kind="no_replicas"}) or vector(0)`), 3, 2).says("Nodes that hold data."),
			one("Shards without a leader", "none", of(`sum(max by (shard) (cache_raft_has_leader{JOB}) == bool 0)`), 1, 1),
			one("Under-replicated shards", "none", of(`max(cache_under_replicated_shards{JOB})`), 1, 10),
			one("Error rate", "percentunit", whileUp(`sum(rate(cache_operations_total{JOB, `+failures+`}[RATE])) / sum(rate(cache_operations_total{JOB}[RATE]))`), 0.001, 0.01).
				says("Server-side errors as a share of all operations."),
			one("Put latency (p99)", "s", whileUp(`histogram_quantile(0.99, sum by (le) (rate(cache_operation_duration_seconds_bucket{JOB, op="put"}[RATE])))`), 0.05, 0.1),
			one("Get latency (p99)", "s", whileUp(`histogram_quantile(0.99, sum by (le) (rate(cache_operation_duration_seconds_bucket{JOB, op="get"}[RATE])))`), 0.05, 0.1),
			one("Highest disk usage", "percentunit", of(`max(1 - cache_storage_disk_free_bytes{JOB} / (cache_storage_disk_size_bytes{JOB} > 0))`), 0.7, 0.85),
			one("Backup age", "s", of(`time() - max({__name__=~"cache_backup_last_success_timestamp_seconds|cache_archive_last_base_timestamp_seconds", JOB} > 0)`), 26*3600, 50*3600).
				says("Age of the newest full backup or base backup in the archive. Shows no data if no running node knows of one."),
		}},
		{"Traffic", []*panel{
			lines("Operations", "ops", "{{op}}", of(`sum by (op) (rate(cache_operations_total{JOB}[RATE])) > 0`)),
			lines("Unsuccessful operations by outcome", "ops", "{{outcome}}", of(`sum by (outcome) (rate(cache_operations_total{JOB, outcome!="ok"}[RATE])) > 0`)),
			lines("Pending and rejected writes", "short", "{{node}} pending", of(`cache_in_flight_writes{JOB}`), "{{node}} rejected/s", of(`rate(cache_refused_writes_total{JOB}[RATE])`)),
		}},
		{"Latency", []*panel{latency("put"), latency("get"),
			heat("Put latency distribution", of(`sum by (le) (rate(cache_operation_duration_seconds_bucket{JOB, op="put"}[RATE]))`)),
		}},
		{"Write path", []*panel{
			lines("Mean write latency by stage", "s", "{{stage}}",
				of(`sum by (stage) (rate(cache_write_stage_seconds_sum{JOB}[RATE])) / sum by (stage) (rate(cache_write_stage_seconds_count{JOB}[RATE]))`)).stacked().
				says("queue: waiting for a log entry. forward: waiting for the leader on another node. quorum: on the leader, waiting for a quorum to sync the entry. apply: waiting to become visible to readers."),
			lines("Apply and fsync utilization", "percentunit", "{{node}} apply", of(`rate(cache_write_stage_seconds_sum{JOB, stage="apply"}[RATE])`),
				"{{node}} {{file}}", of(`rate(cache_disk_sync_duration_seconds_sum{JOB, file!="data"}[RATE])`)).
				says("Share of time spent applying writes (apply) and syncing logs (wal, raftlog). At 100%, writes queue for that step. A node with several Raft groups can exceed 100%. Continuous syncing is normal as long as each sync is fast."),
			lines("Fsync latency (p99)", "s", "{{node}} {{file}}", of(`histogram_quantile(0.99, sum by (node, file, le) (rate(cache_disk_sync_duration_seconds_bucket{JOB, file!="data"}[RATE])))`)),
			lines("Peer round-trip time", "s", "{{node}} to {{peer}}", of(`cache_peer_round_trip_seconds{JOB}`)),
		}},
		{"Replication", []*panel{
			lines("Leaders by node", "short", "{{node}}", of(`sum by (node) (cache_raft_is_leader{JOB})`)).stacked(),
			lines("Replication lag (log entries)", "short", "{{node}}",
				of(`clamp_min(max by (node) (max by (shard) (cache_raft_applied_index{JOB} offset 1m) - on (shard) group_right () cache_raft_applied_index{JOB}), 0)`)).
				says("Measured against the position of the other replicas one minute ago."),
			lines("Leader changes and repair steps", "short", "leaders {{node}}", of(`increase(cache_raft_leader_changes_total{JOB}[RATE])`),
				"steps {{result}}", of(`sum by (result) (increase(cache_repair_steps_total{JOB}[RATE]))`)),
			lines("Clock offset", "s", "{{peer}} ahead of {{node}}", of(`cache_clock_offset_seconds{JOB}`)).signed(),
		}},
		{"Storage", []*panel{
			lines("Disk space", "bytes", "{{node}} used", of(`cache_storage_disk_bytes{JOB}`), "{{node}} used by Raft log", of(`cache_storage_raft_log_bytes{JOB}`), "{{node}} free", of(disk), "{{node}} reserve", of(`cache_storage_disk_reserve_bytes{JOB}`),
				"{{node}} free in 4 h", of(`clamp_min(predict_linear(cache_storage_disk_free_bytes{JOB}[1h], 4 * 3600), 0)`)),
			lines("Compaction", "bytes", "{{node}} debt", of(`cache_storage_compaction_debt_bytes{JOB}`), "{{node}} written/s", of(`rate(cache_storage_compaction_bytes_total{JOB}[RATE])`)),
			lines("Read amplification and write stalls", "short", "{{node}} read amplification", of(`cache_storage_read_amplification{JOB}`), "{{node}} stalls", of(`increase(cache_storage_write_stalls_total{JOB}[RATE])`)),
			lines("Cache hit rate", "percentunit",
				"{{node}} read cache", of(`rate(cache_storage_read_cache_hits_total{JOB}[RATE]) / (rate(cache_storage_read_cache_hits_total{JOB}[RATE]) + rate(cache_storage_read_cache_misses_total{JOB}[RATE]))`),
				"{{node}} scan cache", of(`rate(cache_storage_scan_cache_hits_total{JOB}[RATE]) / (rate(cache_storage_scan_cache_hits_total{JOB}[RATE]) + rate(cache_storage_scan_cache_misses_total{JOB}[RATE]))`),
				"{{node}} block cache", of(`rate(cache_storage_block_cache_hits_total{JOB}[RATE]) / (rate(cache_storage_block_cache_hits_total{JOB}[RATE]) + rate(cache_storage_block_cache_misses_total{JOB}[RATE]))`)),
		}},
		watchRow(),
		httpRow(),
		redisRow(),
		evictionRow(),
		archiveRow(),
		{"Process", []*panel{
			lines("CPU usage (cores)", "short", "{{instance}}", ofNodes(`rate(process_cpu_seconds_total{JOB}[RATE])`)),
			lines("Memory", "bytes", "{{instance}}", ofNodes(`process_resident_memory_bytes{JOB}`), "{{instance}} heap", ofNodes(`go_memstats_heap_inuse_bytes{JOB}`)),
			lines("Goroutines and open files", "short", "{{instance}} goroutines", ofNodes(`go_goroutines{JOB}`), "{{instance}} files", ofNodes(`process_open_fds{JOB}`)),
			lines("Longest GC pause", "s", "{{instance}}", ofNodes(`go_gc_duration_seconds{JOB, quantile=~"1|1\\.0"}`)),
		}},
	}
}
