package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"
)

// tableResult is a line of "peers tables": a call that uses indexes, and its counterpart without them.
type tableResult struct {
	ID       string     `json:"id"`
	Call     tableCosts `json:"call"`
	Baseline tableCosts `json:"baseline"`
}

type tableCosts struct {
	PerSecond float64 `json:"per_second"`
	CPU       float64 `json:"cpu_microseconds"`
}

const (
	duringBuild = "Insert during a build, 64 callers"
	keptRate    = "The same, as a share of the rate without a build"
)

// tables returns the table of indexed tables. It also has the CPU time of each call as a multiple of its counterpart's.
func (s *session) tables() part {
	loads := []load{
		{"Unique lookup, 64 callers", "lookup"},
		{"Page of 50 rows, 64 callers", "page"},
		{"Insert, 1 caller", "insert-1"},
		{"Insert, 64 callers", "insert-64"},
		{duringBuild, "build"},
	}
	rows := map[string]string{}
	for _, l := range loads {
		rows[l.flags] = l.row
	}
	return part{
		name:     "tables",
		unit:     perSecond,
		duration: s.duration,
		fillTime: time.Minute,
		rows:     append(rowsOf(loads...), keptRate),
		columns: []column{
			{title: "Standalone"}, {title: "SQLite"}, ratio("Standalone", "SQLite"), {title: "3 nodes"},
			{title: cpuFactor("Standalone")}, {title: cpuFactor("3 nodes")},
		},
		jobs: []job{
			s.peerTables("Standalone", "-standalone -systems cache", rows),
			s.peerTables("SQLite", "-standalone -systems sqlite", rows),
			s.peerTables("3 nodes", "-tls -systems cache", rows),
		},
	}
}

func cpuFactor(system string) string { return system + ", CPU factor" }

// peerTables returns a job that measures the indexed tables of one system. rows has the row for each ID.
func (s *session) peerTables(system, flags string, rows map[string]string) job {
	return job{system, func(ctx context.Context, dir string, record recorder) error {
		args := append(strings.Fields(flags), "-dir", dir, "-keys", strconv.Itoa(s.keys), "-for", s.duration.String(), "-warmup", s.warmUp().String(), "tables")
		text, failure := s.command(ctx, "peers", args...).Output()
		for line := range bytes.Lines(text) {
			var r tableResult
			if err := json.Unmarshal(line, &r); err != nil {
				return errors.Join(failure, err)
			}
			record(cell{rows[r.ID], system}, r.Call.PerSecond)
			if rows[r.ID] == duringBuild {
				record(cell{keptRate, system}, r.Call.PerSecond/r.Baseline.PerSecond)
			} else if r.Baseline.CPU > 0 {
				record(cell{rows[r.ID], cpuFactor(system)}, r.Call.CPU/r.Baseline.CPU)
			}
		}
		return failure
	}}
}
