package server

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// shortestDurations returns args with every duration setting at its smallest accepted value above zero.
func shortestDurations(t *testing.T, args []string) []string {
	t.Helper()
	flags(new(config)).VisitAll(func(f *flag.Flag) {
		if f.Value.Set("90s") != nil || f.Value.String() != "1m30s" {
			return
		}
		with := func(d time.Duration) []string { return append(slices.Clone(args), fmt.Sprint("--", f.Name, "=", d)) }
		accepts := func(d time.Duration) bool {
			_, err := parseConfig(with(d), environment())
			return err == nil
		}
		known := []time.Duration{time.Second, time.Minute, time.Hour, 24 * time.Hour}
		i := slices.IndexFunc(known, accepts)
		if i < 0 {
			t.Fatalf("--%s accepts none of %v: add the flags that it requires to TestShortestTimeouts", f.Name, known)
		}
		microseconds := sort.Search(int(known[i].Microseconds()), func(n int) bool { return accepts(max(1, time.Duration(n)*time.Microsecond)) })
		args = with(max(1, time.Duration(microseconds)*time.Microsecond))
	})
	return args
}

// A cluster of real servers is healthy with all durations at their minimum, and with a request timeout of one Raft tick.
func TestShortestTimeouts(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := newServers(t, 3)
	s.Flags = append(s.Flags, "--expect=3", "--auth", "--redis-port=0", "--archive=file://"+filepath.ToSlash(s.Dir)+"/archive")
	s.Flags = shortestDurations(t, append(s.Flags, "--audit-dir=audit"))
	t.Log(s.Flags)
	for i, timeout := range [][]string{nil, {"--request-timeout=1ms"}, {"--request-timeout=100ms"}} {
		s.Start(i, append(timeout, fmt.Sprint("--audit-dir=audit", i))...)
	}
	for i := range 3 {
		s.await(i, "/readyz", "a server to be ready", always)
		var out []byte
		t.Cleanup(func() { t.Logf("%s", out) })
		testkit.Eventually(t, testTimeout, "a healthy cluster", func() bool {
			time.Sleep(300 * time.Millisecond) // each attempt is a process
			var err error
			token := filepath.Join(s.Dir, fmt.Sprint(i), "data", "admin.token")
			out, err = exec.Command(servertest.Binary(t, "cachectl"), "status", "--server", s.URL(i), "--token-file", token).CombinedOutput()
			return err == nil
		})
	}
}
