package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// program returns the path of a program of Prometheus, or leaves the test out.
func program(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		testkit.Missing(t, "%s is not installed (Debian's package prometheus has it): the rules and queries are not tried", name)
	}
	return path
}

func TestPromtool(t *testing.T) {
	testkit.CITier(t)
	promtool := program(t, "promtool")
	for _, args := range [][]string{
		{"check", "config", "prometheus.yml"}, // and the rules that it names
		{"test", "rules", "prometheus-rules-test.yml"},
	} {
		out, err := exec.Command(promtool, args...).CombinedOutput()
		if err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// silent are the panels that have nothing to show in a cluster that was just started and is well.
var silent = []string{"Unsuccessful operations by outcome"}

// mayHold are the rules that may hold in a cluster that was just started on a busy machine.
var mayHold = []string{"UnderReplicated", "FsyncSlow", "WritesSlow", "ReadsSlow"}

// TestQueries has a real Prometheus look at a cluster of three nodes, and asks it all that the
// dashboard and the rules ask. Time is real, as that is another program.
func TestQueries(t *testing.T) {
	testkit.CITier(t)
	path, ctx := program(t, "prometheus"), testkit.Context(t)
	var targets, peers []string
	var nodes []*cache.Cache
	var requests []func()
	store, err := cache.DirStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		in := instruments.New()
		reg := in.Registry
		c, err := cache.OpenContext(ctx, cache.Options{
			Dir: t.TempDir(), NodeID: fmt.Sprintf("node%d", i+1), Shards: 3, Observe: cache.ObserveOptions{Registerer: reg},
			Cluster:  cache.ClusterOptions{Addr: "127.0.0.1:0", Peers: peers, Insecure: true},
			Archive:  cache.ArchiveOptions{Store: store},
			Eviction: []cache.EvictionRule{{Prefix: "cached/", MaxBytes: 1 << 30}},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		nodes = append(nodes, c)
		request, stop := serveFrontEnds(t, c, in)
		defer stop()
		requests = append(requests, request)
		if infos, err := c.Admin().Nodes(ctx); err != nil {
			t.Fatal(err)
		} else if i == 0 {
			peers = []string{infos[0].Addr}
		}
		server := httptest.NewServer(promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
		defer server.Close()
		targets = append(targets, strings.TrimPrefix(server.URL, "http://"))
	}
	for _, c := range nodes { // which have metrics of watches once there was one
		for _, err := range c.Watch(ctx, cache.All()) {
			if err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	p := start(t, path, targets)
	testkit.Eventually(t, 2*time.Minute, "every panel has something to show", func() bool {
		for i, c := range nodes {
			requests[i]()
			writeAndRead(t, c, cache.K("some", fmt.Sprint(i)))
		}
		for where, expr := range expressions() {
			if strings.HasPrefix(where, "panel ") && p.ask(t, expr) == 0 && !isSilent(where) {
				t.Log("nothing yet: ", where)
				return false
			}
		}
		return true
	})
	wantNoRuleToHold(t, p)
}

// writeAndRead makes a put, a get and a scan, so that each has its series.
func writeAndRead(t *testing.T, c *cache.Cache, key cache.Key) {
	t.Helper()
	if _, err := c.Put(t.Context(), key, []byte("thing")); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Get(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	for _, err := range c.RangeScan(t.Context(), cache.All()) {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func wantNoRuleToHold(t *testing.T, p server) {
	for _, r := range rules() {
		holds := func() bool { return p.ask(t, r.Expr) > 0 }
		switch {
		case !holds() || slices.Contains(mayHold, r.Name):
		case r.For == "":
			t.Errorf("rule %s holds in a cluster that is well", r.Name)
		default: // for a moment it may, as when a busy node is scraped too late
			testkit.Eventually(t, time.Minute, "rule "+r.Name+" not to hold in a cluster that is well", func() bool { return !holds() })
		}
	}
}

func isSilent(where string) bool {
	for _, s := range silent {
		if strings.HasPrefix(where, "panel "+s) {
			return true
		}
	}
	return false
}

// server is a running Prometheus.
type server struct{ url string }

// start runs Prometheus with the configuration of this directory, but for the targets and how often
// it looks, until the test ends.
func start(t *testing.T, path string, targets []string) server {
	t.Helper()
	config, err := os.ReadFile("prometheus.yml")
	if err != nil {
		t.Fatal(err)
	}
	rules, err := filepath.Abs("prometheus-rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer(`"127.0.0.1:9090"`, `"`+strings.Join(targets, `", "`)+`"`, "10s", "1s", "prometheus-rules.yml", rules).Replace(string(config))
	return startWith(t, path, text)
}

// startWith runs Prometheus with a configuration until the test ends.
func startWith(t *testing.T, path, text string) server {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	addr := fmt.Sprint("127.0.0.1:", testkit.Ports(t, 1)[0])
	var log bytes.Buffer
	cmd := exec.Command(path, "--config.file="+file, "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+addr)
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("prometheus: %s", log.String())
		}
	})
	return server{"http://" + addr}
}

// ask returns how many series an expression gives now, 0 while Prometheus starts.
func (s server) ask(t *testing.T, expr string) int {
	t.Helper()
	return len(s.values(t, "cache", expr))
}

// values runs an instant query for a job and returns the value of each series.
func (s server) values(t *testing.T, job, expr string) []string {
	t.Helper()
	expr = strings.NewReplacer("$job", job, "$__rate_interval", "10s", "offset 1m", "offset 5s").Replace(expr) // there is no minute yet
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/api/v1/query?query="+url.QueryEscape(expr), nil)
	if err != nil {
		t.Fatal(err)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	var answer struct {
		Status, Error string
		Data          struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil && resp.StatusCode == http.StatusOK {
		t.Fatal(err)
	}
	if resp.StatusCode == http.StatusBadRequest {
		t.Fatalf("%s: %s", expr, answer.Error)
	}
	var values []string
	for _, series := range answer.Data.Result {
		values = append(values, fmt.Sprint(series.Value[1]))
	}
	return values
}
