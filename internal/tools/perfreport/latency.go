package main

import (
	"context"
	"fmt"
	"math"
	"time"
)

const (
	// latencyRunFactor is how many times as long as other runs those of the latency table are.
	latencyRunFactor = 12
	// latencyKeys of 256 bytes with values of 4 KiB make 2 GB.
	latencyKeys = 460_000
	inTime      = "Within 100 ms, %"
	failed      = "Failed calls"
)

// latency returns the table of open-loop runs. Failed calls count against the share within 100 ms, so their runs are kept.
func (s *session) latency() part {
	const steady, highest = "Steady load", "Highest rate"
	rows := map[string]string{"steady": steady, "highest": highest, "backup": "During backups", "replace": "While a node is replaced"}
	duration := latencyRunFactor * s.duration
	data := s.keysFlag(latencyKeys) + "--key-bytes 256 --value-bytes 4096 "
	calls := fmt.Sprintf("%s--mix get=2,put=1 --rate 3000 --warmup %v --for %v --timeout 10s", data, s.duration/2, duration)
	cache := s.loadgenRuns("latency --tls "+calls, func(r run, record recorder) error {
		recordLatency(rows[r.Workload], r, record)
		return nil
	})
	etcd := job{"etcd", func(ctx context.Context, dir string, record recorder) error {
		return s.runPeers(ctx, dir, "-systems etcd -tls", data, []load{{steady, calls}, {highest, calls + " --highest-rate"}}, func(l load, r run) error {
			recordLatency(l.row+", etcd", r, record)
			return nil
		})
	}}
	return part{
		name:     "latency",
		unit:     "Load",
		duration: duration,
		fillTime: 15 * time.Minute,
		rows:     []string{steady, steady + ", etcd", highest, highest + ", etcd", rows["backup"], rows["replace"]},
		columns:  []column{{title: perSecond}, {title: "p50, ms"}, {title: "p99, ms"}, {title: "p99.9, ms"}, {title: inTime, format: percent}, failedCalls(failed)},
		jobs:     []job{cache, etcd},
	}
}

func recordLatency(row string, r run, record recorder) {
	all := r.Repeats[0].All
	record(cell{row, perSecond}, all.PerSecond)
	record(cell{row, "p50, ms"}, all.Latency.P50)
	record(cell{row, "p99, ms"}, all.Latency.P99)
	record(cell{row, "p99.9, ms"}, all.Latency.P999)
	record(cell{row, inTime}, 100*all.Latency.InTime)
	record(cell{row, failed}, float64(all.Failed))
}

// percent rounds down, so that a missed goal never looks kept.
func percent(x float64) string { return fmt.Sprintf("%.2f", math.Floor(100*x+1e-9)/100) }
