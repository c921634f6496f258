package redis

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/memorylimit"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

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
	if c.port == dataPort && shown("keyspace") {
		c.s.refreshCensus()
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
	eviction := c.evictionSummary()
	return [][]string{
		append(server, c.processInfo()...),
		{"Clients", line("connected_clients", s.connections(dataPort)), line("maxclients", s.opts.MaxConnections), line("blocked_clients", s.blocked.clients.Load())},
		s.memoryInfo(eviction),
		{"Persistence", "loading:0", "aof_enabled:1"},
		{"Stats", line("total_connections_received", s.stats.accepted.Load()), line("total_commands_processed", total),
			line("rejected_connections", s.stats.rejected.Load()), line("evicted_keys", eviction.evicted),
			line("pubsub_channels", len(s.channels.names(false))), line("pubsub_patterns", len(s.channels.names(true))),
			line("keyspace_hits", s.stats.hits.Load()), line("keyspace_misses", s.stats.misses.Load()), line("total_error_replies", totalErrors)},
		{"Replication", line("role", s.roleName("slave")), "connected_slaves:0"},
		commands,
		errorCodes,
		{"Cluster", "cluster_enabled:0"},
		append([]string{"Keyspace"}, keyspace...),
	}
}

func line(name string, value any) string { return fmt.Sprint(name, ":", value) }

// processInfo returns the lines of the Server section that only the data port shows. Redisson chooses
// the size of a long in its scripts by os.
func (c *conn) processInfo() []string {
	uptime := time.Since(c.s.started)
	_, port, _ := net.SplitHostPort(c.nc.LocalAddr().String())
	system := strings.ToUpper(runtime.GOOS[:1]) + runtime.GOOS[1:] + " " + runtime.GOARCH
	return []string{
		line("distributedcache_version", cache.ReadBuildInfo().Version), line("os", system), line("arch_bits", strconv.IntSize),
		line("process_id", os.Getpid()), line("tcp_port", cmp.Or(port, "0")), line("server_time_usec", time.Now().UnixMicro()),
		line("uptime_in_seconds", int(uptime.Seconds())), line("uptime_in_days", int(uptime.Hours()/24)),
	}
}

// systemMemory returns the memory of the machine or container, or 0 if it is unknown.
func systemMemory() int64 {
	if bytes := memorylimit.Bytes(os.DirFS("/")); bytes <= math.MaxInt64 {
		return int64(bytes)
	}
	return 0
}

func (s *Server) memoryInfo(eviction evictionSummary) []string {
	memory := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}}
	metrics.Read(memory)
	peak := int64(memory[0].Value.Uint64()) // the runtime never unmaps its heap
	used := peak - int64(memory[1].Value.Uint64())
	allocated := used - int64(memory[2].Value.Uint64()+memory[3].Value.Uint64())
	section := []string{"Memory", fmt.Sprintf("mem_fragmentation_ratio:%.2f", float64(used)/float64(allocated))}
	for _, figure := range []struct {
		name  string
		bytes int64
	}{{"used_memory", used}, {"used_memory_peak", peak}, {"total_system_memory", s.systemMemory}, {"maxmemory", eviction.maxBytes}} {
		section = append(section, line(figure.name, figure.bytes), fmt.Sprintf("%s_human:%.2fM", figure.name, float64(figure.bytes)/(1<<20)))
	}
	section = append(section, fmt.Sprintf("used_memory_peak_perc:%.2f%%", 100*float64(used)/float64(peak)))
	requests := s.opts.Memory.Stats()
	return append(section, line("maxmemory_policy", eviction.policy()),
		line("request_memory_limit", requests.Size), line("request_memory_used", requests.Used),
		line("request_memory_waiting", requests.Waiting), line("request_memory_closed", requests.Closed))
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
