package loadgen

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// cost is what a repeat cost. It is empty on systems without /proc.
type cost struct {
	Processes  []processUsage `json:"processes"`   // none where the system does not tell
	OthersCPUs float64        `json:"others_cpus"` // how many were busy with other processes meanwhile
}

// processUsage is what a repeat cost one process.
type processUsage struct {
	Node       string  `json:"node"`
	CPUSeconds float64 `json:"cpu_seconds"`
	RSSBytes   int64   `json:"rss_bytes"` // at the end
}

// costOf measures processes during the window.
func costOf(ctx context.Context, pids []int, during window) (c cost) {
	if !backoff.Sleep(ctx, time.Until(during.from)) {
		return cost{}
	}
	busy := -childnode.BusyCPU()
	before := make([]time.Duration, len(pids))
	for i, pid := range pids {
		before[i], _ = childnode.Usage(pid)
	}
	backoff.Sleep(ctx, time.Until(during.to))
	busy += childnode.BusyCPU()
	for i, pid := range pids {
		cpu, memory := childnode.Usage(pid)
		if memory == 0 {
			return cost{}
		}
		c.Processes = append(c.Processes, processUsage{nodeName(i), (cpu - before[i]).Seconds(), memory})
		busy -= cpu - before[i]
	}
	c.OthersCPUs = max(busy, 0).Seconds() / during.to.Sub(during.from).Seconds()
	return c
}

// cpu returns the CPU seconds of all processes.
func (c cost) cpu() (seconds float64) {
	for _, p := range c.Processes {
		seconds += p.CPUSeconds
	}
	return seconds
}
