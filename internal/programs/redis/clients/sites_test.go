//go:build linux

package clients

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// post sends a request to the HTTP API of the first server, until it succeeds.
func (c *cluster) post(path, body string) {
	testkit.Eventually(c.t, timeout, path+" "+body, func() bool {
		resp, err := http.Post("http://"+c.nodes[0].api+path, "application/json", strings.NewReader(body))
		must(c.t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		must(c.t, err)
		if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusServiceUnavailable {
			c.t.Fatalf("%s %s: %s", path, body, text)
		}
		return resp.StatusCode == http.StatusOK
	})
}

// runThroughSwitchovers gives the clients the Sentinels of two sites, and switches over and back while they write.
func runThroughSwitchovers(t *testing.T, server string, clients [][]string) {
	flags := []string{"--archive=file://" + t.TempDir(), "--standby-reads"}
	a := startCluster(t, server, 1, false, flags...)
	a.post("/api/storage/archive/base", "")
	b := startCluster(t, server, 1, false, append(flags, "--standby")...)
	switchOver := func(from, to *cluster) func() {
		return func() {
			from.post("/api/cluster/standby", `{"action":"demote"}`)
			to.post("/api/cluster/standby", `{"action":"promote"}`)
		}
	}
	runThrough(t, &cluster{t: t, nodes: slices.Concat(a.nodes, b.nodes)}, clients, switchOver(a, b), switchOver(b, a))
}
