package server

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"

	"github.com/distributedcache/cache"
)

// threeNodes is an admin of a cluster of which one node does not answer.
type threeNodes struct {
	admin
	check cache.StopCheck
}

func (a *threeNodes) Reports(_ context.Context, n int) ([]cache.NodeReport, error) {
	hot := []cache.HotKey{{Key: cache.K("a", "1"), Count: 5}, {Key: cache.K("a", "2"), Count: 3}}
	return []cache.NodeReport{
		{Node: "node1", HotKeys: hot[:min(n, 2)], Alerts: []cache.Alert{{Name: "slow_disk"}}, Stats: cache.Stats{Node: "node1"}},
		{Node: "node2", HotKeys: []cache.HotKey{{Key: cache.K("b", ""), Count: 4}}, SlowOps: []cache.SlowOp{{Op: "put", Key: cache.K("b", "")}}, Stats: cache.Stats{Node: "node2"}},
		{Node: "node3", Error: "it does not answer"},
	}, nil
}

func (a *threeNodes) CanStop(_ context.Context, id string) (cache.StopCheck, error) {
	if id != "node2" {
		return cache.StopCheck{}, cache.ErrNotFound
	}
	return a.check, nil
}

func (a *threeNodes) DrainLeaders(_ context.Context, id string) error {
	if id != "node2" {
		return cache.ErrNotFound
	}
	return nil
}

func (a *threeNodes) Undrain(_ context.Context, id string) error {
	if id != "node2" {
		return cache.ErrNotFound
	}
	return nil
}

func (a *threeNodes) PlanDrain(_ context.Context, id string) (cache.DrainPlan, error) {
	return cache.DrainPlan{Node: id, Copies: 2, Wanted: 3}, nil
}

func TestRoutesOfTheWholeCluster(t *testing.T) {
	nodes := &threeNodes{check: cache.StopCheck{Node: "node2", OK: true}}
	a := newAPI(t, func(s *server) { nodes.admin = s.admin; s.admin = nodes })
	for path, want := range map[string]string{
		"/api/monitoring/hotkeys?cluster=true&n=2": `{"hotkeys":[{"node":"node1","key":"a:1","count":5,"error":0,"primary":"a","secondary":"1"},{"node":"node2","key":"b:","count":4,"error":0,"primary":"b","secondary":""}],"unreachable":["node3"]}`,
		"/api/monitoring/alerts?cluster":           `"node":"node1","name":"slow_disk"`,
		"/api/monitoring/slow?cluster=true":        `"node":"node2","at":`,
		"/api/stats?cluster=true":                  `{"nodes":[{"node":"node1",`,
		"/api/cluster/reports":                     `"error":"it does not answer"`,
		"/api/cluster/nodes/node2/can-stop":        `"ok":true`,
		"/api/version":                             `"data_format":`,
		"/api/health":                              `{"ok":true,"problems":[],"reached":["node-`,
		"/api/cluster/repairs":                     `{"moves":[],"steps":[]}`,
		"/api/monitoring/history":                  `{"samples":[]}`,
	} {
		if got := string(a.want(200, a.do("GET", path, "")).body); !strings.Contains(got, want) {
			t.Errorf("%s:\n got  %s want %s", path, got, want)
		}
	}
	nodes.check = cache.StopCheck{Node: "node2", Shards: []int{3}, Reason: "1 shards would have 1 of 3 replicas"}
	if got := decode[cache.StopCheck](t, a.want(409, a.do("GET", "/api/cluster/nodes/node2/can-stop", ""))); len(got.Shards) != 1 {
		t.Errorf("a node that is needed: %+v", got)
	}
	if got := decode[cache.DrainPlan](t, a.want(200, a.do("POST", "/api/cluster/nodes/node2/drain?dry_run=true", ""))); got.Wanted != 3 {
		t.Errorf("what a drain would do: %+v", got)
	}
	a.want(200, a.do("POST", "/api/cluster/nodes/node2/undrain", ""))
	a.want(200, a.do("POST", "/api/cluster/nodes/node2/drain?leaders_only=true", ""))
	for _, c := range []struct {
		method, path string
		status       int
		code         string
	}{
		{"GET", "/api/cluster/nodes/nobody/can-stop", 404, "not_found"},
		{"POST", "/api/cluster/nodes/nobody/undrain", 404, "not_found"},
		{"POST", "/api/cluster/nodes/nobody/drain?leaders_only=true", 404, "not_found"},
		{"POST", "/api/cluster/nodes/node2/drain?leaders_only=false", 400, "invalid"},
		{"POST", "/api/cluster/nodes/node2/drain?leaders_only=true&force=true", 400, "invalid"},
		{"POST", "/api/cluster/nodes/node2/can-stop", 405, "method_not_allowed"},
		{"GET", "/api/stats?cluster=perhaps", 400, "invalid"},
		{"GET", "/api/health?x", 400, "invalid"},
		{"POST", "/api/cluster/nodes/node2/drain?dry_run=perhaps", 400, "invalid"},
		{"POST", "/api/cluster/nodes/node2/drain?leaders_only=0", 400, "invalid"},
		{"POST", "/api/cluster/nodes/node2/drain?dry_run=true&force=", 400, "invalid"},
		{"DELETE", "/api/cluster/nodes/node2?dry_run=true", 400, "invalid"},
	} {
		wantError(t, a.do(c.method, c.path, ""), c.status, c.code, "")
	}
}

func TestBackupRoutes(t *testing.T) {
	a := newAPI(t, nil)
	a.put(cache.K("p", "s"), "v")
	type backups struct {
		Root    string
		Backups []cache.BackupInfo
	}
	listed := func() []cache.BackupInfo {
		t.Helper()
		return decode[backups](t, a.want(200, a.do("GET", "/api/storage/backups", ""))).Backups
	}
	if got := listed(); len(got) != 0 {
		t.Errorf("before there is one: %+v", got)
	}
	a.want(200, a.do("POST", "/api/storage/backup", `{"path":"nightly/one"}`))
	if got := listed(); len(got) != 1 || got[0].Name != "nightly/one" || got[0].Bytes == 0 || got[0].Verified != nil {
		t.Errorf("one backup: %+v", got)
	}
	for _, name := range []string{"nightly/one", "nightly%2Fone"} {
		a.want(200, a.do("POST", "/api/storage/backups/"+name+"/verify", ""))
	}
	if got := listed(); got[0].Verified == nil {
		t.Errorf("after it was verified: %+v", got)
	}
	const damaged = "shard-0000.stream"
	if err := os.Truncate(filepath.Join(a.server.backups.Path(), "nightly", "one", damaged), 10); err != nil {
		t.Fatal(err)
	}
	got := wantError(t, a.do("POST", "/api/storage/backups/nightly/one/verify", ""), 500, "corrupt", "")
	if !strings.Contains(got.Message, damaged) {
		t.Errorf("%q does not name %s, which is damaged", got.Message, damaged)
	}
	for _, c := range []struct {
		method, path string
		status       int
		code         string
	}{
		{"POST", "nobody/verify", 404, "not_found"},
		{"POST", "nobody/rekey", 404, "not_found"},
		{"POST", "nightly/one/rekey", 400, "invalid"}, // it is not encrypted
		{"DELETE", "nobody", 404, "not_found"},
		{"DELETE", "nightly", 404, "not_found"},
		{"DELETE", "..%2F..", 400, "invalid"},
		{"GET", "nightly/one", 405, "method_not_allowed"},
	} {
		wantError(t, a.do(c.method, "/api/storage/backups/"+c.path, ""), c.status, c.code, "")
	}
	one := filepath.Join(a.server.backups.Path(), "nightly", "one")
	if err := os.Remove(filepath.Join(one, "MANIFEST.json")); err != nil { // as if its process had ended before
		t.Fatal(err)
	}
	wantError(t, a.do("DELETE", "/api/storage/backups/nightly/one", ""), 409, "conflict", "")
	files, err := os.ReadDir(one)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if err := os.Chtimes(filepath.Join(one, file.Name()), time.Time{}, time.Now().Add(-time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	a.want(200, a.do("DELETE", "/api/storage/backups/nightly/one", ""))
	if got := listed(); len(got) != 0 {
		t.Errorf("after it was removed: %+v", got)
	}
	wantError(t, a.do("POST", "/api/storage/backup", `{"path":"/backup/cache_20231201"}`), 400, "invalid", "")
	if got := string(a.do("POST", "/api/storage/backup", `{"path":"/backup/cache_20231201"}`).body); !strings.Contains(got, a.server.backups.Path()) || !strings.Contains(got, "backup.root") {
		t.Errorf("the refusal does not name the root and its key: %s", got)
	}
}

// A bundle has all parts, no keys unless they are asked for, and needs permission.
func TestBundle(t *testing.T) {
	a := newAPI(t, func(s *server) { s.origins = "--port 1" })
	a.put(cache.K("secret", "s"), "v")
	parts := func(path string) map[string]string {
		t.Helper()
		body := a.want(200, a.do("GET", path, "")).body
		z, err := zip.NewReader(bytes.NewReader(body), int64(len(body)))
		if err != nil {
			t.Fatal(err)
		}
		parts := map[string]string{}
		for _, f := range z.File {
			r, err := f.Open()
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(r)
			if err := errors.Join(err, r.Close()); err != nil {
				t.Fatal(err)
			}
			parts[f.Name] = string(text)
		}
		return parts
	}
	got := parts("/api/debug/bundle")
	for name, want := range map[string]string{
		"health.json": `"ok": true`, "nodes.json": `"self": true`, "shards.json": `"leader"`, "repairs.json": `"moves"`, "reports.json": `"stats"`,
		"metrics.txt": "cache_http_requests_total", "goroutines.txt": "goroutine profile", "settings.txt": "--port 1", "log.txt": "",
	} {
		if text, found := got[name]; !found || !strings.Contains(text, want) || strings.Contains(text, "secret") {
			t.Errorf("%s: %.300s", name, text)
		}
	}
	if text := parts("/api/debug/bundle?keys=true")["reports.json"]; !strings.Contains(text, "secret") {
		t.Errorf("with keys: %s", text)
	}
}

// What a server by itself does when another one asks for its cluster.
func TestInvitation(t *testing.T) {
	a := newAPI(t, nil)
	wantError(t, a.do("GET", "/api/cluster/address", ""), 404, "no_cluster", "")
	for range 2 {
		a.want(200, a.do("POST", "/api/cluster/address", ""))
	}
	if len(a.server.invited) != 1 {
		t.Error("it was not invited")
	}
	for name, change := range map[string]func(*server){
		"others can reach it": func(s *server) { s.listenAddress = "0.0.0.0" }, "it wants tokens": func(s *server) { s.auth = true },
	} {
		a := newAPI(t, change)
		wantError(t, a.do("POST", "/api/cluster/address", ""), 409, "no_cluster", "")
		if len(a.server.invited) != 0 {
			t.Errorf("%s, and it was invited", name)
		}
	}
}

// The commands of a first try on one machine, as they are typed: no flags for clusters or certificates,
// and the same metrics port for all.
func TestTrialOnOneMachine(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := newServers(t, 3)
	s.Flags = []string{"--log-dir=" + filepath.Join(s.Dir, "logs")}
	first := s.Start(0, "--shards=6")
	s.await(0, "/readyz", "the first server", always)
	if status, body := fetch(t, s.client, "PUT", s.URL(0)+"/api/kv/p/before", "v"); status != 200 {
		t.Fatal(status, body)
	}
	seeds := "--seeds=" + strings.TrimPrefix(s.URL(0), "http://")
	others := []*servertest.Process{s.Start(1, seeds), s.Start(2, seeds+","+strings.TrimPrefix(s.URL(1), "http://"))}
	s.replicated(0, 3)
	s.await(2, "/api/kv/p/before", "what was written before there was a cluster", always)
	if code := first.Stop(syscall.SIGTERM); code != exitStopped {
		t.Errorf("the first: exit code %d\n%s", code, first.Log())
	}
	first = s.Start(0) // without a word about the cluster
	s.await(0, "/api/health", "all of them again", func(body string) bool {
		var d cache.Diagnosis
		return json.Unmarshal([]byte(body), &d) == nil && d.OK && !slices.ContainsFunc(d.Problems, func(p cache.Problem) bool {
			return slices.Contains([]string{"node_silent", "no_leader", "under_replicated", "not_serving"}, p.Name) // a disk may be slow
		})
	})
	for _, p := range append(others, first) {
		p.Stop(syscall.SIGTERM)
	}
}
