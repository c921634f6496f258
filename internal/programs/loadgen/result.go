package loadgen

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

// formatVersion is that of result files. It changes when a reader of the old
// would take the new for something else.
const formatVersion = 2

// result is a result file.
type result struct {
	Format   int      `json:"format"`
	Command  []string `json:"command"`
	Machine  string   `json:"machine"`
	Revision string   `json:"revision"` // the commit that was measured, "" if the program does not know it
	Runs     []runs   `json:"runs"`
}

// newResult returns the result of this command, without runs.
func newResult() *result {
	info, _ := os.ReadFile("/proc/cpuinfo") // without it the model is not known
	_, model, _ := strings.Cut(string(info), "model name\t: ")
	model, _, _ = strings.Cut(model, "\n")
	machine := fmt.Sprintf("%s/%s, %d CPUs %s, %s", runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), model, runtime.Version())
	return &result{Format: formatVersion, Command: os.Args, Machine: machine, Revision: cache.ReadBuildInfo().Revision}
}

// runs is all repeats of one configuration.
type runs struct {
	System   string   `json:"system,omitempty"`   // empty for the cache
	Workload string   `json:"workload,omitempty"` // set by loadgen workloads and loadgen scale
	Aged     bool     `json:"aged,omitempty"`
	Nodes    int      `json:"nodes"`
	Repeats  []repeat `json:"repeats"`
}

// repeat is what one run came to.
type repeat struct {
	Ops []outcome `json:"ops"`
	All outcome   `json:"all"` // of all operations together

	Late   int64 `json:"late"`   // calls that started more than lateStart late
	Missed int64 `json:"missed"` // calls that were due and did not start before the end
	Stuck  int64 `json:"stuck"`  // calls that began before the measurement and ended behind it, which no other figure has

	WritePause float64 `json:"longest_write_pause_ms,omitempty"` // 0 if the workload only reads

	cost
	CPUPer1000 float64        `json:"cpu_seconds_per_1000"` // of all processes; operations that succeeded
	CPUs       float64        `json:"cpus"`                 // how many all processes had in use
	Leaders    map[string]int `json:"leaders"`
	Transfers  *audit         `json:"transfers,omitempty"`
	Background []string       `json:"beside,omitempty"` // what went on beside the load
}

// outcome is about one operation.
type outcome struct {
	Name      string              `json:"name"`
	Count     int64               `json:"count"` // that succeeded
	Failed    int64               `json:"failed"`
	Errors    map[string]*failure `json:"errors"`
	PerSecond float64             `json:"per_second"`
	Latency   latency             `json:"latency"`
}

// latency is of calls that succeeded, in milliseconds.
type latency struct {
	P50  float64 `json:"p50_ms"`
	P90  float64 `json:"p90_ms"`
	P99  float64 `json:"p99_ms"`
	P999 float64 `json:"p99_9_ms"`
	Max  float64 `json:"max_ms"`
	// Prompt is the part that succeeded in less than prompt, of all that were to
	// start: a call that failed or never began was not answered in time either.
	Prompt float64 `json:"under_10_ms"`
	// InTime is Prompt for goalLatency.
	InTime float64 `json:"under_100_ms"`
}

// prompt is the longest latency that counts as answered at once.
const prompt = 10 * time.Millisecond

// summarize returns the repeat of a tally.
func summarize(t *tally, w *workload, c cost) repeat {
	seconds := w.Duration.Seconds()
	r := repeat{Late: t.Late, Missed: t.Missed, Stuck: t.Stuck, cost: c, CPUs: c.cpu() / seconds}
	if w.Mix.writes() {
		r.WritePause = 1000 * t.WritePause.Seconds()
	}
	all := newOpTally()
	for _, name := range operations() {
		if ops := t.Ops[name]; ops != nil {
			r.Ops = append(r.Ops, newOutcome(name, ops, 0, seconds))
			all.merge(ops)
		}
	}
	r.All = newOutcome("all", all, t.Missed+t.Stuck, seconds)
	if r.All.Count > 0 {
		r.CPUPer1000 = 1000 * c.cpu() / float64(r.All.Count)
	}
	return r
}

// newOutcome returns what an operation came to, of which some other calls have no latency.
func newOutcome(name string, t *opTally, others int64, seconds float64) outcome {
	o := outcome{Name: name, Count: t.Latency.TotalCount(), Errors: t.Errors}
	for _, f := range t.Errors {
		o.Failed += f.Count
	}
	if o.Count == 0 {
		return o
	}
	o.PerSecond = float64(o.Count) / seconds
	at := func(percent float64) float64 { return float64(t.Latency.ValueAtPercentile(percent)) / 1e6 }
	o.Latency = latency{
		P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: at(100),
		Prompt: float64(t.Latency.below(prompt)) / float64(o.Count+o.Failed+others),
		InTime: float64(t.Latency.below(goalLatency)) / float64(o.Count+o.Failed+others),
	}
	return o
}

// write writes a result file, unless no name is given.
func (r *result) write(name string) error {
	if name == "" {
		return nil
	}
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(name, append(text, '\n'), 0o644)
}

// readResult reads a result file, which has at least one run, each with at least one repeat.
func readResult(name string) (*result, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var r result
	if err = json.Unmarshal(text, &r); err == nil && r.Format != formatVersion {
		err = fmt.Errorf("it has format %d; this loadgen reads format %d", r.Format, formatVersion)
	}
	if err == nil && len(r.Runs) == 0 {
		err = errors.New("it has no runs")
	}
	for _, run := range r.Runs {
		if err == nil && len(run.Repeats) == 0 {
			err = errors.New("it has a run without repeats")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: this is no result of loadgen: %w", name, err)
	}
	return &r, nil
}
