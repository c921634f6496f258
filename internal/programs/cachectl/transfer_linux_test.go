package cachectl

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/servertest"
)

// BenchmarkTransfer compares import and export of 256-byte values with batches and a scan in this process. An iteration is a row:
//
//	go test -run '^$' -bench Transfer -benchtime 1000000x ./internal/programs/cachectl
func BenchmarkTransfer(b *testing.B) {
	must := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	dir, ctl := b.TempDir(), servertest.Binary(b, "cachectl")
	local, err := cache.Open(cache.Options{Dir: filepath.Join(dir, "local")})
	must(err)
	defer local.Close()
	input, err := os.Create(filepath.Join(dir, "in.jsonl"))
	must(err)
	defer input.Close()

	var batches time.Duration
	lines, random, raw := bufio.NewWriter(input), rand.NewChaCha8([32]byte{}), make([]byte, 128)
	for i := 0; i < b.N; {
		var ops []cache.Op
		for ; i < b.N && len(ops) < 1000; i++ {
			_, _ = random.Read(raw)
			key, value := cache.K(fmt.Sprintf("user:%07d", i/10), fmt.Sprint("field", i%10)), hex.AppendEncode(nil, raw)
			fmt.Fprintf(lines, `{"primary":%q,"secondary":%q,"value":"%s"}`+"\n", key.Primary, key.Secondary, value)
			ops = append(ops, cache.PutOp(key, value))
		}
		start := time.Now()
		_, err := local.MultiPut(b.Context(), ops)
		batches += time.Since(start)
		must(err)
	}
	must(lines.Flush())
	start := time.Now()
	for _, err := range local.RangeScan(b.Context(), cache.All()) {
		if err != nil {
			b.Fatal(err)
		}
	}
	scan := time.Since(start)
	must(local.Close())

	server := servertest.Standalone(b, servertest.Binary(b, "server"), dir)
	defer server.Stop(syscall.SIGTERM)
	for _, step := range []struct {
		args      []string
		inProcess time.Duration
	}{{[]string{"import", input.Name()}, batches}, {[]string{"export"}, scan}} {
		took, peak := measure(b, exec.Command(ctl, append(step.args, "--server", server.API())...))
		b.ReportMetric(float64(b.N)/took.Seconds(), step.args[0]+"-rows/s")
		b.ReportMetric(step.inProcess.Seconds()/took.Seconds(), step.args[0]+"-ratio")
		b.ReportMetric(float64(peak)/1e6, step.args[0]+"-MB")
	}
	b.ReportMetric(0, "ns/op")
}

// measure runs a command with its output in a file, and returns its duration and peak resident memory. It polls /proc,
// because the rusage of a child includes the memory of its parent.
func measure(b *testing.B, cmd *exec.Cmd) (took time.Duration, peak uint64) {
	out, err := os.Create(filepath.Join(b.TempDir(), "out"))
	if err != nil {
		b.Fatal(err)
	}
	defer out.Close()
	cmd.Stdout, cmd.Env = out, []string{}
	start, done := time.Now(), make(chan error)
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	go func() { done <- cmd.Wait() }()
	for tick := time.Tick(20 * time.Millisecond); ; {
		select {
		case err := <-done:
			if err != nil {
				b.Fatalf("%v: %v", cmd, err)
			}
			return time.Since(start), peak
		case <-tick:
			if proc, err := procfs.NewProc(cmd.Process.Pid); err == nil {
				status, _ := proc.NewStatus() // zero if the process has just exited
				peak = max(peak, status.VmHWM)
			}
		}
	}
}
