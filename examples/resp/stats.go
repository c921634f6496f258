package resp

import (
	"fmt"
	"maps"
	"os"
	"runtime/metrics"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/resp/internal/proto"
)

// stats holds the counters for INFO and Prometheus.
type stats struct {
	s                  *Server
	accepted, rejected atomic.Int64
	hits               atomic.Int64
	misses             atomic.Int64
	// The maps are fixed, so clients cannot create time series.
	commands map[string]*commandStats // by command
	errors   map[string]*atomic.Int64 // by error code
}

// commandStats counts the uses of one command.
type commandStats struct {
	calls       atomic.Int64
	nanoseconds atomic.Int64 // including the wait for the commit
	rejected    atomic.Int64 // not among calls
	failed      atomic.Int64
}

// countFailure counts the reply if it is an error, and returns it.
func (st *commandStats) countFailure(reply proto.Value) proto.Value {
	if reply.IsError() {
		st.failed.Add(1)
	}
	return reply
}

// shareTime divides the duration of a pipeline equally among its commands.
func shareTime(calls []call, elapsed time.Duration) {
	each, sum := int64(elapsed)/int64(len(calls)), int64(0)
	for i := range calls {
		cmd := calls[i].cmd
		sum += each
		if cmd != nil && (i+1 == len(calls) || calls[i+1].cmd != cmd) { // one update for a run of the same command
			cmd.stats.nanoseconds.Add(sum)
			sum = 0
		}
	}
}

func (st *stats) countLookups(hits, misses int) {
	if hits > 0 {
		st.hits.Add(int64(hits))
	}
	if misses > 0 {
		st.misses.Add(int64(misses))
	}
}

func (st *stats) init(s *Server) {
	st.s, st.commands, st.errors = s, map[string]*commandStats{}, map[string]*atomic.Int64{}
	for _, table := range []map[string]*command{s.commands, s.sentinel} {
		for name, cmd := range table {
			st.commands[name] = cmd.stats
		}
	}
	for code := range strings.FieldsSeq("ERR TRYAGAIN CLUSTERDOWN INDETERMINATE APPLIED OOM NOAUTH WRONGPASS NOPERM NOSCRIPT EXECABORT MISMATCH BOUNDS") {
		st.errors[code] = new(atomic.Int64)
	}
}

func (st *stats) countError(text string) {
	code, _, _ := strings.Cut(text, " ")
	if st.errors[code] == nil {
		code = "ERR"
	}
	st.errors[code].Add(1)
}

// Describe implements prometheus.Collector.
func (st *stats) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(st, out) }

// Collect implements prometheus.Collector.
func (st *stats) Collect(out chan<- prometheus.Metric) {
	counters := func(name, help, label string, values map[string]*atomic.Int64) {
		desc := prometheus.NewDesc(name, help, []string{label}, nil)
		for value, n := range values {
			out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n.Load()), value)
		}
	}
	calls := map[string]*atomic.Int64{}
	for name, cmd := range st.commands {
		calls[name] = &cmd.calls
	}
	counters("cache_redis_commands_total", "Redis commands received, by name.", "command", calls)
	counters("cache_redis_errors_total", "Redis error replies, by error code.", "code", st.errors)
	open := prometheus.NewDesc("cache_redis_connections", "Open Redis connections, by port.", []string{"port"}, nil)
	for _, p := range []port{dataPort, sentinelPort} {
		out <- prometheus.MustNewConstMetric(open, prometheus.GaugeValue, float64(st.s.connections(p)), p.label())
	}
	rejected := prometheus.NewDesc("cache_redis_rejected_connections_total", "Redis connections rejected at the connection limit.", nil, nil)
	out <- prometheus.MustNewConstMetric(rejected, prometheus.CounterValue, float64(st.rejected.Load()))
}

// info implements INFO.
func (c *conn) info(args arguments) proto.Value {
	wanted := map[string]bool{"default": len(args) == 1}
	for _, arg := range args[1:min(len(args), 64)] {
		wanted[keyword(arg)] = true
	}
	shown := func(name string) bool {
		// The permission checks for the keyspace would put a denial into the audit log for every
		// connection of a client that opens with INFO.
		byDefault := name != "commandstats" && (name != "keyspace" || c.session == nil)
		return wanted[name] || wanted["all"] || wanted["everything"] || wanted["default"] && byDefault
	}
	var keyspace []string
	if c.port == dataPort && (shown("keyspace") || wanted["stats"]) {
		c.s.refreshCensus()
	}
	if c.port == dataPort && shown("keyspace") {
		keyspace = c.keyspaceInfo()
	}
	var sections []string
	for _, lines := range c.infoSections(keyspace) {
		if shown(strings.ToLower(lines[0])) {
			sections = append(sections, "# "+strings.Join(lines, "\r\n")+"\r\n")
		}
	}
	return proto.Value{Kind: proto.KindVerbatim, Text: strings.Join(sections, "\r\n")}
}

// infoSections returns each section as its title followed by its lines.
func (c *conn) infoSections(keyspace []string) [][]string {
	s := c.s
	server := []string{"Server", "redis_version:" + redisVersion, "redis_mode:" + c.port.mode(), "run_id:" + s.runID}
	if c.port == sentinelPort { // it needs no token, so it shows only addresses
		return [][]string{server, s.sentinelInfo()}
	}
	commands, total := s.stats.commandInfo()
	errorCodes, totalErrors := s.stats.errorInfo()
	_, evicted := s.census.figures()
	memory := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(memory)
	used, uptime := memory[0].Value.Uint64()-memory[1].Value.Uint64(), time.Since(s.started)
	line := func(name string, value any) string { return fmt.Sprint(name, ":", value) }
	return [][]string{
		append(server, line("distributedcache_version", cache.ReadBuildInfo().Version), line("process_id", os.Getpid()),
			line("uptime_in_seconds", int(uptime.Seconds())), line("uptime_in_days", int(uptime.Hours()/24))),
		{"Clients", line("connected_clients", s.connections(dataPort)), line("maxclients", s.opts.MaxConnections), line("blocked_clients", s.blocked.clients.Load())},
		{"Memory", line("used_memory", used), fmt.Sprintf("used_memory_human:%.2fM", float64(used)/(1<<20)), "maxmemory:0", "maxmemory_policy:noeviction"},
		{"Persistence", "loading:0", "aof_enabled:1"},
		{"Stats", line("total_connections_received", s.stats.accepted.Load()), line("total_commands_processed", total),
			line("rejected_connections", s.stats.rejected.Load()), line("evicted_keys", evicted),
			line("keyspace_hits", s.stats.hits.Load()), line("keyspace_misses", s.stats.misses.Load()), line("total_error_replies", totalErrors)},
		{"Replication", line("role", s.roleName("slave")), "connected_slaves:0"},
		commands,
		errorCodes,
		{"Cluster", "cluster_enabled:0"},
		append([]string{"Keyspace"}, keyspace...),
	}
}

func (st *stats) commandInfo() (section []string, total int64) {
	section = []string{"Commandstats"}
	for _, name := range slices.Sorted(maps.Keys(st.commands)) {
		cmd := st.commands[name]
		calls, rejected := cmd.calls.Load(), cmd.rejected.Load()
		if calls+rejected == 0 {
			continue
		}
		total += calls
		usec := time.Duration(cmd.nanoseconds.Load()).Microseconds()
		section = append(section, fmt.Sprintf("cmdstat_%s:calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			name, calls, usec, float64(usec)/float64(max(calls, 1)), rejected, cmd.failed.Load()))
	}
	return section, total
}

func (st *stats) errorInfo() (section []string, total int64) {
	section = []string{"Errorstats"}
	for _, code := range slices.Sorted(maps.Keys(st.errors)) {
		if n := st.errors[code].Load(); n > 0 {
			total += n
			section = append(section, fmt.Sprintf("errorstat_%s:count=%d", code, n))
		}
	}
	return section, total
}
