package main

import (
	"fmt"
	"strings"
)

// failures is a label matcher for the outcomes that are the server's fault, and not the caller's.
const failures = `outcome=~"unavailable|indeterminate|overloaded|no_space|corrupt|other"`

// statPanel returns a stat panel, which shows a single value and turns yellow and red at the given thresholds. It uses an instant
// query, because a range query would keep showing the last healthy value after the nodes have died. Missing data is shown in red.
func statPanel(title, unit, expr string, yellow, red float64) *panel {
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
	return expand(`((` + expr + `) >= 0 or vector(0)) and on () cache_uptime_seconds{JOB}`)
}

// onlyCacheNodes restricts a Go or process metric to cache nodes, in case the job also scrapes other programs.
func onlyCacheNodes(expr string) string {
	return expand(expr + ` and on (instance) cache_uptime_seconds{JOB}`)
}

// timeSeries returns a time series panel. queries has pairs of a legend and an expression.
func timeSeries(title, unit string, queries ...string) *panel {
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

func (p *panel) withDescription(text string) *panel {
	p.Description = text
	return p
}

func heatmap(title, expr string) *panel {
	return &panel{
		Type: "heatmap", Title: title, Targets: []target{{RefID: "A", Expr: expr, LegendFormat: "{{le}}", Format: "heatmap"}},
		Options: options{"calculate": false, "yAxis": options{"unit": "s"}, "color": options{"scheme": "Oranges", "mode": "scheme"}, "cellGap": 0},
	}
}

// expand replaces two placeholders in a PromQL expression. JOB becomes a label matcher for the cluster that is selected in the
// dashboard, and [RATE] becomes the rate window that Grafana derives from the width of the graph.
func expand(expr string) string {
	return strings.NewReplacer("JOB", `job="$job"`, "[RATE]", "[$__rate_interval]").Replace(expr)
}

// quantile returns the query for the q-quantile of the latency of the operation op, by node.
func quantile(q float64, op string) string {
	return expand(fmt.Sprintf(`histogram_quantile(%g, sum by (node, le) (rate(cache_operation_duration_seconds_bucket{JOB, op=%q}[RATE])))`, q, op))
}

func latency(op string) *panel {
	return timeSeries(strings.ToUpper(op[:1])+op[1:]+" latency by node", "s", "{{node}} p50", quantile(0.5, op), "{{node}} p99", quantile(0.99, op), "{{node}} p99.9", quantile(0.999, op))
}

func archiveRow() row {
	return row{"Continuous backup", []*panel{
		timeSeries("Archive lag", "s", "lag", expand(`max(cache_archive_lag_seconds{JOB})`)).
			withDescription("Writes of this period would be lost with all nodes. Shows no data without an archive."),
		timeSeries("Archive uploads", "Bps", "{{node}}", expand(`rate(cache_archive_uploaded_bytes_total{JOB}[RATE])`)),
		timeSeries("Archive errors and gaps", "short", "errors", expand(`sum(increase(cache_archive_errors_total{JOB}[RATE]))`),
			"gaps", expand(`sum(increase(cache_archive_gaps_total{JOB}[RATE]))`)),
		timeSeries("Standby lag", "s", "lag", expand(`max(cache_standby_lag_seconds{JOB})`)).
			withDescription("How far a standby is behind its primary, including its delay. It is 0 on a primary."),
	}}
}

func watchRow() row {
	return row{"Watches", []*panel{
		timeSeries("Active watches and events", "short", "{{node}} watches", expand(`cache_watches{JOB}`), "{{node}} events/s", expand(`rate(cache_watch_events_total{JOB}[RATE])`)),
		timeSeries("Watches that fell behind the history", "short", "{{node}}", expand(`increase(cache_watch_too_old_total{JOB}[RATE])`)).
			withDescription("These watchers were disconnected or lagging for longer than the history retention."),
		timeSeries("Lag of the slowest watch", "s", "{{node}}", expand(`cache_watch_behind_seconds{JOB}`)),
		timeSeries("Change history size", "bytes", "{{node}}", expand(`cache_history_bytes{JOB}`)),
	}}
}

func httpRow() row {
	return row{"HTTP API", []*panel{
		timeSeries("HTTP requests by route", "reqps", "{{method}} {{route}}", expand(`sum by (method, route) (rate(cache_http_requests_total{JOB}[RATE])) > 0`)).
			withDescription("Shows no data for an embedded cache."),
		timeSeries("HTTP responses by status", "reqps", "{{code}}", expand(`sum by (code) (rate(cache_http_requests_total{JOB}[RATE]))`)),
		timeSeries("HTTP latency (p99)", "s", "{{route}}",
			expand(`histogram_quantile(0.99, sum by (route, le) (rate(cache_http_request_duration_seconds_bucket{JOB, route!="/api/watch"}[RATE])))`)),
	}}
}

func redisRow() row {
	return row{"Redis protocol", []*panel{
		timeSeries("Redis commands", "ops", "{{command}}", expand(`sum by (command) (rate(cache_redis_commands_total{JOB}[RATE])) > 0`)).
			withDescription("Shows no data without --redis-port."),
		timeSeries("Redis errors", "ops", "{{code}}", expand(`sum by (code) (rate(cache_redis_errors_total{JOB}[RATE])) > 0`)),
		timeSeries("Redis connections", "short", "{{instance}} {{port}}", expand(`cache_redis_connections{JOB}`),
			"{{instance}} rejected/s", expand(`rate(cache_redis_rejected_connections_total{JOB}[RATE])`)),
	}}
}

func evictionRow() row {
	return row{"Eviction", []*panel{
		timeSeries("Size by eviction rule", "bytes", "{{prefix}} size", expand(`max by (prefix) (cache_eviction_bytes{JOB})`),
			"{{prefix}} bound", expand(`max by (prefix) (cache_eviction_max_bytes{JOB})`)).
			withDescription("Shows no data without eviction rules."),
		timeSeries("Evicted keys", "ops", "{{prefix}} evicted", expand(`sum by (prefix) (rate(cache_evicted_keys_total{JOB}[RATE]))`)),
	}}
}

func rows() []row {
	const disk = `max by (node) (cache_storage_disk_free_bytes{JOB})`
	return []row{
		{"Health", []*panel{
			statPanel("Nodes up", "none", expand(`count(cache_uptime_seconds{JOB} unless on (node) cache_node_kind{JOB, kind="no_replicas"}) or vector(0)`), 3, 2).withDescription("Nodes that hold data."),
			statPanel("Shards without a leader", "none", expand(`sum(max by (shard) (cache_raft_has_leader{JOB}) == bool 0)`), 1, 1),
			statPanel("Under-replicated shards", "none", expand(`max(cache_under_replicated_shards{JOB})`), 1, 10),
			statPanel("Error rate", "percentunit", whileUp(`sum(rate(cache_operations_total{JOB, `+failures+`}[RATE])) / sum(rate(cache_operations_total{JOB}[RATE]))`), 0.001, 0.01).
				withDescription("Server-side errors as a share of all operations."),
			statPanel("Put latency (p99)", "s", whileUp(`histogram_quantile(0.99, sum by (le) (rate(cache_operation_duration_seconds_bucket{JOB, op="put"}[RATE])))`), 0.05, 0.1),
			statPanel("Get latency (p99)", "s", whileUp(`histogram_quantile(0.99, sum by (le) (rate(cache_operation_duration_seconds_bucket{JOB, op="get"}[RATE])))`), 0.05, 0.1),
			statPanel("Highest disk usage", "percentunit", expand(`max(1 - cache_storage_disk_free_bytes{JOB} / (cache_storage_disk_size_bytes{JOB} > 0))`), 0.7, 0.85),
			statPanel("Backup age", "s", expand(`time() - max({__name__=~"cache_backup_last_success_timestamp_seconds|cache_archive_last_base_timestamp_seconds", JOB} > 0)`), 26*3600, 50*3600).
				withDescription("Age of the newest full backup or base backup in the archive. Shows no data if no running node knows of one."),
		}},
		{"Traffic", []*panel{
			timeSeries("Operations", "ops", "{{op}}", expand(`sum by (op) (rate(cache_operations_total{JOB}[RATE])) > 0`)),
			timeSeries("Unsuccessful operations by outcome", "ops", "{{outcome}}", expand(`sum by (outcome) (rate(cache_operations_total{JOB, outcome!="ok"}[RATE])) > 0`)),
			timeSeries("Pending and rejected writes", "short", "{{node}} pending", expand(`cache_in_flight_writes{JOB}`), "{{node}} rejected/s", expand(`rate(cache_refused_writes_total{JOB}[RATE])`)),
		}},
		{"Latency", []*panel{latency("put"), latency("get"),
			heatmap("Put latency distribution", expand(`sum by (le) (rate(cache_operation_duration_seconds_bucket{JOB, op="put"}[RATE]))`)),
		}},
		{"Write path", []*panel{
			timeSeries("Mean write latency by stage", "s", "{{stage}}",
				expand(`sum by (stage) (rate(cache_write_stage_seconds_sum{JOB}[RATE])) / sum by (stage) (rate(cache_write_stage_seconds_count{JOB}[RATE]))`)).stacked().
				withDescription("queue: waiting for a log entry. forward: waiting for the leader on another node. quorum: on the leader, waiting for a quorum to sync the entry. apply: waiting to become visible to readers."),
			timeSeries("Apply and fsync utilization", "percentunit", "{{node}} apply", expand(`rate(cache_write_stage_seconds_sum{JOB, stage="apply"}[RATE])`),
				"{{node}} {{file}}", expand(`rate(cache_disk_sync_duration_seconds_sum{JOB, file!="data"}[RATE])`)).
				withDescription("Share of time spent applying writes (apply) and syncing logs (wal, raftlog). At 100%, writes queue for that step. A node with several Raft groups can exceed 100%. Continuous syncing is normal as long as each sync is fast."),
			timeSeries("Fsync latency (p99)", "s", "{{node}} {{file}}", expand(`histogram_quantile(0.99, sum by (node, file, le) (rate(cache_disk_sync_duration_seconds_bucket{JOB, file!="data"}[RATE])))`)),
			timeSeries("Peer round-trip time", "s", "{{node}} to {{peer}}", expand(`cache_peer_round_trip_seconds{JOB}`)),
		}},
		{"Replication", []*panel{
			timeSeries("Leaders by node", "short", "{{node}}", expand(`sum by (node) (cache_raft_is_leader{JOB})`)).stacked(),
			timeSeries("Replication lag (log entries)", "short", "{{node}}",
				expand(`clamp_min(max by (node) (max by (shard) (cache_raft_applied_index{JOB} offset 1m) - on (shard) group_right () cache_raft_applied_index{JOB}), 0)`)).
				withDescription("Measured against the position of the other replicas one minute ago."),
			timeSeries("Leader changes and repair steps", "short", "leaders {{node}}", expand(`increase(cache_raft_leader_changes_total{JOB}[RATE])`),
				"steps {{result}}", expand(`sum by (result) (increase(cache_repair_steps_total{JOB}[RATE]))`)),
			timeSeries("Clock offset", "s", "{{peer}} ahead of {{node}}", expand(`cache_clock_offset_seconds{JOB}`)).signed(),
		}},
		{"Storage", []*panel{
			timeSeries("Disk space", "bytes", "{{node}} used", expand(`cache_storage_disk_bytes{JOB}`), "{{node}} used by Raft log", expand(`cache_storage_raft_log_bytes{JOB}`), "{{node}} free", expand(disk), "{{node}} reserve", expand(`cache_storage_disk_reserve_bytes{JOB}`),
				"{{node}} free in 4 h", expand(`clamp_min(predict_linear(cache_storage_disk_free_bytes{JOB}[1h], 4 * 3600), 0)`)),
			timeSeries("Compaction", "bytes", "{{node}} debt", expand(`cache_storage_compaction_debt_bytes{JOB}`), "{{node}} written/s", expand(`rate(cache_storage_compaction_bytes_total{JOB}[RATE])`)),
			timeSeries("Read amplification and write stalls", "short", "{{node}} read amplification", expand(`cache_storage_read_amplification{JOB}`), "{{node}} stalls", expand(`increase(cache_storage_write_stalls_total{JOB}[RATE])`)),
			timeSeries("Cache hit rate", "percentunit",
				"{{node}} read cache", expand(`rate(cache_storage_read_cache_hits_total{JOB}[RATE]) / (rate(cache_storage_read_cache_hits_total{JOB}[RATE]) + rate(cache_storage_read_cache_misses_total{JOB}[RATE]))`),
				"{{node}} scan cache", expand(`rate(cache_storage_scan_cache_hits_total{JOB}[RATE]) / (rate(cache_storage_scan_cache_hits_total{JOB}[RATE]) + rate(cache_storage_scan_cache_misses_total{JOB}[RATE]))`),
				"{{node}} block cache", expand(`rate(cache_storage_block_cache_hits_total{JOB}[RATE]) / (rate(cache_storage_block_cache_hits_total{JOB}[RATE]) + rate(cache_storage_block_cache_misses_total{JOB}[RATE]))`)),
		}},
		watchRow(),
		httpRow(),
		redisRow(),
		evictionRow(),
		archiveRow(),
		{"Process", []*panel{
			timeSeries("CPU usage (cores)", "short", "{{instance}}", onlyCacheNodes(`rate(process_cpu_seconds_total{JOB}[RATE])`)),
			timeSeries("Memory", "bytes", "{{instance}}", onlyCacheNodes(`process_resident_memory_bytes{JOB}`), "{{instance}} heap", onlyCacheNodes(`go_memstats_heap_inuse_bytes{JOB}`)),
			timeSeries("Goroutines and open files", "short", "{{instance}} goroutines", onlyCacheNodes(`go_goroutines{JOB}`), "{{instance}} files", onlyCacheNodes(`process_open_fds{JOB}`)),
			timeSeries("Longest GC pause", "s", "{{instance}}", onlyCacheNodes(`go_gc_duration_seconds{JOB, quantile=~"1|1\\.0"}`)),
		}},
	}
}
