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
			s.peerCommand("Standalone", "-standalone -systems cache", "tables", rows),
			s.peerCommand("SQLite", "-standalone -systems sqlite", "tables", rows),
			s.peerCommand("3 nodes", "-tls -systems cache", "tables", rows),
		},
	}
}

func cpuFactor(system string) string { return system + ", CPU factor" }

// transfers returns the table of transfers.
func (s *session) transfers() part {
	loads := []load{{"Uniform, 64 callers", "uniform"}, {"Zipf, 64 callers", "zipf"}}
	rows := map[string]string{}
	for _, l := range loads {
		rows[l.flags] = l.row
	}
	return part{
		name:     "transfers",
		unit:     "Transfers per second",
		duration: s.duration,
		fillTime: time.Minute,
		rows:     rowsOf(loads...),
		columns: []column{
			{title: "3 nodes"}, {title: "etcd"}, ratio("3 nodes", "etcd"),
			{title: "Standalone"}, {title: "SQLite"}, {title: "Badger"}, ratio("Standalone", "SQLite"), ratio("Standalone", "Badger"),
		},
		jobs: []job{
			s.peerCommand("3 nodes", "-tls -systems cache", "transfers", rows),
			s.peerCommand("etcd", "-tls -systems etcd", "transfers", rows),
			s.peerCommand("Standalone", "-standalone -systems cache", "transfers", rows),
			s.peerCommand("SQLite", "-standalone -systems sqlite", "transfers", rows),
			s.peerCommand("Badger", "-standalone -systems badger", "transfers", rows),
		},
	}
}

// peerCommand returns a job that runs the command tables or transfers on one system. rows has the row for each ID.
func (s *session) peerCommand(system, flags, command string, rows map[string]string) job {
	return job{system, func(ctx context.Context, dir string, record recorder) error {
		args := append(strings.Fields(flags), "-dir", dir, "-keys", strconv.Itoa(s.keys), "-for", s.duration.String(), "-warmup", s.warmUp().String(), command)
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
