package api_test

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
)

// repoText returns the concatenated non-test files that match a pattern relative to the repository root.
func repoText(t *testing.T, pattern string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("../../..", pattern))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no files match %s: %v", pattern, err)
	}
	var all strings.Builder
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

// referenceRows returns the rows of all tables in a reference page whose header starts with the given cell.
// Rows are keyed by their first cell, without backticks or arguments.
func referenceRows(t *testing.T, page, header string) map[string][]string {
	t.Helper()
	rows, inside := map[string][]string{}, false
	for line := range strings.Lines(repoText(t, "docs/reference/"+page)) {
		cells := strings.Split(strings.ReplaceAll(line, "`", ""), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		switch {
		case !strings.HasPrefix(line, "|"):
			inside = false
		case cells[1] == header:
			inside = true
		case inside && cells[1] != "---":
			name, _, _ := strings.Cut(cells[1], "(")
			rows[name] = cells[2:]
		}
	}
	return rows
}

// wantRows checks that rows has exactly one row for each name.
func wantRows(t *testing.T, page string, rows map[string][]string, names []string) {
	t.Helper()
	for _, name := range names {
		if rows[name] == nil {
			t.Errorf("docs/reference/%s has no row for %s", page, name)
		}
	}
	for name := range rows {
		if !slices.Contains(names, name) {
			t.Errorf("docs/reference/%s lists %s, which does not exist", page, name)
		}
	}
}

// leafFields returns the non-struct fields of a struct and its nested structs, keyed by dotted path.
func leafFields(v reflect.Value, prefix string) map[string]reflect.Value {
	fields := map[string]reflect.Value{}
	for i := range v.NumField() {
		if name := prefix + v.Type().Field(i).Name; v.Field(i).Kind() == reflect.Struct {
			maps.Copy(fields, leafFields(v.Field(i), name+"."))
		} else {
			fields[name] = v.Field(i)
		}
	}
	return fields
}

// rootNames returns the first submatch of each match in the source of the root package.
func rootNames(t *testing.T, pattern string) (names []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(repoText(t, "*.go"), -1) {
		names = append(names, m[1])
	}
	return names
}

// quantity parses a number with an optional unit, such as "1,024" or "5 min", into bytes or nanoseconds.
func quantity(text string) (float64, bool) {
	number, unit, _ := strings.Cut(strings.ReplaceAll(text, ",", ""), " ")
	scale, known := map[string]time.Duration{
		"": 1, "byte": 1, "MiB": 1 << 20, "GiB": 1 << 30,
		"ms": time.Millisecond, "s": time.Second, "min": time.Minute, "h": time.Hour, "days": 24 * time.Hour,
	}[unit]
	n, err := strconv.ParseFloat(number, 64)
	return n * float64(scale), known && err == nil
}

func TestReferenceListsAllOptions(t *testing.T) {
	fields := leafFields(reflect.ValueOf(cache.Options{}), "")
	wantRows(t, "options.md", referenceRows(t, "options.md", "Field"), slices.Collect(maps.Keys(fields)))
	wantRows(t, "options.md", referenceRows(t, "options.md", "Option"), rootNames(t, `(?m)^func ([A-Z]\w*)\(.*\) \w+Option \{`))
}

func TestReferenceDefaults(t *testing.T) {
	defaults := leafFields(reflect.ValueOf(cache.Options{
		Shards: cache.DefaultShards,
		Storage: cache.StorageOptions{
			SyncInterval: cache.DefaultSyncInterval, MemTableBytes: cache.DefaultMemTableBytes,
			BlockCacheBytes: cache.DefaultBlockCacheBytes, ReadCacheBytes: cache.DefaultReadCacheBytes,
		},
		Cluster: cache.ClusterOptions{
			ReplicationFactor: cache.DefaultReplicationFactor, DeadNodeGrace: cache.DefaultDeadNodeGrace,
			MaxClockOffset: cache.DefaultMaxClockOffset,
		},
		Limits: cache.LimitOptions{
			MaxValueBytes: cache.DefaultMaxValueBytes, MaxBatchOps: cache.DefaultMaxBatchOps, MaxBatchBytes: cache.DefaultMaxBatchBytes,
			MaxInFlight: cache.DefaultMaxInFlight, CallTimeout: cache.DefaultCallTimeout,
		},
		Requests: cache.RequestOptions{Retention: cache.DefaultRequestRetention},
		History:  cache.HistoryOptions{Retention: cache.DefaultHistoryRetention, MaxBytes: cache.DefaultHistoryMaxBytes},
		Observe:  cache.ObserveOptions{Alerts: cache.AlertOptions{}.WithDefaults()},
		Backup:   cache.BackupOptions{Keep: cache.DefaultBackupsKept},
		Archive: cache.ArchiveOptions{
			Interval: cache.DefaultArchiveInterval, BaseEvery: cache.DefaultArchiveBaseEvery, Retention: cache.DefaultArchiveRetention,
		},
	}), "")
	defaults["Observe.Alerts.UnusualRate"] = reflect.ValueOf(0) // disabled, which WithDefaults expresses as +Inf
	for name, row := range referenceRows(t, "options.md", "Field") {
		var want float64
		if v := defaults[name]; v.CanInt() {
			want = float64(v.Int())
		} else if v.CanFloat() {
			want = v.Float()
		}
		if got, numeric := quantity(row[0]); numeric != (want != 0) || (numeric && got != want) {
			t.Errorf("%s: the documented default is %q, the real one %v", name, row[0], want)
		}
	}
}

func TestReferenceRanges(t *testing.T) {
	for name, row := range referenceRows(t, "options.md", "Field") {
		if row[1] == "" {
			continue
		}
		from, to, _ := strings.Cut(row[1], " to ")
		low, lowOK := quantity(from)
		high, highOK := quantity(to)
		if !lowOK || !highOK {
			t.Errorf("%s: cannot parse the range %q", name, row[1])
			continue
		}
		for value, valid := range map[int64]bool{int64(low) - 1: low == 1, int64(low): true, int64(high): true, int64(high) + 1: false} {
			opts := cache.Options{
				Dir:     "data",
				Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Peers: []string{"127.0.0.1:7000"}, Insecure: true},
				Backup:  cache.BackupOptions{Dir: "backups"},
			}
			if name == "Archive.MaxLag" {
				opts.Archive.Store = must(cache.DirStore(t.TempDir()))
			}
			leafFields(reflect.ValueOf(&opts).Elem(), "")[name].SetInt(value)
			if err := opts.Validate(); (err == nil) != valid {
				t.Errorf("%s is documented as %s, but Validate returns %v for %d", name, row[1], err, value)
			}
		}
	}
}

func TestReferenceListsAllErrors(t *testing.T) {
	rows := referenceRows(t, "errors.md", "Error")
	wantRows(t, "errors.md", rows, rootNames(t, `(?m)^\t(Err\w+) += `))
	var fields []string
	for _, field := range reflect.VisibleFields(reflect.TypeFor[cache.Error]()) {
		fields = append(fields, field.Name)
	}
	wantRows(t, "errors.md", referenceRows(t, "errors.md", "Field"), fields)

	byMessage := map[string]error{}
	for _, err := range []error{cache.ErrStandby, cache.ErrDuplicate, cache.ErrIndexNotReady, cache.ErrSchemaMismatch} { // which have no codes
		byMessage[err.Error()] = err
	}
	for code := range base.NumCodes {
		byMessage[code.Err().Error()] = code.Err()
	}
	source := repoText(t, "internal/base/errors.go")
	for name, row := range rows {
		message, applied, retryable := row[0], row[1], row[2]
		declaration := "errors.New(" + strconv.Quote(message) + ")"
		for prefix, wrapped := range map[string]string{"unavailable: ": "ErrUnavailable", "invalid: ": "ErrInvalid"} {
			if detail, wraps := strings.CutPrefix(message, prefix); wraps {
				declaration = "fmt.Errorf(" + strconv.Quote("%w: "+detail) + ", " + wrapped + ")"
			}
		}
		if !strings.Contains(source, name+" = "+declaration) {
			t.Errorf("%s does not have the message %q", name, message)
			continue
		}
		err := byMessage[message]
		if cache.Retryable(err) != (retryable == "yes") {
			t.Errorf("%s: the reference says retryable = %s, Retryable returns %v", name, retryable, cache.Retryable(err))
		}
		if errors.Is(err, cache.ErrIndeterminate) != (applied == "unknown") {
			t.Errorf("%s: the reference says applied = %s", name, applied)
		}
	}
}
