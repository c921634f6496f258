package redis

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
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

// logLimit allows a log line that clients can cause once a minute.
type logLimit struct{ next atomic.Int64 }

func (l *logLimit) allow() bool {
	now, next := time.Now(), l.next.Load()
	return now.Unix() >= next && l.next.CompareAndSwap(next, now.Add(time.Minute).Unix())
}
