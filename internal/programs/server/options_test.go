package server

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

// optionsWithoutFlag says why the server does not offer an option.
var optionsWithoutFlag = map[string]string{
	"Labels":                 "only Go code reads labels; the server sets those of the Redis port itself",
	"InMemory":               "a server always has a data directory",
	"OnFatal":                "the server exits with 1 when its node is fenced",
	"Storage.Durability":     "the API promises that an acknowledged write is on disk",
	"Storage.SyncInterval":   "it applies only to relaxed durability",
	"Cluster.DeadNodeGrace":  "it is a cluster setting: cachectl settings --dead-node-grace",
	"Cluster.ExpectInferred": "the server sets it if --expect follows from the seeds in a configuration file",
	"Cluster.Transient":      "a server keeps its replicas on a volume; one without a volume has --no-replicas",
	"Security.TLS.Provider":  "a callback; the certificate files are reloaded instead",
	"Limits.MaxBatchBytes":   "the limit of an HTTP body is sized for it; --redis-port raises it to the maximum",
	"Limits.Inferred":        "the server sets it with --redis-port, which raises the limits",
	"Limits.CallTimeout":     "it applies to calls without a deadline, and requests have --request-timeout",
	"Observe.Logger":         "an object, which the --log flags configure",
	"Observe.Registerer":     "an object, which the metrics port serves",
	"Observe.CheckRestart":   "a callback, with which the server checks its own files",
}

// optionsSetAtStart need a file or the network, so staticOptions lacks them.
var optionsSetAtStart = []string{"Cluster.Peers", "Security.Audit.KeyHash", "Observe.OnAlert", "Archive.Store"}

// optionValues returns all fields of opts by their paths.
func optionValues(opts cache.Options) map[string]any {
	all := map[string]any{}
	var walk func(path string, v reflect.Value)
	walk = func(path string, v reflect.Value) {
		if v.Kind() != reflect.Struct {
			all[path[1:]] = v.Interface()
			return
		}
		for i := range v.NumField() {
			walk(path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	}
	walk("", reflect.ValueOf(opts))
	return all
}

// changesOption reports whether some value of a flag reaches an option.
func changesOption(flag, option string) bool {
	return slices.ContainsFunc([]string{"2", "2h", "true", "zstd", "a=1GiB", "file:///source"}, func(value string) bool {
		var c config
		fs := flags(&c)
		c.cluster.port = "7000"
		c.archive.url = "file:///archive"
		before := optionValues(c.staticOptions())[option]
		return fs.Set(flag, value) == nil && !reflect.DeepEqual(before, optionValues(c.staticOptions())[option])
	})
}

func TestEveryOptionHasAFlag(t *testing.T) {
	options := optionValues(cache.Options{})
	for option := range options {
		switch flag, exempt := optionFlags()[option], optionsWithoutFlag[option] != ""; {
		case (flag != "") == exempt:
			t.Errorf("%s must be in either optionFlags or optionsWithoutFlag", option)
		case exempt:
		case flags(new(config)).Lookup(flag) == nil:
			t.Errorf("%s: there is no --%s", option, flag)
		case !slices.Contains(optionsSetAtStart, option) && !changesOption(flag, option):
			t.Errorf("--%s does not change %s", flag, option)
		}
	}
	if listed := len(optionFlags()) + len(optionsWithoutFlag); listed != len(options) {
		t.Errorf("%d options are listed, but %d exist", listed, len(options))
	}
}

// Operators of a server cannot follow advice that is given only in Go.
func TestAdviceNamesFlags(t *testing.T) {
	goOnly := regexp.MustCompile(`Admin(\(\))?\.[A-Z]|Options\.[A-Z]`)
	for _, file := range []string{"../../node/internal/diagnosis/advice.go", "../../../examples/monitoring/prometheus-rules.yml"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if goOnly.MatchString(line) && !strings.Contains(line, "cachectl ") && !flagName.MatchString(line) {
				t.Errorf("%s advises Go code: %s", file, line)
			}
			for option, flag := range optionFlags() {
				if strings.Contains(option, ".") && strings.Contains(line, option) && !strings.Contains(line, "--"+flag) {
					t.Errorf("%s names %s without --%s: %s", file, option, flag, line)
				}
			}
		}
	}
}

func TestTuningSettings(t *testing.T) {
	file := configIn(t, "requests: {retention_hours: 24, max_per_shard: 1000000}\nstorage: {disk_reserve_mb: 3}\ncluster: {snapshot_mb_per_sec: 5, name: prod}")
	cfg, err := parseConfig([]string{"--config", file}, environment())
	if err != nil || cfg.clustered() {
		t.Fatalf("clustered: %t, error: %v", cfg.clustered(), err)
	}
	cfg.cluster.port = "7000"
	opts := cfg.staticOptions()
	want := cache.RequestOptions{Retention: 24 * time.Hour, MaxPerShard: 1_000_000}
	if opts.Requests != want || opts.Storage.DiskReserveBytes != 3<<20 || opts.Cluster.SnapshotBytesPerSec != 5<<20 {
		t.Errorf("%+v", opts)
	}
	for _, arg := range []string{"--request-id-retention=1m", "--request-id-retention=8d", "--request-ids-per-shard=-1", "--max-clock-offset=1ms", "--require-node-id=true"} {
		name, _, _ := strings.Cut(arg, "=")
		if _, err := parseConfig([]string{"--cluster-port=7000", arg}, environment()); err == nil || !strings.Contains(err.Error(), name+" is ") {
			t.Errorf("%s: %v", arg, err)
		}
	}
}
