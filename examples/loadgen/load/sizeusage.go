package load

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/examples/childprocess"
)

// stepUsage is what the nodes used during one step of a drill.
type stepUsage struct {
	raftLog, disk, memory int64         // peak of any one node, in bytes
	written               int64         // bytes that all nodes wrote to disk
	cpu                   time.Duration // of all nodes
}

// watchUsage samples the nodes every second until ctx ends.
func (d *drill) watchUsage(ctx context.Context) (used stepUsage) {
	type counters struct {
		written int64
		cpu     time.Duration
	}
	last := map[int]counters{} // by process; one that starts during the step counts from zero
	for _, p := range d.running() {
		cpu, _ := childprocess.Usage(p.PID)
		last[p.PID] = counters{bytesWritten(p.PID), cpu}
	}
	for more := true; more; {
		more = pause(ctx, time.Second)
		for _, p := range d.running() {
			cpu, resident := childprocess.Usage(p.PID)
			before := last[p.PID]
			now := counters{max(bytesWritten(p.PID), before.written), max(cpu, before.cpu)} // a process that has exited reports zero
			last[p.PID] = now
			used.written += now.written - before.written
			used.cpu += now.cpu - before.cpu
			a, _ := p.Ask(ctx, request{Stats: true}) // zero if the node is down
			used.raftLog, used.disk = max(used.raftLog, a.Storage.RaftLogBytes), max(used.disk, a.Storage.DiskBytes)
			used.memory = max(used.memory, resident)
		}
	}
	return used
}

// bytesWritten returns how much a process has written to block devices, or 0 if the system does not report it.
func bytesWritten(pid int) int64 {
	counters, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	for line := range strings.Lines(string(counters)) {
		if value, ok := strings.CutPrefix(line, "write_bytes:"); ok {
			n, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			return n
		}
	}
	return 0
}
