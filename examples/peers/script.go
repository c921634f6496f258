package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/loadgen"
)

// runScript is the run command. Its first argument has the loadgen flags that fill the store. Each further one has those of a
// load, whose result is printed as a line of JSON as soon as it is known.
func runScript(ctx context.Context, s settings, out io.Writer) error {
	timing := []string{"--warmup", s.warmUp.String(), "--for", s.window.String(), "--timeout", "1m"}
	fill := func(store cache.Store) error { return loadgen.Preload(ctx, store, strings.Fields(s.script[0])...) }
	return withSystem(ctx, s, s.systems[0], s.dirs[0], fill, func(store cache.Store, pids []int) error {
		for _, flags := range s.script[1:] {
			if batcher, ok := store.(interface{ expectWriters(int) }); ok {
				batcher.expectWriters(clientsOf(flags))
			}
			result, err := loadgen.MeasureLoaded(ctx, store, pids, slices.Concat(timing, strings.Fields(flags))...)
			if err != nil {
				return fmt.Errorf("%s: %w", flags, err)
			}
			fmt.Fprintf(out, "%s\n", result)
		}
		return nil
	})
}

// clientsOf returns the number of clients that loadgen flags ask for.
func clientsOf(flags string) int {
	const loadgenDefault = 64
	match := regexp.MustCompile(`-clients[= ]+(\d+)`).FindStringSubmatch(flags)
	if match == nil {
		return loadgenDefault
	}
	n, _ := strconv.Atoi(match[1]) // loadgen refuses what is out of range
	return n
}
