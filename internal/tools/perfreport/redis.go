package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// redisLoad is a row of the comparison with Redis.
type redisLoad struct {
	row      string
	command  string
	pipeline int
}

func (s *session) redis() part {
	loads := []redisLoad{ // the SETs come first, so that the GETs find their keys
		{"`SET`", "SET", 1}, {"`SET`, pipelines of 16", "SET", 16}, {"`GET`", "GET", 1}, {"`GET`, pipelines of 16", "GET", 16},
	}
	p := part{
		name:     "redis",
		unit:     "Commands per second",
		duration: s.duration,
		columns:  []column{{title: "Server"}, {title: "Redis"}, ratio("Server", "Redis")},
		jobs: []job{
			s.redisJob("Server", "server", loads, func(dir string, ports []string) []string {
				return []string{"--data-dir", dir, "--log-dir=", "--monitoring=false", "--redis-port", ports[0], "--port", ports[1]}
			}),
			s.redisJob("Redis", "redis-server", loads, func(dir string, ports []string) []string {
				return []string{"--dir", dir, "--bind", "127.0.0.1", "--port", ports[0], "--save", "", "--appendonly", "yes", "--appendfsync", "always"}
			}),
		},
	}
	for _, l := range loads {
		p.rows = append(p.rows, l.row)
	}
	return p
}

// redisJob returns a job that starts a server and measures loads. args gets two free ports, of which the first is for Redis clients.
func (s *session) redisJob(column, program string, loads []redisLoad, args func(dir string, ports []string) []string) job {
	return job{column, func(ctx context.Context, dir string, record recorder) error {
		ports, err := childnode.FreeAddrs(2)
		if err != nil {
			return err
		}
		for i, addr := range ports {
			_, ports[i], _ = strings.Cut(addr, ":")
		}
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		var log bytes.Buffer
		server := s.command(ctx, program, args(dir, ports)...)
		server.Stdout = &log
		server.Stderr = &log
		ended := make(chan error, 1)
		go func() {
			ended <- server.Run()
			stop()
		}()
		err = s.measureRedis(ctx, ports[0], loads, func(l redisLoad, rate float64) { record(cell{l.row, column}, rate) })
		stop()
		exit := <-ended
		if err != nil {
			return fmt.Errorf("redis-benchmark: %w; %s: %v\n%s", err, program, exit, &log)
		}
		return nil
	}}
}

// measureRedis waits for a server, and runs the loads on it in order.
func (s *session) measureRedis(ctx context.Context, port string, loads []redisLoad, record func(redisLoad, float64)) error {
	if _, err := exec.LookPath("redis-cli"); err != nil {
		return err
	}
	for ctx.Err() == nil && exec.CommandContext(ctx, "redis-cli", "-e", "-h", "127.0.0.1", "-p", port, "SET", "ready", "1").Run() != nil {
		time.Sleep(100 * time.Millisecond)
	}
	for _, l := range loads {
		rate, err := l.rate(ctx, port, s.duration)
		if err != nil {
			return err
		}
		record(l, rate)
	}
	return nil
}

// rate measures a load. redis-benchmark has no time limit, so it runs until the time is used up.
func (l redisLoad) rate(ctx context.Context, port string, duration time.Duration) (float64, error) {
	const warmUpCommands = 10_000
	rate, err := l.benchmark(ctx, port, warmUpCommands)
	commands := 0
	seconds := 0.0
	for err == nil && seconds < duration.Seconds() {
		n := 1000*l.pipeline + int(rate*min(duration.Seconds()-seconds, duration.Seconds()/2))
		rate, err = l.benchmark(ctx, port, n)
		commands += n
		seconds += float64(n) / rate
	}
	return float64(commands) / seconds, err
}

// benchmark sends n commands and returns their rate.
func (l redisLoad) benchmark(ctx context.Context, port string, n int) (rate float64, err error) {
	args := fmt.Sprintf("-h 127.0.0.1 -p %s --csv -c 50 -d 256 -r 10000 -t %s -P %d -n %d", port, l.command, l.pipeline, n)
	out, err := exec.CommandContext(ctx, "redis-benchmark", strings.Fields(args)...).Output()
	if err != nil {
		return 0, err
	}
	_, figures, _ := strings.Cut(string(out), `"`+l.command+`","`)
	first, _, _ := strings.Cut(figures, `"`)
	return strconv.ParseFloat(first, 64)
}
