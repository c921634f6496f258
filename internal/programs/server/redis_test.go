package server

import (
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/server/instruments"
)

func TestRedisFlags(t *testing.T) {
	parse := func(line string) (config, error) {
		return parseConfig(strings.Fields(line), func(string) (string, bool) { return "", false })
	}
	for line, want := range map[string]string{
		"--redis-sentinel-port=26379":                  "requires --redis-port",
		"--redis-port=8080":                            "--redis-port and --port are both 8080",
		"--redis-port=6379 --redis-sentinel-port=6379": "are both 6379",
		"--redis-advertise=host:6379":                  "--redis-advertise",
		"--redis-sentinel-name=ü":                      "--redis-sentinel-name: ",
		"--redis-max-connections=0":                    "expected 1 to",
		"--max-value-mb=5":                             "expected 1 to 4",
		"--max-batch-ops=-1":                           "expected 1 to 100000",
	} {
		if _, err := parse(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", line, err, want)
		}
	}
	for line, want := range map[string][3]int{
		"--redis-port=":     {0, 0, 0}, // the defaults of the library, or on a gateway those of the cluster
		"--redis-port=6379": {100_000, 4 << 20, 16 << 20},
		"--redis-port=6379 --max-batch-ops=50 --max-value-mb=1": {50, 1 << 20, 16 << 20},
	} {
		cfg, err := parse(line)
		if limits := cacheOptions(cfg, new(instruments.Instruments), nil).Limits; err != nil || [3]int{limits.MaxBatchOps, limits.MaxValueBytes, limits.MaxBatchBytes} != want || limits.Inferred != (want[0] != 0) {
			t.Errorf("%s: %+v, %v", line, limits, err)
		}
	}
}
