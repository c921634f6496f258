package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/examples/childprocess"
)

// redisSet returns a job that starts a server and measures SET. args gets two free ports, of which the first is for Redis clients.
func (s *session) redisSet(c cell, program string, args func(dir string, ports []string) []string) job {
	return job{c.column, func(ctx context.Context, dir string, record recorder) error {
		ports, err := childprocess.FreeAddrs(2)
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
		rate, err := s.setRate(ctx, ports[0])
		stop()
		exit := <-ended
		if err != nil {
			return fmt.Errorf("redis-benchmark: %w; %s: %v\n%s", err, program, exit, &log)
		}
		record(c, rate)
		return nil
	}}
}

// setRate waits for a server and measures it. redis-benchmark has no time limit, so it runs until the time is used up.
func (s *session) setRate(ctx context.Context, port string) (float64, error) {
	const warmUpCommands = 10_000
	if _, err := exec.LookPath("redis-cli"); err != nil {
		return 0, err
	}
	for ctx.Err() == nil && exec.CommandContext(ctx, "redis-cli", "-e", "-h", "127.0.0.1", "-p", port, "SET", "ready", "1").Run() != nil {
		time.Sleep(100 * time.Millisecond)
	}
	rate, err := benchmarkSet(ctx, port, warmUpCommands)
	commands := 0
	seconds := 0.0
	for err == nil && seconds < s.duration.Seconds() {
		n := 1000 + int(rate*min(s.duration.Seconds()-seconds, s.duration.Seconds()/2))
		rate, err = benchmarkSet(ctx, port, n)
		commands += n
		seconds += float64(n) / rate
	}
	return float64(commands) / seconds, err
}

// benchmarkSet sends n commands and returns their rate.
func benchmarkSet(ctx context.Context, port string, n int) (rate float64, err error) {
	args := strings.Fields("-h 127.0.0.1 --csv -t set -c 50 -d 256 -r 10000 -p " + port + " -n " + strconv.Itoa(n))
	out, err := exec.CommandContext(ctx, "redis-benchmark", args...).Output()
	if err != nil {
		return 0, err
	}
	_, figures, _ := strings.Cut(string(out), `"SET","`)
	first, _, _ := strings.Cut(figures, `"`)
	return strconv.ParseFloat(first, 64)
}
