package childnode

import (
	"os"
	"testing"
	"time"
)

// Time is real: the kernel counts it.
func TestUsage(t *testing.T) {
	busy := BusyCPU()
	cpu, memory := Usage(os.Getpid())
	for began := time.Now(); (cpu < 10*time.Millisecond || BusyCPU() <= busy) && time.Since(began) < time.Minute; {
		cpu, memory = Usage(os.Getpid()) // which is work
	}
	if cpu < 10*time.Millisecond || memory < 1<<20 || BusyCPU() <= busy {
		t.Errorf("this process has used %v and has %d bytes; the machine was busy for %v, and then for %v", cpu, memory, busy, BusyCPU())
	}
	if cpu, memory := Usage(-1); cpu != 0 || memory != 0 {
		t.Errorf("no process has used %v and has %d bytes", cpu, memory)
	}
}
