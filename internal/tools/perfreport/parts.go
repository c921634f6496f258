package main

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// part is a table of the page, and the jobs that measure one round of it.
type part struct {
	name     string
	unit     string
	duration time.Duration // of one run
	fillTime time.Duration // what a job may need to load much data
	rows     []string
	columns  []column
	jobs     []job
}

// job starts a system in an empty directory, measures some cells and stops the system.
type job struct {
	name string
	run  func(ctx context.Context, dir string, record recorder) error
}

// recorder takes a measurement.
type recorder func(c cell, value float64)

// load is a row and its loadgen flags.
type load struct {
	row   string
	flags string
}

func rowsOf(loads ...load) (rows []string) {
	for _, l := range loads {
		rows = append(rows, l.row)
	}
	return rows
}

const (
	perSecond = "Calls per second"
	defaults  = "Defaults"
	leases    = "Read leases"
)

// parts returns all tables. The page describes the settings, so change both together.
func (s *session) parts() []part {
	return []part{s.latency(), s.oneCore(), s.cluster(), s.failover(), s.scale(), s.transfers(), s.hotKey(), s.tpcc(), s.embedded(), s.tables(), s.redis()}
}

func (s *session) keysFlag(usual int) string { return fmt.Sprintf("--keys %d ", cmp.Or(s.keys, usual)) }

func (s *session) cluster() part {
	keys := s.keysFlag(20_000)
	fill := keys + "--aged --mix get,pay-hot"
	get1 := load{"Get, 1 caller", keys + "--mix get --clients 1"}
	get := load{"Get, 64 callers", keys + "--mix get"}
	skewed := load{"YCSB B, 64 callers", keys + "--workload ycsb-b"}
	put1 := load{"Put, 1 caller", keys + "--mix put --clients 1"}
	put := load{"Put, 64 callers", keys + "--mix put"}
	pay := load{"Payments to one account, 64 callers", keys + "--workload payments-hot"}
	return part{
		name:     "cluster",
		unit:     perSecond,
		duration: s.duration,
		rows:     rowsOf(get1, get, skewed, put1, put, pay),
		columns:  []column{{title: defaults}, {title: "etcd"}, ratio(defaults, "etcd"), {title: leases}, ratio(leases, defaults), ratio(leases, "etcd")},
		jobs: []job{
			s.peers(defaults, "-tls -systems cache", fill, get1, get, skewed, put1, put, pay),
			s.peers(leases, "-tls -systems cache -read-leases", fill, get1, get, skewed),
			s.peers("etcd", "-tls -systems etcd", fill, get, skewed, put1, put, pay),
		},
	}
}

func (s *session) oneCore() part {
	p := part{name: "onecore", unit: perSecond, duration: s.duration, columns: []column{{title: "Standalone"}, {title: "3 nodes"}}}
	for _, l := range []load{{"Get", "--mix get"}, {"Put", "--mix put"}} {
		p.rows = append(p.rows, l.row)
		for i, c := range p.columns {
			flags := fmt.Sprintf("%s --tls --nodes %d --key-bytes 256 --value-bytes 4096 --timeout 1m --warmup %v --for %v %s",
				l.flags, 1+2*i, s.warmUp(), s.duration, s.keysFlag(20_000))
			use := func(r run, record recorder) { record(cell{l.row, c.title}, r.Repeats[0].All.PerSecond) }
			p.jobs = append(p.jobs, s.loadgen(flags, use, "taskset", "--cpu-list", "0"))
		}
	}
	return p
}

func (s *session) hotKey() part {
	const row = "`Update` of one key, 64 callers"
	const fill = "--keys 1 --mix update-one"
	return part{
		name:     "hotkey",
		unit:     perSecond,
		duration: s.duration,
		rows:     []string{row},
		columns:  []column{{title: "Plain"}, {title: "Pipelined"}, ratio("Pipelined", "Plain")},
		jobs: []job{
			s.peers("Plain", "-tls -systems cache", fill, load{row, "--mix update-one"}),
			s.peers("Pipelined", "-tls -systems cache", fill, load{row, "--mix update-pipelined"}),
		},
	}
}

func (s *session) tpcc() part {
	const row = "8 warehouses, 48 callers"
	p := part{name: "tpcc", unit: "Transactions per second", duration: s.duration, rows: []string{row}}
	for i, title := range []string{"Standalone", "3 nodes", "6 nodes"} {
		nodes := max(3*i, 1)
		flags := fmt.Sprintf("--workload tpcc --tls --nodes %d --all-call --clients %d --timeout 1m --warmup %v --for %v %s",
			nodes, 48/nodes, s.warmUp(), s.duration, s.keysFlag(2000))
		p.columns = append(p.columns, column{title: title})
		p.jobs = append(p.jobs, s.loadgen(flags, func(r run, record recorder) { record(cell{row, title}, r.Repeats[0].All.PerSecond) }))
	}
	return p
}

// failover returns the table of write pauses. A write that is under way when its leader dies may fail, so such runs are kept.
func (s *session) failover() part {
	failedWith := func(settings string) string { return settings + ", failed writes" }
	p := part{
		name:     "failover",
		unit:     "Longest write pause in ms",
		duration: s.duration,
		columns:  []column{{title: defaults}, failedCalls(failedWith(defaults)), {title: leases}, failedCalls(failedWith(leases))},
	}
	for _, kill := range []load{{"Leader killed", "--kill leader"}, {"Follower killed", "--kill follower"}} {
		p.rows = append(p.rows, kill.row)
		for _, settings := range []string{defaults, leases} {
			flags := fmt.Sprintf("failover --tls %s --for %v --read-leases=%t", kill.flags, p.duration, settings == leases)
			p.jobs = append(p.jobs, s.loadgenRuns(flags, func(r run, record recorder) error {
				record(cell{kill.row, settings}, r.Repeats[0].WritePause)
				record(cell{kill.row, failedWith(settings)}, float64(r.Repeats[0].All.Failed))
				return nil
			}))
		}
	}
	return p
}

func (s *session) scale() part {
	rows := map[string]string{"get, routed": "Get, routed", "put, routed": "Put, routed", "get, unrouted": "Get, unrouted", "put, unrouted": "Put, unrouted"}
	flags := fmt.Sprintf("scale --tls --together --nodes 3,10 --cpu 0.135 --timeout 1m --warmup %v --for %v %s",
		s.warmUp(), s.duration, s.keysFlag(2000))
	return part{
		name:     "scale",
		unit:     perSecond,
		duration: s.duration,
		rows:     []string{"Get, routed", "Put, routed", "Get, unrouted", "Put, unrouted"},
		columns:  []column{{title: "3 nodes"}, {title: "10 nodes"}, {title: "Fraction of linear", of: "10 nodes", over: "3 nodes", factor: 0.3}},
		jobs: []job{s.loadgen(flags, func(r run, record recorder) {
			record(cell{rows[r.Workload], fmt.Sprint(r.Nodes, " nodes")}, r.Repeats[0].All.PerSecond)
		})},
	}
}
