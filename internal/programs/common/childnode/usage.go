package childnode

import (
	"time"

	"github.com/prometheus/procfs"
)

// Usage returns the CPU time that a process has used, and the bytes of memory that it has; nothing if it is gone, or if the
// system has no /proc.
func Usage(pid int) (cpu time.Duration, memory int64) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, 0
	}
	stat, _ := p.Stat() // zero with an error
	return seconds(stat.CPUTime()), int64(stat.ResidentMemory())
}

// BusyCPU returns how long all CPUs of the machine have been busy since it started, or were given to other machines.
func BusyCPU() time.Duration {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0
	}
	stat, _ := fs.Stat() // zero with an error
	all := stat.CPUTotal
	return seconds(all.User + all.Nice + all.System + all.IRQ + all.SoftIRQ + all.Steal) // guests are in User
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
