package loadgen

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// stepUsage is what the nodes used during one step of a drill.
type stepUsage struct {
	raftLog, disk, memory int64         // peak of any one node, in bytes
	written               int64         // bytes written to the disk, by any process
	cpu                   time.Duration // of all nodes
}

// watchUsage samples the nodes every second until ctx ends.
func (d *drill) watchUsage(ctx context.Context) (used stepUsage) {
	written := bytesWritten(d.dir)
	last := map[int]time.Duration{} // CPU time by process; one that starts during the step counts from zero
	for _, p := range d.running() {
		last[p.PID], _ = childnode.Usage(p.PID)
	}
	for more := true; more; {
		more = backoff.Sleep(ctx, time.Second)
		for _, p := range d.running() {
			cpu, resident := childnode.Usage(p.PID)
			if cpu > last[p.PID] { // a process that has exited reports zero
				used.cpu, last[p.PID] = used.cpu+cpu-last[p.PID], cpu
			}
			a, _ := p.Ask(ctx, request{Stats: true}) // zero if the node is down
			used.raftLog, used.disk = max(used.raftLog, a.Storage.RaftLogBytes), max(used.disk, a.Storage.DiskBytes)
			used.memory = max(used.memory, resident)
		}
	}
	used.written = bytesWritten(d.dir) - written
	return used
}
