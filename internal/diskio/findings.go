package diskio

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// repairReportPeriod is how long a repair stays reported. An operator must still fix its cause, such as a job that removes old files.
const repairReportPeriod = time.Hour

// Finding describes a faulty file that the Scrubber cannot repair. The zero Finding means that there is no fault.
type Finding struct {
	Path  string
	Fault Fault
}

// Fault describes what is wrong with a file. Its text completes a sentence that starts with the file's path.
type Fault string

// The faults of files.
const (
	FaultMissing    Fault = "is missing"
	FaultTruncated  Fault = "is too short"
	FaultDamaged    Fault = "is corrupt"
	FaultUnreadable Fault = "cannot be read"
)

// Findings collects the results of all scrubbers of a node. The zero value is empty. It is safe for concurrent use.
type Findings struct {
	mu         sync.Mutex         // protects the fields below
	open       map[string]Finding // unresolved findings, by the name of the check that reported them
	repaired   string
	repairedAt time.Time
}

// set replaces the result of a check.
func (f *Findings) set(check string, found Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open == nil {
		f.open = map[string]Finding{}
	}
	if f.open[check] = found; found.Path == "" {
		delete(f.open, check)
	}
}

// First returns one unresolved finding, or the zero Finding. It returns the same one as long as the findings do not change.
func (f *Findings) First() Finding {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.open) == 0 {
		return Finding{}
	}
	return f.open[slices.Sorted(maps.Keys(f.open))[0]]
}

func (f *Findings) noteRepair(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.repaired, f.repairedAt = path, time.Now()
}

// Repaired returns the path of the most recently repaired file, or "" if none was repaired in the last hour.
func (f *Findings) Repaired() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.repairedAt) > repairReportPeriod {
		return ""
	}
	return f.repaired
}
