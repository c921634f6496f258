package loadgen

import (
	"encoding/json"
	"runtime"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// window is the time that is measured. What is started inside it is counted,
// also if it ends later; what was started before is not, also if it ends inside.
// With a closed loop these are as many.
type window struct{ from, to time.Time }

func (w window) has(t time.Time) bool { return !t.Before(w.from) && t.Before(w.to) }

// maxStripes is how many parts a recorder has at most, so that clients seldom wait
// for one another. Each has a histogram of some 200 KB for each operation.
const maxStripes = 8

// recorder collects what one generator has seen.
type recorder struct {
	window
	stripes []*stripe
	pause   writePause
	budget  *slowBudget
}

type stripe struct {
	mu   sync.Mutex // protects part
	part tally
}

func newRecorder(of window) *recorder {
	r := &recorder{window: of}
	for range min(runtime.GOMAXPROCS(0), maxStripes) {
		r.stripes = append(r.stripes, &stripe{part: tally{}})
	}
	return r
}

// event is one call: intended to start then, ended after latency, which is from the intended start.
type event struct {
	what     string
	intended time.Time
	late     bool // it started too late
	missed   bool // it never started
	latency  time.Duration
	err      error
}

// record counts an event.
func (r *recorder) record(client int, e event) {
	if e.err == nil && !e.missed && isWrite(e.what) {
		r.pause.note(r.window, e.intended.Add(e.latency))
	}
	s := r.stripes[client%len(r.stripes)]
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.part
	if e.what == opTransfer {
		t.transfer(e.err)
	}
	switch {
	case r.has(e.intended) && e.missed:
		t.Missed++
	case r.has(e.intended):
		if e.late {
			t.Late++
		}
		t.of(e.what).add(e.latency, e.err)
		r.budget.note(e)
	case e.intended.Before(r.from) && !e.intended.Add(e.latency).Before(r.to):
		t.Stuck++
	}
}

// total returns what has been recorded, when all clients have ended.
func (r *recorder) total() *tally {
	sum := tally{WritePause: r.pause.note(r.window, time.Now())}
	for _, s := range r.stripes {
		sum.merge(&s.part)
	}
	return &sum
}

// tally is what one generator, or several together, have seen.
type tally struct {
	Ops    map[string]*opTally // by the name of the operation
	Late   int64               // calls that started more than lateStart late
	Missed int64               // calls that were due and never started
	// Stuck calls began before the window and ended behind it, so that no other figure has them.
	Stuck int64
	// WritePause is the longest time in which one generator completed no write.
	WritePause time.Duration

	// Transfers of the whole run, also outside the window.
	Confirmed, Unknown int64
}

func (t *tally) of(operation string) *opTally {
	if t.Ops == nil {
		t.Ops = map[string]*opTally{}
	}
	if t.Ops[operation] == nil {
		t.Ops[operation] = newOpTally()
	}
	return t.Ops[operation]
}

func (t *tally) transfer(err error) {
	switch {
	case err == nil:
		t.Confirmed++
	case mayBeApplied(err):
		t.Unknown++
	}
}

// merge adds what another has seen.
func (t *tally) merge(other *tally) {
	for name, theirs := range other.Ops {
		t.of(name).merge(theirs)
	}
	t.WritePause = max(t.WritePause, other.WritePause)
	t.Late += other.Late
	t.Missed += other.Missed
	t.Stuck += other.Stuck
	t.Confirmed += other.Confirmed
	t.Unknown += other.Unknown
}

// opTally is about one operation, or about all.
type opTally struct {
	Latency histogram           // of calls that succeeded
	Errors  map[string]*failure // by kind
}

// failure is about the errors of one kind.
type failure struct {
	Count  int64  `json:"count"`
	Sample string `json:"sample"` // the text of one of them
}

func newOpTally() *opTally { return &opTally{newHistogram(), map[string]*failure{}} }

func (t *opTally) add(latency time.Duration, err error) {
	if err == nil {
		t.Latency.record(latency)
		return
	}
	t.fail(kindOf(err), failure{1, err.Error()})
}

func (t *opTally) fail(kind string, more failure) {
	if t.Errors[kind] == nil {
		t.Errors[kind] = &failure{Sample: more.Sample}
	}
	t.Errors[kind].Count += more.Count
}

func (t *opTally) merge(other *opTally) {
	t.Latency.Merge(other.Latency.Histogram)
	for kind, theirs := range other.Errors {
		t.fail(kind, *theirs)
	}
}

// The histograms tell times apart to three digits, up to longestTime; what is longer counts as that. --timeout may be longer,
// but then a percentile is not what one needs to know.
const (
	finestTime  = 16 * time.Nanosecond
	longestTime = 5 * time.Minute
	digits      = 3
)

// histogram counts times.
type histogram struct{ *hdrhistogram.Histogram }

func newHistogram() histogram {
	return histogram{hdrhistogram.New(int64(finestTime), int64(longestTime), digits)}
}

func (h histogram) record(d time.Duration) {
	_ = h.RecordValue(int64(min(max(d, 0), longestTime))) // in range, so without error
}

// below returns the number of times that are below d.
func (h histogram) below(d time.Duration) (n int64) {
	for _, bar := range h.Distribution() {
		if bar.To < int64(d) {
			n += bar.Count
		}
	}
	return n
}

// MarshalJSON implements json.Marshaler.
func (h histogram) MarshalJSON() ([]byte, error) { return json.Marshal(h.Export()) }

// UnmarshalJSON implements json.Unmarshaler.
func (h *histogram) UnmarshalJSON(text []byte) error {
	var all hdrhistogram.Snapshot
	err := json.Unmarshal(text, &all)
	h.Histogram = hdrhistogram.Import(&all)
	return err
}
