package endtoend

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var slowFor = flag.Duration("slowfor", 5*time.Minute, "how long TestPaymentsOnSlowDisks pays")

// TestPaymentsOnSlowDisks has strace delay each sync of three servers, and kills the leader halfway.
func TestPaymentsOnSlowDisks(t *testing.T) {
	testkit.RowOnly(t)
	need(t, "strace", "-V")
	const payers, syncTime = 32, 700 * time.Millisecond
	servers, urls := startThreeServers(t)
	c, err := client.Open(urls, client.Options{})
	must(t, err)
	defer c.Close()
	for _, s := range servers {
		delaySyncs(t, s, syncTime)
	}

	more, stop := context.WithTimeout(t.Context(), *slowFor)
	defer stop()
	paid := make([][]time.Time, payers) // when each payment was acknowledged
	var paying sync.WaitGroup
	for payer := range payers {
		paying.Go(func() {
			for more.Err() == nil && pay(t, c, payer) {
				paid[payer] = append(paid[payer], time.Now())
			}
		})
	}
	leader := leaderOf(t, urls[0])
	time.Sleep(*slowFor / 2)
	if now := leaderOf(t, urls[0]); now != leader {
		t.Logf("the leadership has moved from server %d to %d", leader, now) // it follows the callers
		leader = now
	}
	wantSlowDisks(t, urls[0], len(servers))
	killed := time.Now()
	servers[leader].Stop(syscall.SIGKILL)
	paying.Wait()

	total, longest := 0, time.Duration(0)
	for payer, times := range paid {
		wantBalance(t, c, payerKey(payer), -len(times))
		total += len(times)
		if len(times) == 0 || !times[len(times)-1].After(killed.Add(*slowFor/4)) {
			t.Errorf("payer %d has stopped after %d payments", payer, len(times))
		}
		for i := 1; i < len(times); i++ {
			longest = max(longest, times[i].Sub(times[i-1]))
		}
	}
	wantBalance(t, c, client.K("merchant", "balance"), total)
	t.Logf("%d payments, the longest in %v", total, longest)
}

// startThreeServers returns a cluster whose servers are named after their index, and their URLs.
func startThreeServers(t *testing.T) (servers []*servertest.Process, urls []string) {
	cluster := servertest.NewCluster(t, 3, "--metrics-port=0", "--cluster-port=0", "--insecure", "--expect=3", "--log-dir=")
	for i := range cluster.Addrs {
		servers = append(servers, cluster.Start(i, fmt.Sprint("--node-id=", i), "--seeds", cluster.Seeds()))
		urls = append(urls, cluster.URL(i))
	}
	for _, s := range servers {
		testkit.Eventually(t, patience, "a ready server", func() bool {
			res, _, err := request("GET", s.API()+"/readyz", "")
			return err == nil && res.StatusCode == 200
		})
	}
	return servers, urls
}

// delaySyncs makes each sync of a server take so long, until the test ends.
func delaySyncs(t *testing.T, server *servertest.Process, took time.Duration) {
	strace := exec.Command("strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", took.Microseconds()), "-p", strconv.Itoa(server.PID()))
	must(t, strace.Start())
	t.Cleanup(func() {
		_ = strace.Process.Kill() // it has ended if its server was killed
		_ = strace.Wait()
	})
}

func payerKey(payer int) client.Key { return client.K(fmt.Sprint("payer/", payer), "balance") }

// pay retries a payment until it is acknowledged, and reports whether it was.
func pay(t *testing.T, c *client.Client, payer int) bool {
	ops := []client.Op{client.AddOp(payerKey(payer), -1), client.AddOp(client.K("merchant", "balance"), 1)}
	id := client.WithRequestID(client.NewRequestID())
	var err error
	for range 3 {
		if _, err = c.MultiPut(t.Context(), ops, id); err == nil {
			return true
		}
	}
	t.Errorf("payer %d: %v", payer, err)
	return false
}

func wantBalance(t *testing.T, c *client.Client, key client.Key, want int) {
	if item, err := c.Get(t.Context(), key); err != nil || string(item.Value) != strconv.Itoa(want) {
		t.Errorf("%v has %q, want %d: %v", key, item.Value, want, err)
	}
}

// leaderOf returns the index of the server that leads the first shard.
func leaderOf(t *testing.T, url string) (leader int) {
	testkit.Eventually(t, patience, "a leader", func() bool {
		var status struct{ Shards []cache.ShardInfo }
		_, text, err := request("GET", url+"/api/cluster/shards", "")
		must(t, err)
		must(t, json.Unmarshal([]byte(text), &status))
		leader, err = strconv.Atoi(status.Shards[0].Leader)
		return err == nil
	})
	return leader
}

// wantSlowDisks wants doctor to name the disks of so many servers before anything else.
func wantSlowDisks(t *testing.T, url string, servers int) {
	out, _ := exec.Command(servertest.Binary(t, "cachectl"), "--server", url, "doctor", "--json").Output() // it fails if there are problems
	var d cache.Diagnosis
	must(t, json.Unmarshal(out, &d))
	isOther := func(p cache.Problem) bool { return p.Name != "slow_disk" }
	if !d.OK || len(d.Problems) < servers || slices.ContainsFunc(d.Problems[:servers], isOther) {
		t.Errorf("doctor does not name the disks as the cause: %s", out)
	}
}
